package browser_test

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
)

// lowContrast lists texts whose contrast with what is behind them is below
// that of WCAG AA.
const lowContrast = `(() => {
  const c = document.createElement('canvas').getContext('2d', { willReadFrequently: true })
  const rgb = css => { c.clearRect(0, 0, 1, 1); c.fillStyle = css; c.fillRect(0, 0, 1, 1); return [...c.getImageData(0, 0, 1, 1).data] }
  const lum = ([r, g, b]) => [r, g, b].map(v => (v /= 255) <= .03928 ? v / 12.92 : ((v + .055) / 1.055) ** 2.4).reduce((s, v, i) => s + v * [.2126, .7152, .0722][i], 0)
  const behind = e => { for (; e; e = e.parentElement) { const b = rgb(getComputedStyle(e).backgroundColor); if (b[3] > 250) return b } return rgb('white') }
  const bad = new Set()
  const walk = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT)
  for (let n; n = walk.nextNode();) {
    const e = n.parentElement, s = getComputedStyle(e)
    if (!n.data.trim() || !e.getClientRects().length || e.closest(':disabled, noscript, .skip')) continue
    const a = lum(rgb(e.namespaceURI.endsWith('svg') ? s.fill : s.color)), b = lum(behind(e))
    const ratio = (Math.max(a, b) + .05) / (Math.min(a, b) + .05), large = parseFloat(s.fontSize) >= 24
    if (ratio < (large ? 3 : 4.5)) bad.add(ratio.toFixed(2) + ' ' + e.localName + '.' + e.getAttribute('class') + ': ' + n.data.trim().slice(0, 30))
  }
  return [...bad].join('\n')
})()`

const nameless = `[...document.querySelectorAll('a, button, input, [role=img], [tabindex]')].filter(e => e.id !== 'page' &&
  !(e.getAttribute('aria-label') || e.textContent.trim() || e.title)).map(e => e.outerHTML.slice(0, 90)).join('\n')`

// Each text can be read, each control and picture has a name, and no page is wider
// than the screen, in light and dark, on a desk and on a phone.
func TestPages(t *testing.T) {
	for _, path := range []string{"/ui/", "/ui/groups/web", "/ui/nodes", "/ui/events"} {
		for scheme, width := range map[string]int64{"light": 1280, "dark": 390} {
			t.Run(scheme+path, func(t *testing.T) {
				ctx := open(t, path, scheme, width)
				for what, js := range map[string]string{
					"texts with too little contrast": lowContrast, "elements without a name": nameless,
					"wider than the screen": `document.documentElement.scrollWidth > innerWidth ? document.documentElement.scrollWidth + ' px' : ''`,
				} {
					if bad := eval[string](t, ctx, js); bad != "" {
						t.Errorf("%s:\n%s", what, bad)
					}
				}
			})
		}
	}
}

// The checks of TestPages find what they look for.
func TestChecksFind(t *testing.T) {
	ctx := open(t, "/ui/nodes", "light", 1280)
	eval[bool](t, ctx, `(() => {
	  const p = document.createElement('button')
	  document.body.append(p, 'x')
	  document.querySelector('h1').style.color = '#ddd'
	  return true
	})()`)
	if eval[string](t, ctx, lowContrast) == "" || eval[string](t, ctx, nameless) == "" {
		t.Error("a pale text or a button without a name is not found")
	}
}

// TestKeepsPlace reads in the middle of the events while new ones arrive.
func TestKeepsPlace(t *testing.T) {
	ctx := open(t, "/ui/events", "light", 1280)
	for i := range 50 { // each version is an event
		put("/v1/templates/noise", fmt.Sprintf(`{"driver":"process","command":"@sample","args":["%d"]}`, i))
	}
	got := eval[string](t, ctx, `(async () => {
	  const wait = ms => new Promise(r => setTimeout(r, ms))
	  while (document.querySelectorAll('.story li').length < 40) await wait(100)
	  const li = document.querySelectorAll('.story li')[30]
	  li.tabIndex = -1; li.scrollIntoView({ block: 'center' }); li.focus({ preventScroll: true })
	  await wait(300)
	  const before = li.getBoundingClientRect().top, first = document.querySelector('.story li').key
	  const images = await (await fetch('/v1/groups/images')).json()
	  await fetch('/v1/groups/images/scale', { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify({ desired: images.desired === 3 ? 2 : 3, reason: 'a test of the UI' }) })
	  for (let i = 0; i < 100 && document.querySelector('.story li').key === first; i++) await wait(100)
	  await wait(1500)
	  if (document.querySelector('.story li').key === first) return 'no news came'
	  if (document.activeElement !== li) return 'the focus is lost'
	  const moved = li.getBoundingClientRect().top - before
	  return Math.abs(moved) < 2 ? '' : 'the text moved by ' + moved + ' px'
	})()`)
	if got != "" {
		t.Error(got)
	}
}

// TestNodeDies cuts the page off from its own node, and then from all.
func TestNodeDies(t *testing.T) {
	ctx := open(t, "/ui/", "light", 1280)
	got := eval[string](t, ctx, `(async () => {
	  const wait = ms => new Promise(r => setTimeout(r, ms))
	  const fresh = () => document.querySelector('.fresh').textContent
	  const real = window.fetch, before = fresh()
	  await wait(3000)
	  window.fetch = (url, o) => String(url).startsWith(location.origin) ? Promise.reject(new TypeError('cut off')) : real(url, o)
	  for (let i = 0; i < 80 && fresh().slice(0, 12) === before.slice(0, 12); i++) await wait(100)
	  if (fresh().slice(0, 12) === before.slice(0, 12)) return 'no other node took over: ' + fresh()
	  if (document.querySelector('#notice p')) return 'a notice while a node answers'
	  window.fetch = () => Promise.reject(new TypeError('cut off'))
	  for (let i = 0; i < 120 && !document.querySelector('#notice p'); i++) await wait(100)
	  if (!document.querySelector('#notice p')) return 'old data is shown as new'
	  window.fetch = real
	  for (let i = 0; i < 80 && document.querySelector('#notice p'); i++) await wait(100)
	  return document.querySelector('#notice p') ? 'it does not come back' : ''
	})()`)
	if got != "" {
		t.Error(got)
	}
}

func TestKeyboard(t *testing.T) {
	ctx := open(t, "/ui/", "light", 1280)
	must(t, chromedp.Do(ctx, chromedp.KeyEvent("/"), chromedp.WaitVisible("dialog input"), chromedp.KeyEvent("images"), chromedp.WaitVisible("dialog [aria-selected=true]"), chromedp.KeyEvent("\r")))
	if got := eval[string](t, ctx, `location.pathname + ' ' + document.querySelector('dialog').open`); got != "/ui/groups/images false" {
		t.Errorf("after a search: %s", got)
	}
}

// A group's page draws the metric of a policy, and says what the policy makes of it.
func TestPolicyIsShown(t *testing.T) {
	ctx := open(t, "/ui/groups/web", "light", 1280)
	if !eval[bool](t, ctx, `(async () => {
	  const shown = () => document.querySelector('svg[aria-label^="requests:"] path.line')?.getAttribute('d') && /requests\/s/.test(document.querySelector('.why').textContent)
	  for (let i = 0; i < 300 && !shown(); i++) await new Promise(r => setTimeout(r, 100))
	  return Boolean(shown())
	})()`) {
		t.Error("the curve or the sentence is missing")
	}
}
