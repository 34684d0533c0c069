package browser_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// until waits in the page for something to be true.
const until = `const until = async (what, holds) => {
    for (let i = 0; i < 300; i++) { if (holds()) return; await new Promise(r => setTimeout(r, 50)) }
    throw new Error('never: ' + what)
  }
  const $ = s => document.querySelector(s)`

// signOut signs out, and waits until the session is worth nothing.
const signOut = `const headers = { 'Paceline-Session': sessionStorage.session }
  $('.sign-out').click()
  await until('the session has ended', async () => $('.login') && (await fetch('/v1/whoami', { headers })).status === 401)`

// node is a closed cluster of one, with a home directory of its own.
type node struct {
	t    *testing.T
	host *harness.Cluster
	env  []string
	base string
}

// newHome returns a node that does not run: it is for commands that need only a home directory.
func newHome(t *testing.T) *node {
	host := harness.NewCluster(t)
	return &node{t: t, host: host, env: host.Environment()}
}

// connect directs the commands to the API at a URL.
func (n *node) connect(base string) {
	n.base = base
	n.env = append(n.env, "PACELINE_ENDPOINTS="+base)
}

func newNode(t *testing.T) *node {
	if chromium() == "" {
		t.Skip("needs the program chromium")
	}
	n := newHome(t)
	n.connect("http://" + n.host.StartNodes(binary, 1)[0].API())
	return n
}

// start runs a command until the test ends, and returns its first lines.
func (n *node) start(args ...string) *bufio.Scanner {
	n.t.Helper()
	cmd := exec.Command(binary, args...)
	cmd.Env = n.env
	out, err := cmd.StdoutPipe()
	must(n.t, err)

	p := n.host.Start(args[0], cmd)
	n.t.Cleanup(func() { must(n.t, p.Stop(patience)) })
	return bufio.NewScanner(out)
}

func (n *node) run(args ...string) string {
	n.t.Helper()
	cmd := exec.Command(binary, append([]string{"--timeout", "30s"}, args...)...)
	cmd.Env, cmd.Stderr = n.env, os.Stderr
	out, err := cmd.Output()
	must(n.t, err)
	return strings.TrimSpace(string(out))
}

// Whoever has a token signs in, stays so when the page is loaded again, and keeps nothing
// in the browser that opens the API without the cookie.
func TestLogin(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	token := n.run("token", "create", "anna", "--role", "viewer")
	viewer := token
	ctx := browser(t)
	must(t, chromedp.Do(ctx, chromedp.Navigate(n.base+"/ui/"), chromedp.WaitReady(".login input")))
	got := eval[string](t, ctx, `(async () => {
	  `+until+`
	  const enter = token => { $('.login input').value = token; $('.login button').click() }
	  enter('wrong')
	  await until('a wrong token is refused', () => $('.login [role=alert]').textContent.includes('not known'))
	  enter('`+token+`')
	  await until('the page is there', () => $('.view'))
	  return JSON.stringify({ ...sessionStorage, ...localStorage }) + document.cookie
	})()`)
	if strings.Contains(got, token[8:]) || !strings.Contains(got, `"session":`) {
		t.Errorf("the browser keeps %s", got)
	}
	must(t, chromedp.Do(ctx, chromedp.Reload(), chromedp.WaitReady(".view")))
	drive(t, ctx, `same([store.may('list-groups'), store.may('scale-group', 'web')], [true, false])`)
	sweep(t, ctx, []sight{{path: "/ui/"}, {prepare: signOut}})

	// What a token may not do says why, and nothing stays on the page when it is revoked.
	n.run("template", "create", "web", "--command", "@sample")
	for _, group := range []string{"shop-web", "bank"} {
		n.run("group", "create", group, "--template", "web", "--min", "0", "--max", "1")
	}
	token = n.run("token", "create", "ben", "--role", "operator", "--groups", "shop-*")
	drive(t, ctx, `
	  await signIn('`+token+`')
	  await visit('/ui/groups/bank')
	  same([$('[data-route=scale-group]'), store.may('drain-node')], [null, false])
	  $('[data-denied=scale-group]').click()
	  same([text('#sheet p'), $('#sheet [type=submit]')], ['Your token is limited to shop-*.', null])
	  await visit('/ui/groups/shop-web/settings', '[data-denied=patch-group]')
	  same($('[data-denied=patch-group]').title, 'This requires the role deployer. Your token has the role operator.')
	  await openSheet('scale-group')
	  type('[name=desired]', 2)
	  same([$('[name=desired]').validity.valid, text('#sheet .short')], [false, 'Another size needs other limits. ' + $('[data-denied=patch-group]').title])
	  await visit('/ui/tokens')
	  same(text('#page').includes('You cannot list tokens. This requires the role admin.'), true)
	  await visit('/ui/api/get-group?group=shop-web', '.api .apply')
	  $('.api .apply').click()
	  await until('the answer', () => $('.answer'))
	  $('.find').click()
	  await visit('/ui/groups/shop-web')
	  await openSheet('scale-group')
	  same(['$PACELINE_TOKEN', '`+token+`', sessionStorage.session].map(s => text('#sheet').includes(s)), [true, false, false])`)
	n.run("token", "delete", "ben")
	drive(t, ctx, `
	  await until('signed out', () => text('.login').includes('signed out'))
	  same([$('#sheet').open, text('html').includes('shop-web'), state.groups, location.pathname], [false, false, [], '/ui/groups/shop-web'])
	  await signIn('`+viewer+`')
	  same($('#sheet').open, false)
	  await visit('/ui/api/get-group', '.curl')
	  same(text('.answer'), '')`)
}

// Another program on the same host gets the cookie, as browsers know no ports. It can
// neither read nor change anything with it, and nor can its pages.
func TestOtherPortsOfTheHost(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	token := n.run("token", "create", "anna", "--role", "admin")
	ctx := browser(t)
	must(t, chromedp.Do(ctx, chromedp.Navigate(n.base+"/ui/"), chromedp.WaitReady(".login input")))
	eval[string](t, ctx, `(async () => {
	  `+until+`
	  $('.login input').value = '`+token+`'
	  $('.login button').click()
	  await until('the page is there', () => $('.view'))
	  return ''
	})()`)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	stolen := make(chan string, 10)
	other := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/" {
			stolen <- r.Header.Get("Cookie")
		}
		w.Header().Set("Content-Type", "text/html")
		_, _ = io.WriteString(w, "<body class=view>shop")
	})}
	go other.Serve(l) //nolint:errcheck // it ends with the test
	defer other.Close()
	must(t, chromedp.Do(ctx, chromedp.Navigate("http://"+l.Addr().String()+"/"), chromedp.WaitReady(".view")))
	cookie := <-stolen
	if !strings.Contains(cookie, "paceline-") {
		t.Fatalf("the browser keeps the cookie to itself now (%q): this test proves nothing", cookie)
	}
	r, err := http.NewRequestWithContext(t.Context(), "GET", n.base+"/v1/tokens", nil)
	must(t, err)
	r.Header.Set("Cookie", cookie)
	res, err := http.DefaultClient.Do(r)
	must(t, err)
	_ = res.Body.Close()
	if res.StatusCode != http.StatusUnauthorized {
		t.Errorf("the cookie alone opens the API: %d", res.StatusCode)
	}
	got := eval[string](t, ctx, `(async () => {
	  const read = await fetch('`+n.base+`/v1/tokens', { credentials: 'include' }).then(r => r.text(), () => '')
	  await fetch('`+n.base+`/v1/tokens/anna', { method: 'POST', mode: 'no-cors', credentials: 'include' }).catch(() => {})
	  await fetch('`+n.base+`/v1/tokens/anna', { method: 'DELETE', credentials: 'include' }).catch(() => {})
	  return read
	})()`)
	if got != "" || n.run("token", "list", "-o", "name") != "anna" {
		t.Errorf("a page of another port has read %q, or removed a token", got)
	}
}

// The link of `paceline ui` opens the page signed in, once.
func TestUICommand(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	out := n.start("ui", "--no-open")
	out.Scan()
	_, link, found := strings.Cut(out.Text(), "the web UI is at ")
	if !found {
		t.Fatalf("it says %q", out.Text())
	}
	first := browser(t)
	must(t, chromedp.Do(first, chromedp.Navigate(link), chromedp.WaitReady(".view")))
	drive(t, first, signOut)
	second := browser(t)
	must(t, chromedp.Do(second, chromedp.Navigate(link), chromedp.WaitReady(".login input")))
	if got := eval[string](t, second, `document.querySelector('.login [role=alert]').textContent`); !strings.Contains(got, "already used") {
		t.Errorf("the link is good twice, or the page says %q", got)
	}
}
