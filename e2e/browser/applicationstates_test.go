package browser_test

import (
	"testing"

	"github.com/chromedp/chromedp"
)

// Most tests of this file replace responses, for states that a real cluster has only briefly or after a fault.

func TestVolumeStates(t *testing.T) {
	const move = `move: { to: 'n2', startedAt: new Date(), actor: markup, `

	for name, c := range map[string]struct{ fields, want string }{
		"a move": {
			`state: 'moving', ` + move + `phase: 'frozen' }, progress: { pass: 2, bytes: 2 ** 29, totalBytes: 2 ** 31, copiedBytes: 0 }`,
			`is moving Moving from n1 to n2. Copying the rest while the instance is stopped. Pass 2: 512 MiB of 2 GiB; 0 B transferred`,
		},
		"a failed move": {
			`state: 'ready', ` + move + `phase: 'failed', reason: 'disk full' }`,
			`has a failed move .*failed: disk full. The data is still on n1.*volume move web\/data n2 .*--cancel`,
		},
		"a node that is down": {`state: 'node_down', directory: markup`, `is on a node that is down data – .*waits for n1 to return`},
		"a missing directory": { // its retired copy may be all that is left, so the page must not suggest deleting it
			`state: 'missing', reason: markup, copies: [{ node: 'n3', state: 'retired' }]`,
			`is missing .*Retired copy on n3, size unknown$`,
		},
		"a state of a newer node": {`state: 'constructor', held: markup`, `Volume data is constructor Nothing is launched`},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := open(t, "/ui/", "light", 1280)
			drive(t, ctx, applicationTools+`
			  const volume = { group: 'web', name: 'data', node: 'n1', attached: true, `+c.fields+` }
			  intercept('/v1/volumes?group=web', async () => Response.json({ items: [volume] }))

			  await visit('/ui/groups/web/volumes')
			  await see('.group-part', /`+c.want+`/)
			  await seeAsText('.group-part')`)
			if name == "a move" {
				sweep(t, ctx, []sight{{}})
			}
		})
	}
}

func TestCronStates(t *testing.T) {
	ctx := open(t, "/ui/", "light", 1280)
	drive(t, ctx, applicationTools+`
	  const at = minutes => new Date(Date.now() - minutes * 60_000).toISOString()
	  const result = (minutes, fields) => ({ outcome: 'succeeded', count: 1, run: 100 - minutes, scheduledAt: at(minutes), endedAt: at(minutes), ...fields })
	  const results = [result(2, { outcome: 'skipped', count: 4, run: undefined, reason: 'still running' }), ...[3, 4, 5, 6].map(m => result(m))]
	  const lastFailure = result(9, { outcome: 'unknown', reason: markup })
	  const cron = { at: '* * * * *', command: ['bin/task', 'two words'] }
	  intercept('/web/crons', async () => Response.json({ items: [
	    { ...cron, name: 'often', timeZone: 'Not/Known', nextStartAt: at(-5), running: [100], failing: true, status: { results, lastFailure } },
	    { ...cron, name: 'resting', paused: true },
	  ] }))

	  await visit('/ui/groups/web/crons')
	  await see('.group-part', /often needs attention.*bin\/task 'two words' Next start in 5 min, at .* UTC\. now In progress.*Skipped 4 starts: still running/)
	  await see('.group-part', /9 min ago Outcome unknown: .* 2 more results .*resting .*Paused/)
	  await seeAsText('.cron-results')`)
	sweep(t, ctx, []sight{{}})
}

func TestHostsAndCertificates(t *testing.T) {
	ctx := openLarge(t)
	drive(t, ctx, applicationTools+`
	  const service = { hosts: ['shop.example', '*.shop.example'], pathPrefix: '/de', https: { allowHttp: true }, listeners: [{ port: 80 }] }
	  large.send({ groups: { web: { ...state.groups.find(g => g.name === 'web'), service } } })
	  intercept('/v1/certificates?group=web&limit=100', async () => Response.json({ items: [
	    { host: 'shop.example', state: 'valid', issuer: markup, notAfter: '2099-03-01T00:00:00Z', renewAt: '2099-02-01T00:00:00Z', notServedBy: ['n3'] },
	    { host: '*.shop.example', state: 'expired', secret: 'wildcard' },
	  ] }))

	  await visit('/ui/groups/web/settings', '[aria-label=Certificates]')
	  await see('[aria-label=Certificates]', /valid for .*; not served by n3 .* 2099-03-01 2099-02-01 .*expired – – from secret wildcard/)
	  await seeAsText('[aria-label=Certificates]')
	  same([...document.querySelectorAll('.group-access a')].map(a => a.protocol + a.hostname + a.pathname), ['https:shop.example/de', 'http:shop.example/de'])

	  const portOf = (listener, https) => {
	    state.nodes = state.nodes.map(n => ({ ...n, https: listener }))
	    state.groups.find(g => g.name === 'web').service = { ...service, https }
	    draw()
	    return $('.group-access a').port
	  }
	  same([portOf('10.0.0.1:7743', {}), portOf('127.0.0.1:7743', {}), portOf('10.0.0.1:7743', { secret: 'tls' })], ['', '7743', '7743'])`)
	sweep(t, ctx, []sight{{}})
}

// Lines are ordered by their times, and one that arrives in two parts is one line.
func TestMergedLogs(t *testing.T) {
	drive(t, openLarge(t), applicationTools+`
	  const [a, b] = instances('web').sort((x, y) => x.id.localeCompare(y.id)), stamp = s => '2026-01-01T00:00:0' + s + '.000Z '
	  const reply = (i, query, body, next) => intercept(i.id + '/logs?' + query + '&timestamps=true',
	    async () => new Response(body, { headers: { 'Paceline-Log-Offset': next } }))
	  reply(a, 'tail=200', stamp(1) + 'one\n' + stamp(3) + 'thr', 7)
	  reply(a, 'offset=7', stamp(3) + 'ee\n' + stamp(5) + '- five\n', 17)
	  reply(a, 'offset=17', '', 17)
	  reply(b, 'tail=200', stamp(2) + '\x1b[31mtwo\n' + stamp(4) + 'four\n', 14)
	  reply(b, 'offset=14', '', 14)
	  store.apply({ instances: { extra: { ...a, id: 'extra' } } })

	  await visit('/ui/groups/web/logs', '.log div')
	  await see('.group-part', /Logs of 20 of 21 instances Choose a node.*No new lines from/)
	  await see('.log', /five/)
	  same([...$('.log').children].map(line => line.lastChild.data).join(''), 'one\ntwo\nthree\nfour\n- five\n')`)
}

// An instance keeps its healthy row on a node that is down, whether or not gossip reaches that node.
func TestInstanceOnDownNode(t *testing.T) {
	drive(t, openLarge(t), applicationTools+`
	  const i = instances('web')[0]
	  large.send({ nodes: { [i.node]: { ...state.nodes.find(n => n.name === i.node), state: 'down' } } })

	  await visit('/ui/groups/web')
	  await see('.head', /19 of 20 healthy, 1 unknown/)
	  const row = $('tbody [href$="' + i.id + '"]').closest('tr')
	  same([/unknown/.test(row.textContent), /healthy/.test(row.innerHTML)], [true, false])

	  await visit('/ui/groups/web/logs')
	  await see('.group-part', new RegExp('node ' + i.node + ' is not responding'))

	  await visit('/ui/instances/' + i.id)
	  await see('.verdict.watch', /The state of web .* is unknown It was healthy when/)`)
}

// A real viewer's token gets no values, no logs and no buttons.
func TestApplicationForViewer(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.run("template", "create", "web", "--command", "@sample", "--env", "PASSWORD=hunter2")
	n.run("group", "create", "web", "--template", "web", "--min", "0", "--max", "1")
	n.run("cron", "create", "web", "nightly", "--at", "0 3 1 1 *", "--", "@sample")
	token := n.run("token", "create", "vera", "--role", "viewer")

	ctx := browser(t)
	must(t, chromedp.Do(ctx, chromedp.Navigate(n.base+"/ui/"), chromedp.WaitReady(".login input")))
	drive(t, ctx, applicationTools+`
	  await signIn('`+token+`')
	  await visit('/ui/groups/web/settings')
	  await see('[aria-label=Environment]', /PASSWORD hidden from your token$/)

	  await visit('/ui/groups/web/crons')
	  await see('.group-entries', /nightly/)
	  same([$('[data-route]'), text('.group-parts').includes('Logs')], [null, false])`)
}

func TestProjectAndSharedVolumes(t *testing.T) {
	drive(t, open(t, "/ui/", "light", 1280), applicationTools+`
	  const template = { volumes: [{ name: 'media', owner: 'images', path: markup }], files: [{ path: '/etc/site.conf' }] }
	  intercept('/v1/templates/web/versions/99', async () => Response.json(template))
	  const web = state.groups.find(g => g.name === 'web'), service = { allowFrom: ['10.0.0.0/8'], basicAuthSecret: 'staff', listeners: [{}] }
	  const front = { ...web, name: 'front', version: 99, project: 'shop', aliases: ['www'], service }
	  store.apply({
	    groups: { front, back: { ...web, name: 'back', project: 'shop' } },
	    volumes: [{ group: 'back', name: 'media', node: 'n1', state: 'ready', attached: true, guests: ['front'] }],
	  })

	  await visit('/ui/groups/front/settings')
	  await see('.group-access', /Only from 10.0.0.0\/8, and with a password of secret staff Project shop, with back; also reached as www Volumes back\/media on n1/)
	  await see('.settings', /volumes\[0\].owner images .*files\[0\].path \/etc\/site.conf .*service.listeners\[0\] \{\}/)
	  await seeAsText('.settings')

	  await visit('/ui/groups/back')
	  await see('.group-access', /media on n1, shared with front/)`)
}
