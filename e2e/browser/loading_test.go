package browser_test

import (
	"strings"
	"testing"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"
)

func TestMissingScriptIsReported(t *testing.T) {
	ctx := browser(t)
	_, err := chromedp.Call(ctx, network.SetBlockedURLs, network.SetBlockedURLsParams{URLPatterns: []*network.BlockPattern{{URLPattern: base + "/ui/js/chart.js", Block: true}}})
	must(t, err)
	must(t, chromedp.Do(ctx, chromedp.Navigate(base+"/ui/")))

	got := eval[string](t, ctx, `document.getAnimations().forEach(a => a.finish()), document.body.innerText`)
	if !strings.Contains(got, "This page has not loaded") {
		t.Errorf("the page says %q", got)
	}
}

func TestFailedReadsAreReported(t *testing.T) {
	ctx := browser(t)
	onLoad(t, ctx, `{
	  const real = fetch
	  window.failing = '/v1/whoami'
	  window.fetch = async (url, options) => url.includes(failing) ? Response.json({ detail: 'planted' }, { status: 500 }) : real(url, options)
	}`)
	must(t, chromedp.Do(ctx, chromedp.Navigate(base+"/ui/backups")))

	drive(t, ctx, applicationTools+`
	  await until('it waits', () => $('#page .wait'))
	  const real = performance.now.bind(performance)
	  performance.now = () => real() + 10_000
	  await see('h1', /could not be loaded/)

	  failing = '/v1/backup-schedules'
	  store.refresh()
	  await see('#page', /^Backups .*Schedules This could not be loaded; retrying. Planted Volumes/)
	  same($('.unloaded'), null)`)
}
