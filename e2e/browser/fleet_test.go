package browser_test

import (
	"context"
	"os/exec"
	"regexp"
	"strconv"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// fleetTools are what the scripts of this file use. A wait that runs out throws, with the text of the page.
var fleetTools = `
  const { go } = await import('/ui/js/navigation.js'), { state } = await import('/ui/js/store.js')
  const $ = s => document.querySelector(s), all = s => [...document.querySelectorAll(s)]
  const until = async f => {
    for (let n = 0; n < 1200; n++) { const v = await f(); if (v) return v; await new Promise(r => setTimeout(r, 25)) }
    throw new Error('never: ' + f)
  }
  const check = (ok, what) => { if (!ok) throw new Error(what) }
  const says = (s, re) => until(() => re.test($(s)?.textContent)).catch(() => check(false, s + ' never says ' + re))
  const button = text => until(() => all('#page button').find(b => (b.ariaLabel ?? b.textContent).startsWith(text)))
  const press = async text => (await button(text)).click()
  const confirm = async () => { (await until(() => $('#sheet .apply'))).click(); await until(() => !$('#sheet').open) }
  const type = (s, value) => Object.assign($(s), { value }).dispatchEvent(new Event('input', { bubbles: true }))
  const api = (path, method, body) => fetch(path, { method, body: JSON.stringify(body), headers: { 'Content-Type': 'application/json', 'Paceline-Feature-Level': '` + strconv.Itoa(fsm.NewestLevel) + `' } })
    .then(async r => check(r.ok, await r.text()))
  const running = () => until(() => state.instances.find(i => i.group === 'talker' && i.health === 'healthy'))
`

func fleetScript(t *testing.T, ctx context.Context, js string) {
	t.Helper()
	const report = `.then(() => '', e => [e.message, ...['#sheet', '#page'].map(s => document.querySelector(s).innerText.slice(0, 1000))].join('\n'))`
	if problem := eval[string](t, ctx, "(async () => {"+fleetTools+js+"})()"+report); problem != "" {
		t.Error(problem)
	}
}

// fleetCluster starts a cluster that may run a shell, and whose nodes can be drained without disturbing other tests. It returns its address.
func fleetCluster(t *testing.T) string {
	t.Helper()
	port := strconv.Itoa(harness.PortBase(t))
	dev := harness.NewCluster(t).Start("dev", exec.Command(binary, "dev", "--port-base", port, "--allow", "/bin/sh", "--backup-dir", t.TempDir()))
	t.Cleanup(func() { must(t, dev.Stop(patience)) })

	address := "http://127.0.0.1:" + port
	must(t, dev.Await(t.Context(), patience, func() error { return exec.Command(binary, "node", "get", "n3", "-e", address).Run() }))
	return address
}

// TestFleet has one instance that prints more than a chunk of output, and that only n3 may run.
func TestFleet(t *testing.T) {
	ctx, address := browser(t), fleetCluster(t)
	must(t, chromedp.Do(ctx, chromedp.Navigate(address+"/ui/nodes"), chromedp.WaitReady(".view")))
	fleetScript(t, ctx, `
	  await api('/v1/templates/talker', 'PUT', {
	    driver: 'process', command: '/bin/sh', args: ['-c', 'seq 200000; for i in $(seq 3000); do echo tick $i; sleep 0.1; done'],
	    resources: { cpu: 0.1, memoryMiB: 32 }, healthCheck: { type: 'exec', command: ['/bin/sh', '-c', 'true'] } })
	  await api('/v1/groups/talker', 'PUT', { template: 'talker', minSize: 1, maxSize: 2, zones: ['c'] })
	  await api('/v1/keyspaces/three', 'PUT', { shards: 16, replicas: 3, inMemory: true })
	  await api('/v1/keyspaces/two', 'PUT', { shards: 16, replicas: 2, inMemory: true })
	`)
	t.Run("events and audit", func(t *testing.T) { fleetScript(t, ctx, eventsScript) })
	t.Run("log", func(t *testing.T) { fleetScript(t, ctx, logScript) })
	t.Run("dry run", func(t *testing.T) {
		out, err := exec.Command(binary, "node", "drain", "n3", "--dry-run", "-e", address).CombinedOutput()
		if err != nil || !regexp.MustCompile(`(?s)talker +- +1 +0 +no node in zone c.*three +- +0 +16 .*two +(\d+ to n[12],? +)+0 +0`).Match(out) {
			t.Errorf("%v\n%s", err, out)
		}
	})
	t.Run("nodes", func(t *testing.T) { fleetScript(t, ctx, nodesScript) })
	t.Run("instance", func(t *testing.T) { fleetScript(t, ctx, instanceScript) })
	t.Run("pools", func(t *testing.T) { fleetScript(t, ctx, poolsScript) })
}

// The pool is suspended, so that it starts no agents.
const poolsScript = `
  await api('/v1/pools/workers', 'PUT', { provider: 'command', max: 4, zones: ['a', 'b'], resources: { cpu: 1, memoryMiB: 512 }, suspended: true })
  go('/ui/nodes')
  await until(() => /workers.*zone a, b · suspended.*0 nodes.*0 to 4/.test($('[aria-label="Node pools"]')?.textContent))
  await until(() => all('.findings li').some(li => li.textContent.includes('Pool workers is suspended')))
`

// Writes that arrive together share a time, so a page of the audit trail ends among them.
const eventsScript = `
  await Promise.all(Array.from({ length: 105 }, (_, n) => api('/v1/templates/paged', 'PUT', { driver: 'process', command: '@sample', args: ['' + n] })))
  go('/ui/events?type=template')
  type('[name=text]', 'PAGED')
  await until(() => location.search.includes('text=PAGED') && all('.story li').length === 100)
  await press('Older')
  await until(() => all('.story li').length === 5)
  history.back()
  await until(() => all('.story li').length === 100 && $('[name=text]').value === 'PAGED' && $('[name=type]').value === 'template')

  go('/ui/events/audit?name=paged')
  const first = await until(() => all('tbody tr').length)
  await press('Older')
  await until(() => first + all('tbody tr').length === 105)
`

const logScript = `
  go('/ui/instances/' + (await running()).id)
  await says('.log', /tick/)
  const pre = $('.log'), atEnd = () => pre.scrollHeight - pre.scrollTop - pre.clientHeight < 5
  await until(atEnd)
  await until(() => { pre.scrollTop = 100; return $('.log-frame button') })
  const held = pre.textContent
  await button('Follow: ')
  check(pre.scrollTop === 100 && pre.textContent === held, 'the log moved under its reader')
  await press('Follow')
  await until(() => pre.textContent !== held && atEnd())
  type('[name=q]', '199999')
  await until(() => pre.textContent === '199999\n' && location.search === '?q=199999')

  let saved
  URL.createObjectURL = blob => { saved = blob; return '' }
  HTMLAnchorElement.prototype.click = () => {}
  await press('Download')
  const lines = (await (await until(() => saved)).text()).split('\n')
  check(lines[200000] === 'tick 1' && lines.slice(0, 200000).every((l, n) => l === String(n + 1)), 'the download is not the whole log')
`

const nodesScript = `
  const nodes = state.nodes
  state.nodes = nodes.map(n => ({ ...n, version: n.name === 'n2' ? 'v1.10.0' : 'v1.9.0' }))
  go('/ui/nodes?version=v1.9.0')
  check(/v1.10.0.*n2.*v1.9.0.*n1 and n3/.test($('.upgrade').textContent) && all('tbody tr').length === 2, 'the versions are not told apart')
  state.nodes = nodes

  go('/ui/nodes')
  await says('.verdict', /cores and .* unreserved on 3 ready nodes/)
  await says('tbody tr', /cores? of .* unreserved.*iB of .*iB unreserved/)
  await press('Drain n3')
  await says('#sheet', /1 instance will stay on this node/)
  type('#sheet input', 'new kernel')
  await confirm()
  go('/ui/nodes/n3')
  await says('#page', /n3 is draining.*new kernel.*Remaining moves.*talker1 will stay/)
  await press('Undrain')
  await confirm()
  await says('h1', /n3 is ready/)
`

const instanceScript = `
  const { id } = await running()
  go('/ui/instances/' + id)
  await says('#page', /exec checks? since .*none failed/)
  await press('Protect')
  type('#sheet select', '2h')
  await confirm()
  await says('.facts', /2 h remaining/)
  await press('Unprotect')
  await confirm()
  await button('Protect')
  await press('Restart')
  await says('#sheet', /no other healthy instance/)
  await confirm()
  await until(() => state.instances.some(i => i.group === 'talker' && i.id !== id))
`
