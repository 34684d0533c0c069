package browser_test

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// trio is a closed cluster of three processes.
type trio struct {
	*node
	procs map[string]*harness.Node
}

func newTrio(t *testing.T, flags ...string) *trio {
	c := &trio{node: newHome(t), procs: map[string]*harness.Node{}}
	key := filepath.Join(c.host.Dir, "key")
	c.run("keygen", key)

	for _, n := range c.host.StartNodes(binary, 3, append(flags, "--cluster-key-file", key)...) {
		c.procs[n.Name] = n
	}
	c.connect("http://" + c.procs["n1"].API())
	return c
}

func (c *trio) boot(name string) { c.procs[name].Start() }
func (c *trio) kill(name string) { must(c.t, c.procs[name].Kill()) }

func (c *trio) awaitReady(name string) {
	c.t.Helper()
	n := c.procs[name]
	must(c.t, n.Await(c.t.Context(), patience, func() error { return harness.Ready(c.t.Context(), n.API()) }))
}

// A signed-in page lives through a frozen node, a lost quorum, the death of all nodes, and their restart.
func TestNodesFail(t *testing.T) {
	t.Parallel()
	ctx := browser(t)
	c := newTrio(t)
	token := c.run("token", "create", "anna", "--role", "admin")
	c.run("template", "create", "web", "--command", "@sample")
	c.run("group", "create", "web", "--template", "web", "--min", "0", "--max", "1")
	must(t, chromedp.Do(ctx, chromedp.Navigate(strings.Replace(c.base, "http", "https", 1)+"/ui/groups/web"), chromedp.WaitReady(".login")))
	drive(t, ctx, `await signIn('`+token+`'); await openSheet('scale-group'); type('[name=reason]', 'typed')`)

	must(t, c.procs["n1"].Signal(syscall.SIGSTOP))
	second := drive(t, ctx, `await until('another node takes over', () => /live from n[23]/.test(text('.fresh')) && !text('#notice')); return link.node`)

	c.kill("n1")
	c.kill(second)
	drive(t, ctx, `
	  await until('the last node takes over', () => link.node !== '`+second+`' && !state.cluster.leader)
	  confirm()
	  await until('no quorum', () => text('#notice').includes('no contact with a leader') && /updated .* ago/.test(text('.fresh')) && $('#sheet-failure'))
	  same($('[name=reason]').value, 'typed')
	  await visit('/ui/')
	  same(text('h1'), 'No leader')`)

	c.kill("n2")
	c.kill("n3")
	drive(t, ctx, `await until('no node', () => text('#notice').includes('Cannot reach any node') && text('h1').includes('unknown') && $('.lineup'))`)

	c.boot("n1") // it has forgotten the session
	drive(t, ctx, `await until('the token stands in', () => !sessionStorage.session)`)
	c.boot("n2")
	c.run("group", "create", "later", "--template", "web", "--min", "0", "--max", "1")
	drive(t, ctx, `
	  await until('it is live again', () => text('.fresh').includes('live') && text('.lineup').includes('later'))
	  same(JSON.stringify({ ...sessionStorage, ...localStorage }).includes('`+token+`'), false)`)
}

// The page passes a node that is too old for the stream, and offers a reload once its own node has another version.
func TestUpgradeUnderPage(t *testing.T) {
	t.Parallel()
	ctx := browser(t)
	onLoad(t, ctx, `{
	  const real = fetch
	  window.fetch = async (url, o) => url === location.origin + '/v1/state' ? new Response('{}', { status: 404 }) : real(url, o)
	}`)
	must(t, chromedp.Do(ctx, chromedp.Navigate(base+"/ui/"), chromedp.WaitReady(".view")))
	drive(t, ctx, `
	  const own = state.nodes.find(n => n.api === location.host)
	  same([link.node === own.name, text('#notice')], [false, ''])
	  store.apply({ nodes: { [own.name]: { ...own, version: 'v99' } } })
	  draw()
	  same([text('#notice').startsWith(own.name + ' now runs v99'), text('#notice button')], [true, 'Reload'])`)
}

// The instance of a group with a volume outlasts its node, and keeps its healthy row.
func TestNodeOfVolumeFails(t *testing.T) {
	tier.Require(t, tier.Nightly)
	t.Parallel()
	ctx := browser(t)
	c := newTrio(t)
	token := c.run("token", "create", "anna", "--role", "viewer")
	c.run("deploy", "db", "--command", "@sample", "--volume", "data", "--min", "1")
	defer c.run("group", "delete", "db", "--wait")

	must(t, chromedp.Do(ctx, chromedp.Navigate(strings.Replace(c.base, "http", "https", 1)+"/ui/"), chromedp.WaitReady(".login")))
	holder := drive(t, ctx, `await signIn('`+token+`'); return state.volumes[0].node`)

	must(t, c.procs[holder].Signal(syscall.SIGSTOP))
	defer func() { must(t, c.procs[holder].Signal(syscall.SIGCONT)) }()

	drive(t, ctx, applicationTools+`
	  await see('h1', /^Node `+holder+` is down/)
	  await visit('/ui/groups/db')
	  await see('#page', /0 of 1 healthy, 1 unknown.*data is on `+holder+`, which is down/)
	  same([instances('db')[0].health, $('.mark.healthy')], ['healthy', null])`)
}

// A page behind `paceline ui`, as the demo's is, knows only that command's port. It stays live when the node that it reads from dies.
func TestUICommandOutlastsItsNode(t *testing.T) {
	t.Parallel()
	ctx := browser(t)
	c := newTrio(t)
	c.connect(strings.Join([]string{c.procs["n1"].API(), c.procs["n2"].API(), c.procs["n3"].API()}, ","))

	out := c.start("ui", "--no-open")
	out.Scan()
	_, link, _ := strings.Cut(out.Text(), "the web UI is at ")
	must(t, chromedp.Do(ctx, chromedp.Navigate(link), chromedp.WaitReady(".view")))
	first := drive(t, ctx, `await until('a node', () => /live from/.test(text('.fresh'))); return link.node`)

	c.kill(first)
	drive(t, ctx, `
	  await until('another node takes over', () => /live from (?!`+first+`)n/.test(text('.fresh')))
	  await until('the verdict on the dead node', () => text('h1').includes('`+first+`'))`)
}
