package browser_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

const demoHelpers = until + `
  const button = async label => { // steps may take longer than until waits; the story says when one has failed
    while ($('#demo button').textContent !== label) {
      if ($('#demo .failing')) throw new Error($('#demo .failing').textContent)
      await new Promise(done => setTimeout(done, 50))
    }
  }
  const ask = (path, method, body) => fetch(path, {
    method, body: JSON.stringify(body), headers: { 'Paceline-Session': sessionStorage.getItem('session'), 'Content-Type': 'application/json' },
  });`

// The viewer, and nobody else, kills the leader; the page draws the failover and stays live. The demo hands the leadership to the
// owner of a counter first, so the victim need not be the page's node. TestUICommandOutlastsItsNode has that case.
func TestDemo(t *testing.T) {
	t.Parallel() // it has a cluster of its own
	ctx := browser(t)
	demo := newHome(t)
	link := ""
	for lines := demo.start("demo", "--ui", "--no-open"); link == "" && lines.Scan(); {
		_, link, _ = strings.Cut(lines.Text(), "the web UI is at ")
	}
	must(t, chromedp.Do(ctx, chromedp.EmulateViewport(1440, 800), chromedp.Navigate(link), chromedp.WaitReady("#demo button")))
	eval[string](t, ctx, `(async () => {`+demoHelpers+`
	  await button('Start the application')
	  $('#demo button').click()
	  await button('Kill the leader')
	  if ((await ask('/demo/buttons/1', 'POST')).status !== 409) throw new Error('a repeated press counts for the next button')
	  return ''
	})()`)

	door, _, _ := strings.Cut(link, "/ui/")
	for _, c := range []struct {
		who, base, host, origin string
		want                    int
	}{
		{"a program without the link", door, "", "", http.StatusUnauthorized},
		{"a page at another port", door, "", base, http.StatusForbidden},
		{"a page whose name leads here", door, "evil.example", "http://evil.example", http.StatusForbidden},
		{"a client of a node", base, "", "", http.StatusNotFound},
	} {
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.base+"/demo/buttons/2", nil)
		must(t, err)
		req.Host = c.host
		req.Header.Set("Origin", c.origin)
		res, err := http.DefaultClient.Do(req)
		must(t, err)
		must(t, res.Body.Close())
		if res.StatusCode != c.want {
			t.Errorf("%s presses the button: status %d, want %d", c.who, res.StatusCode, c.want)
		}
	}

	must(t, chromedp.Do(ctx, chromedp.Navigate(door+"/ui/"), chromedp.WaitReady("#demo button"))) // the story survives a reload
	told := eval[string](t, ctx, `(async () => {`+demoHelpers+`
	  await button('Kill the leader')
	  $('#demo button').click()
	  await until('the chart', () => $('#demo .writes')?.getAttribute('d'))
	  const victim = () => $('#demo').textContent.match(/(n\d), the leader of term \d+, is dead/)?.[1]
	  await until('the kill', victim)
	  await until('another node than ' + victim(), () => new RegExp('live from (?!' + victim() + ')n').test($('.fresh').textContent))
	  const has = (selector, pattern) => [...document.querySelectorAll(selector)].some(e => new RegExp(pattern).test(e.textContent))
	  await until('the election in the list', () => has('.story', 'Node (?!' + victim() + ')n. was elected leader'))
	  await until('its mark on the chart', () => has('.election-mark', '(?!' + victim() + ')n. elected'))
	  await until('the verdict on the dead node', () => $('.verdict:is(.watch, .bad)'))
	  return $('#demo').textContent
	})()`)
	for _, want := range []string{"is dead", "Writes resumed", "after the kill. 0 of"} {
		if !strings.Contains(told, want) {
			t.Errorf("the page lacks %q: %s", want, told)
		}
	}
	sweep(t, ctx, []sight{{}})
}
