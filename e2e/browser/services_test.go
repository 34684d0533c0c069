package browser_test

import (
	"context"
	"net/http"
	"testing"

	"github.com/chromedp/chromedp"
)

const smallPhone = 375

// serviceTools read a group's row of the overview.
const serviceTools = `
  const rowOf = name => [...document.querySelectorAll('.group-row')].find(row => row.key === name)
  const hrefOf = name => rowOf(name)?.querySelector('.url a')?.href ?? ''
  const said = name => (draw(), rowOf(name).cells[0].innerText.replace(/\s+/g, ' '))
`

// A service's link works, also once the node that it led to is down. No sample is offered then.
func TestOverviewLinksToServices(t *testing.T) {
	t.Parallel()
	k := newKeyboard(t)
	c := newTrio(t)
	k.signIn(c.procs["n2"].API(), c.run("token", "create", "anna", "--role", "admin"))
	k.see(".first", "^Create a sample group")

	c.run("template", "create", "web", "--command", "@sample")
	c.run("group", "create", "web", "--template", "web", "--min", "3", "--max", "3", "--route")
	followLink := func(node string) {
		url := drive(t, k.tab, serviceTools+`
		  await until('a link to `+node+`', () => hrefOf('web') === 'http://' + state.nodes.find(n => n.name === '`+node+`').traffic + '/')
		  same(said('web'), 'web v1 ' + hrefOf('web').slice(0, -1))
		  return hrefOf('web')`)
		mustSucceed(http.MethodGet, url, "")
		sweepAt(t, k.tab, []sight{{path: "/ui/?linked=" + node}}, phone, desk)
	}
	followLink("n1")
	k.see(".deploy-link", "^Deploy a program$")

	c.kill("n1")
	k.see("h1", "^Node n1 is down")
	followLink("n2")
	drive(t, k.tab, `
	  const offers = groups => (state.groups = groups, draw(), /sample|Send traffic/i.test(text('.overview-acts') + text('.first')))
	  const sample = { ...state.groups[0], name: 'sample', service: { hosts: ['sample.localhost'] } }
	  same([offers([sample]), offers([])], [false, false])
	  go('/ui/deploy')
	  same(text('.head .acts'), 'Deploy an image')`)
}

func TestOverviewDescribesServices(t *testing.T) {
	drive(t, open(t, "/ui/", "light", desk), findingTools+serviceTools+`
	  const web = state.groups.find(g => g.name === 'web')
	  const show = (service, url) => {
	    store.apply({ groups: { site: { ...web, name: 'site', version: 2, service } } })
	    state.summary = { ...state.summary, groups: [{ name: 'site', url }] }
	    return said('site').replace('site v2', '').trim()
	  }
	  same([
	    show(undefined), show({ internal: { port: 7000 } }), show({ listeners: [{ port: 5432, protocol: 'tcp' }] }), show({ hosts: ['*.a.test'] }),
	    show({ hosts: ['a.test'], https: {} }), show({}, 'https://a.test/' + markup), show({}, 'javascript:alert(1)'),
	  ], ['', 'internal', 'TCP port 5432', '*.a.test', 'a.test, no HTTPS yet', 'https://a.test/' + markup, 'javascript:alert(1)'])
	  same([hrefOf('site'), $('#injected')], ['', null])

	  // The page is on loopback, as it is through a tunnel.
	  state.nodes = state.nodes.map((n, k) => ({ ...n, api: '', traffic: '10.0.0.' + (k + 1) + ':7780' }))
	  same(show({}, 'http://10.0.0.1/'), 'http://10.0.0.1 in the nodes’ private network')
	  link.machines = [{ node: 'n1', address: '203.0.113.1' }, { node: 'n2', address: '2001:db8::2' }]
	  same([show({}, 'http://10.0.0.1/'), show({}, 'http://10.0.0.1:7780/'), show({}, 'http://a.test:7780/')],
	    ['http://203.0.113.1', 'http://10.0.0.1:7780 in the nodes’ private network', 'http://a.test:7780 if the firewall opens that port'])
	  state.nodes = state.nodes.map(n => n.name === 'n3' ? { ...n, traffic: '10.0.0.3:80' } : n)
	  same(show({}, 'https://a.test/'), 'https://a.test')
	  state.nodes = state.nodes.map(n => n.name === 'n1' ? { ...n, state: 'down' } : n)
	  same(show({}, 'http://10.0.0.2:8080/'), 'http://[2001:db8::2]:8080')

	  state.rollouts = [{ group: 'site', state: 'rolling_back', from: { version: 2 }, to: { version: 3 } }]
	  same(said('site').startsWith('site v3 → v2 '), true)

	  state.summary = { ...state.summary, gaps: [{ code: 'no_notifier', message: 'nobody hears of ' + markup, command: 'paceline a\npaceline b' }] }
	  report([])
	  same([text('h1'), text('.scroll + .gaps li')], ['Cluster is healthy', 'Nobody hears of ' + markup + 'paceline aCopypaceline bCopy'])`)
}

// The page takes the outer addresses from the responses of `paceline ui`.
func TestThePageLearnsOuterAddresses(t *testing.T) {
	drive(t, open(t, "/ui/", "light", desk), `
	  intercept('/v1/status', async pass => new Response((await pass()).body, { headers: { 'Paceline-Machines': '[{"node":"n1","address":"203.0.113.1"}]' } }))
	  await until('it has them', () => link.machines[0]?.address === '203.0.113.1')`)
}

func TestOverviewFitsAPhone(t *testing.T) {
	ctx := open(t, "/ui/", "light", smallPhone)
	drive(t, ctx, findingTools+serviceTools+`
	  await until('the services', () => rowOf('web'))
	  report([finding('node_down', 'node', 'n3', 'node n3 is down')], ['n1', 'n2', 'n3'].map(n => finding('cpu_pressure', 'node', n, 'node ' + n + ' is short of CPU')))
	  same(text('.findings summary'), '1 problem and 3 warnings')
	  same($('.group-row').getBoundingClientRect().bottom < 480, true) // the smallest phones show about 550 px

	  const places = [...document.querySelectorAll('#bar nav > :is(a, button)')].map(e => e.getBoundingClientRect())
	  same(places.every(box => box.top === places[0].top && box.right <= innerWidth), true)
	  $('#bar nav button').click()
	  same($('#more-places').innerText.split('\n'), ['Backups', 'Events', 'Settings', 'API', 'Manual'])
	  $('#more-places a').click()
	  same([location.pathname, $('#more-places').checkVisibility()], ['/ui/backups', false])`)
}

func TestNoTableIsCutOffOnAPhone(t *testing.T) {
	check := func(ctx context.Context, paths string) {
		must(t, chromedp.Do(ctx, chromedp.EmulateViewport(smallPhone, 667)))
		drive(t, ctx, `
		  const cut = []
		  for (const path of '`+paths+`'.split(' ')) {
		    await visit('/ui/' + path, '.scroll tbody tr')
		    if ([document.documentElement, ...document.querySelectorAll('.scroll')].some(e => e.scrollWidth > e.clientWidth)) cut.push('/ui/' + path)
		  }
		  same(cut, [])`)
	}

	check(open(t, "/ui/", "light", smallPhone), " nodes nodes/n1 groups/web groups/web/versions traffic traffic/web events/audit manual/reference/limits")
	check(openLarge(t), " nodes nodes/n1 groups/web traffic keyspaces keyspaces/carts?shard=0")
}
