package browser_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// shopAsset is a file of testdata/shop.py, with the HTML element that loads it, or "" for a script's fetch.
type shopAsset struct {
	path, element string
	isCached      bool
}

var shopAssets = []shopAsset{
	{"app.css", "link", true},
	{"logo.png", "img", true},
	{"app.js", "script", false},
	{"favicon.ico", "img", true},
	{"captcha.png", "img", false},
	{"static/terms.pdf", "", true},
	{"static/de.json", "", true},
	{"static/news.html", "iframe", true},
}

// shopPage is what a page of testdata/shop.py shows.
type shopPage struct {
	Session string
	Served  map[string]int // by path, how many requests have reached the instance
}

func TestAVisitorKeepsTheSession(t *testing.T) {
	t.Parallel()
	if chromium() == "" {
		t.Skip("needs the program chromium")
	}
	varnishd, python := tier.RequireProgram(t, "varnishd"), tier.RequireProgram(t, "/usr/bin/python3")
	source, err := os.ReadFile("testdata/shop.py")
	must(t, err)

	n := newHome(t)
	program := filepath.Join(n.host.Dir, "shop.py")
	must(t, os.WriteFile(program, source, 0o644))
	agent := n.host.StartNodes(binary, 1, "--allow", python)[0]
	n.connect("http://" + agent.API())
	front := startVarnish(t, n.host, varnishd, agent.Traffic())

	strategies := []string{"sticky", "shared", "hash"}
	for _, strategy := range strategies {
		n.run("deploy", strategy, "--detach", "--command", python, "--arg=-S", "--arg="+program, "--check-http", "/healthz", "--cpu", "0.1",
			"--path-prefix", "/"+strategy+"/", "--sessions", strategy)
	}

	for _, strategy := range strategies {
		prefix := "/" + strategy + "/"
		mustSucceed(http.MethodGet, "http://"+agent.Traffic()+prefix, "")
		shop := "http://" + front + prefix

		t.Run(strategy, func(t *testing.T) {
			anna, ben := browser(t), browser(t)
			annas := visit(t, anna, shop).Session
			if got := postFromAnotherSite(t, anna, shop).Session; got != annas {
				t.Errorf("a POST from another site has replaced session %s with %s", annas, got)
			}
			visit(t, anna, strings.TrimSuffix(shop, "/"))
			if got := visit(t, anna, shop).Session; got != annas {
				t.Errorf("the bare prefix has replaced session %s with %s", annas, got)
			}

			returned := postFromAnotherSite(t, ben, shop)
			bens := eval[string](t, ben, "new URLSearchParams(location.search).get('paid')")
			if returned.Session != bens || bens == annas {
				t.Errorf("a first visit by POST has session %s, and then %s; another visitor has %s", bens, returned.Session, annas)
			}

			for _, a := range shopAssets {
				loadAsset(t, anna, a)
				loadAsset(t, ben, a)
			}

			annasPage, bensPage := visit(t, anna, shop), visit(t, ben, shop)
			if annasPage.Session != annas || bensPage.Session != bens {
				t.Errorf("the assets have replaced the sessions %s and %s with %s and %s", annas, bens, annasPage.Session, bensPage.Session)
			}
			for _, a := range shopAssets {
				if served := bensPage.Served[prefix+a.path]; served == 0 || (served == 1) != a.isCached {
					t.Errorf("%d of 2 requests for %s have reached the instance", served, a.path)
				}
			}
		})
	}
}

// startVarnish runs the manual's recipe in front of a proxy, and returns its address.
func startVarnish(t *testing.T, host *harness.Cluster, varnishd, proxy string) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/reference/sessions.md")
	must(t, err)
	_, rest, _ := strings.Cut(string(page), "```vcl\n")
	recipe, _, _ := strings.Cut(rest, "```")

	_, port, err := net.SplitHostPort(proxy)
	must(t, err)
	config := filepath.Join(host.Dir, "default.vcl")
	must(t, os.WriteFile(config, []byte(strings.Replace(recipe, `"7780"`, `"`+port+`"`, 1)), 0o644))

	front := harness.FreeAddr(t)
	varnish := host.Start("varnish", exec.Command(varnishd, "-F", "-j", "none", "-T", "none", "-a", front, "-f", config,
		"-n", filepath.Join(host.Dir, "varnish"), "-s", "malloc,8m", "-p", "vsl_space=1m", "-p", "thread_pool_min=10"))
	t.Cleanup(func() { _ = varnish.Stop(patience) })
	must(t, varnish.Await(t.Context(), patience, func() error {
		c, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", front)
		if err != nil {
			return err
		}
		return c.Close()
	}))
	return front
}

func visit(t *testing.T, tab context.Context, url string) shopPage {
	t.Helper()
	must(t, chromedp.Do(tab, chromedp.Navigate(url)))
	return readShopPage(t, tab)
}

func readShopPage(t *testing.T, tab context.Context) (page shopPage) {
	t.Helper()
	must(t, chromedp.Do(tab, chromedp.WaitReady("#shop")))
	must(t, json.Unmarshal([]byte(eval[string](t, tab, "document.querySelector('#shop').textContent")), &page))
	return page
}

// postFromAnotherSite submits a form to the shop, and returns the page to which the shop redirects.
// To a browser, localhost and 127.0.0.1 are different sites.
func postFromAnotherSite(t *testing.T, tab context.Context, shop string) shopPage {
	t.Helper()
	must(t, chromedp.Do(tab, chromedp.Navigate(strings.Replace(shop, "127.0.0.1", "localhost", 1)+"bank")))
	eval[bool](t, tab, fmt.Sprintf("document.forms[0].action = %q; setTimeout(() => document.forms[0].submit()); true", shop))
	return readShopPage(t, tab)
}

// loadAsset loads a file into the tab's page, and waits for it. The files are no valid images.
func loadAsset(t *testing.T, tab context.Context, a shopAsset) {
	t.Helper()
	eval[bool](t, tab, fmt.Sprintf(`new Promise(done => {
	  const path = %q, element = %q, loaded = () => done(true)
	  if (!element) return fetch(path).then(response => response.text()).then(loaded)
	  document.body.append(Object.assign(document.createElement(element), { rel: 'stylesheet', href: path, src: path, onload: loaded, onerror: loaded }))
	})`, a.path, a.element))
}
