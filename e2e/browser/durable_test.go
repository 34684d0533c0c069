package browser_test

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// durableTools work on the keys of the group "carts". oddKey has what a path, a query or a page could mistake.
const durableTools = `
  const { get, send } = await import('/ui/js/net.js')
  const oddKey = '../50%2F&x=#' + markup
  const all = selector => [...document.querySelectorAll(selector)]
  const click = async (within, label) => {
    const find = () => all(within + ' :is(a, button)').find(e => e.textContent === label)
    await until(label + ' in ' + within, find)
    find().click()
  }
  const change = async item => {
    const { items: [result] } = await send('POST', '/v1/keyspaces/carts-data/durable-changes', { items: [item] })
    same(result.problem, undefined)
  }
  const stored = key => get('/v1/keyspaces/carts-data/durable-state?key=' + key).catch(error => error.status)
  const confirmByName = () => { type('[name=confirmation]', 'carts'); confirm() }
`

// durableKeys finds keys, and takes each action on them.
func (a application) durableKeys() {
	tier.RequireProgram(a.T, "python3")
	a.deploy("carts", "testdata/puppet.py", "--turns", "--durable", "--shard-key", "path:1", "--host", "carts.example", "--cpu", "0.01", "--memory", "64")
	a.cli("", "durable", "send", "carts", "anna", "--path", "/{key}", "--body", `{
	  "values": {"total": 9007199254740993, "note": "`+markup+`"}, "alarm": 3600,
	  "index": {"by-note": {"at": ["`+markup+`", 9007199254740993], "body": "`+markup+`"}},
	  "send": [{"to": "ben", "body": {"amount": 9007199254740993}}, {"to": "anna", "body": "expire", "delay": 86400}, {"to": "cleo", "body": 1, "delay": 86400}]}`)

	a.countKeys()
	a.cancelAnAlarm()
	a.changeValues()
	a.changeMessages()
	a.pauseAKey()
	a.changeOddKeys()
	a.readOnlyWhenAsked()
}

// sweepNightly sweeps only in the nightly tier, because a key's page has many sheets.
func (a application) sweepNightly(sights ...sight) {
	a.Helper()
	if tier.Includes(tier.Nightly) {
		sweep(a, a.tab, sights)
	}
}

// countKeys pauses the alarms after a message has failed, so that one can be late.
func (a application) countKeys() {
	a.do(durableTools + `
	  await until('a failure', async () => (await get('/v1/keyspaces/carts-data/durable-messages?key=anna')).items.some(m => m.failures))
	  await send('PATCH', '/v1/keyspaces/carts-data', { alarmsPaused: true })
	  await until('the pause', () => state.keyspaces.some(k => k.alarmsPaused))
	  const values = [{ name: 'a', json: '1' }, { name: 'b', json: '2' }]
	  await change({ key: oddKey, action: 'replace', values })
	  await change({ keyBase64: btoa('x\xff'), action: 'replace', values, alarm: '2020-06-15T00:00:00Z' })

	  store.refresh()
	  await see('.lineup .durable-counts', /^3 keys 3 waiting messages 1 late alarm/)
	  await see('.facts', /Durable keys 3 /)

	  const settled = state.summary.keyspaces.map(k => ({ ...k, moving: 0, short: 0, unavailable: 0 }))
	  const rowsWith = keyspaces => {
	    state.summary = { ...state.summary, keyspaces }
	    state.moves.list = []
	    draw()
	    return all('.lineup [data-row]').map(e => e.textContent).filter(name => name.startsWith('carts'))
	  }
	  same(rowsWith(settled.map(k => ({ ...k, short: k.owners ? 0 : 1 }))), ['carts', 'carts-data'])
	  same(rowsWith(settled), ['carts'])`)
	a.sweepNightly(sight{path: "/ui/", ready: ".durable-counts"}, sight{path: "/ui/groups/carts/keys", ready: ".key-link"})
}

func (a application) cancelAnAlarm() {
	a.do(durableTools + `
	  await visit('/ui/', '.durable-counts')
	  await click('.lineup', '3 keys')
	  await see('#durable-keys', /anna/)
	  type('#key-prefix', 'an')
	  await click('#durable-keys', 'List keys')
	  await until('one key', () => all('.key-link').length === 1)
	  await click('#durable-keys', 'anna')
	  await see('#key-values', /total/)
	  history.back()
	  await until('the list again', () => all('.key-link').length === 1)
	  await click('#durable-keys', 'anna')

	  await see('#key-values', /total 9007199254740993/)
	  await seeAsText('#key-values')
	  await see('#key-index', /by-note .*9007199254740993/)
	  await seeAsText('#key-index')
	  await see('#key-messages', /ben {"amount": ?9007199254740993} .*failed \d+ time/)
	  await see('#durable-keys .facts', /^Owner …\w+ on n\d, shard \d+ Revision \d/)
	  same($('#durable-keys .facts a').pathname, '/ui/instances/' + instances('carts')[0].id)`)
	a.sweepNightly(sight{ready: "#key-alarm", prepare: `scrollTo(0, document.body.scrollHeight)`})

	a.do(durableTools + `
	  await click('#key-alarm', 'Cancel alarm')
	  same(Boolean((await stored('anna')).alarm), true)
	  await submit()
	  await see('#key-alarm', /No alarm/)
	  same([(await stored('anna')).alarm, location.href.includes('anna')], [undefined, false])`)
}

func (a application) changeValues() {
	a.do(durableTools + `
	  const values = async () => (await stored('anna')).values.map(v => v.name + '=' + v.json).join(' ')
	  await click('#key-values tr:last-child', 'Edit')
	  same($('[name=json]').value, '9007199254740993')
	  for (const invalid of ['', 'null', '{']) {
	    type('[name=json]', invalid)
	    same($('#sheet [type=submit]').ariaDisabled, 'true')
	  }

	  type('[name=json]', '9007199254740995')
	  await change({ key: 'anna', action: 'set', values: [{ name: 'note', json: '"other"' }] })
	  confirm()
	  await see('#sheet-failure', /^Nothing was changed. The key has revision/)
	  await click('#sheet', 'Cancel')
	  await see('#key-values', /note "other" .*total 9007199254740993/)

	  await click('#key-values tr:last-child', 'Edit')
	  type('[name=json]', '9007199254740995')
	  await submit()
	  await see('#key-values', /total 9007199254740995/)

	  await click('#key-values', 'Delete')
	  confirmByName()
	  await see('#key-values', /^1 value/)
	  await click('#key-values', 'Add value')
	  type('#sheet [name=name]', 'items/"1"')
	  type('[name=json]', '[1.10]')
	  await submit()
	  same(await values(), 'items/"1"=[1.10] total=9007199254740995')`)
}

func (a application) pauseAKey() {
	a.do(durableTools + `
	  await click('#durable-keys', 'Pause')
	  await submit()
	  await see('#key-paused', /is paused/)

	  await click('#durable-keys', 'All keys')
	  await click('#durable-keys', 'Show paused keys')
	  await click('#durable-keys', 'anna')
	  await click('#durable-keys', 'Resume')
	  await submit()
	  await until('the end of the pause', () => !$('#key-paused'))
	  same((await stored('anna')).paused, undefined)`)
}

// changeMessages also loses the response to a change, which is then sent again.
func (a application) changeMessages() {
	a.do(durableTools + `
	  await click('#durable-keys', 'Delete key')
	  await see('#sheet', /waiting messages must be delivered or discarded first/)
	  await click('#sheet', 'Cancel')

	  await click('#key-messages', 'Retry now')
	  confirm()
	  await see('#sheet', /Retrying [01] message/)
	  await click('#sheet', 'Close')

	  all('#key-messages tr').find(row => row.textContent.startsWith('ben')).querySelector('[data-route]').click()
	  confirmByName()
	  await until('two are left', () => all('#key-messages tbody tr').length === 2 && !text('#key-messages').includes('ben'))

	  let isLost = true
	  intercept('/durable-changes', async pass => {
	    const response = await pass()
	    if (isLost) throw new Error('lost')
	    return response
	  })
	  await click('#key-messages', 'Discard all')
	  confirmByName()
	  await see('#sheet-failure', /outcome is unknown/)
	  isLost = false

	  const { now, setClock } = await import('/ui/js/words.js')
	  setClock(now() + 300_000)
	  confirm()
	  setClock(now() - 300_000)
	  await see('#sheet-failure', /too late to repeat/)
	  confirm()
	  await see('#sheet', /Discarded 2 messages/)
	  await click('#sheet', 'Close')
	  await see('#key-messages', /No message/)`)
}

func (a application) changeOddKeys() {
	a.do(durableTools + `
	  await visit('/ui/nodes')
	  $('.find').click()
	  type('#dialog input', oddKey)
	  await see('#found', /Durable key with this name look up in carts/)
	  $('#found a').click()
	  await see('#key-values', /^2 values/)
	  await seeAsText('#durable-keys h2')
	  await click('#durable-keys', 'Delete key')
	  confirmByName()
	  await see('#key-values', /No values/)
	  same(await stored(encodeURIComponent(oddKey)), 404)

	  await click('#durable-keys', 'All keys')
	  await click('#durable-keys', 'x%FF (percent-encoded)')
	  await see('#key-alarm', /Set for \d+ Jun 2020 .*, due/)
	  await click('#key-alarm', 'Ring now')
	  same($('#sheet [data-as=CLI]'), null)
	  await submit()
	  same((await stored('x%FF')).alarm.at > '2021', true)

	  await visit('/ui/keyspaces/carts?key=anna', '#lookup')
	  await click('#lookup', 'Show its state')
	  await see('#key-values', /total 9007199254740995/)`)
}

// readOnlyWhenAsked lets time pass on a key's page, one of whose reads has failed.
func (a application) readOnlyWhenAsked() {
	a.do(durableTools + `
	  let reads = 0
	  intercept('/durable-state?key=anna&limit=50', pass => (reads++, pass()))
	  intercept('/durable-messages?key=anna&limit=50', async () => (reads++, Response.json({ detail: 'planted' }, { status: 500 })))
	  await click('#durable-keys', 'Read again')
	  await see('#key-messages', /could not be read. Planted/)
	  await until('both reads have ended', () => !store.read('/v1/keyspaces/carts-data/durable-state?key=anna&limit=50').busy)

	  const real = performance.now.bind(performance), before = reads
	  performance.now = () => real() + 3600_000
	  draw()
	  same([before > 0, reads], [true, before])`)
}

// checkRightsToKeys signs in with tokens that lack a right, and with one that has just enough.
func checkRightsToKeys(t *testing.T, n *node) {
	tier.Require(t, tier.Nightly)
	n.run("deploy", "carts", "--detach", "--command", "@sample", "--durable", "--shard-key", "path:2", "--host", "carts.example", "--min", "0", "--max", "1")

	k := newKeyboard(t)
	visitWith := func(name string, flags ...string) {
		token := n.run(append([]string{"token", "create", name}, flags...)...)
		k.signIn(strings.TrimPrefix(n.base, "http://"), token)
		drive(t, k.tab, `
		  (await import('/ui/js/durable/keys.js')).openKey('carts', 'anna')
		  go('/ui/groups/carts/keys')`)
	}
	leave := func() {
		drive(t, k.tab, signOut)
		must(t, chromedp.Do(k.tab, chromedp.Navigate("about:blank")))
	}

	visitWith("no-data", "--role", "deployer")
	k.see("#durable-keys", "0 keys This requires access to the data .*--data carts-data:r")
	leave()

	visitWith("other-group", "--role", "deployer", "--groups", "carts-*", "--data", "carts-data:rw")
	k.press("Add a value")
	k.see("#sheet", "Your token is limited to carts-\\*")
	leave()

	visitWith("enough", "--role", "deployer", "--groups", "carts", "--data", "carts-data:rw")
	k.press("Add a value")
	k.fill("name", "total", "json", "1")
	k.submit()
	k.see("#key-values", "total 1")
}
