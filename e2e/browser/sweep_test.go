package browser_test

import (
	"context"
	_ "embed"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// lowContrast lists texts, those in fields too, whose contrast with what is behind them is below 4.5:1.
const lowContrast = `(() => {
  const c = document.createElement('canvas').getContext('2d', { willReadFrequently: true })
  const colours = {}, rgb = css => colours[css] ??= paint(css)
  const paint = css => { c.clearRect(0, 0, 1, 1); c.fillStyle = css; c.fillRect(0, 0, 1, 1); return [...c.getImageData(0, 0, 1, 1).data] }
  const lum = ([r, g, b]) => [r, g, b].map(v => (v /= 255) <= .03928 ? v / 12.92 : ((v + .055) / 1.055) ** 2.4).reduce((s, v, i) => s + v * [.2126, .7152, .0722][i], 0)
  const over = (top, below, opacity = 1) => below.map((v, i) => v + (top[i] - v) * opacity * top[3] / 255)
  const behind = e => { const b = e && rgb(getComputedStyle(e).backgroundColor); return !e ? [255, 255, 255] : b[3] > 250 ? b : over(b, behind(e.parentElement)) }
  const opacity = e => e ? getComputedStyle(e).opacity * opacity(e.parentElement) : 1
  const bad = new Set(), root = document.querySelector('dialog[open]') ?? document.body
  const check = (e, text, part) => {
    if (!text.trim() || !e.getClientRects().length || e.closest(':disabled, noscript, .skip')) return
    const s = getComputedStyle(e, part), ground = behind(e)
    const a = lum(over(rgb(e.namespaceURI.endsWith('svg') ? s.fill : s.color), ground, opacity(e)).slice(0, 3)), b = lum(ground.slice(0, 3))
    const ratio = (Math.max(a, b) + .05) / (Math.min(a, b) + .05)
    if (ratio < 4.5) bad.add(ratio.toFixed(2) + ' ' + e.localName + '.' + e.getAttribute('class') + ': ' + text.trim().slice(0, 30))
  }
  for (let walk = document.createTreeWalker(root, NodeFilter.SHOW_TEXT), n; n = walk.nextNode();) check(n.parentElement, n.data)
  for (const e of root.querySelectorAll('input:not([type=checkbox]), select')) e.value ? check(e, e.value) : check(e, e.placeholder ?? '', '::placeholder')
  return [...bad].join('\n')
})()`

const nameless = `[...document.querySelectorAll('a, button, input, select, textarea, summary, dialog[open], [role=img], [tabindex]')].filter(e => e.id !== 'page' &&
  !(e.ariaLabel || e.title || e.labels?.[0]?.textContent.trim() || document.getElementById(e.getAttribute('aria-labelledby'))?.textContent ||
    !e.matches('select, textarea, dialog') && e.textContent.trim())).map(e => e.outerHTML.slice(0, 90)).join('\n')`

//go:embed testdata/checks.js
var sweepChecks string

// sight is one state of the UI.
type sight struct {
	path    string // empty to stay on the page
	ready   string // a selector that matches once the page has its data
	prepare string // statements for drive, run before the checks
}

// The widths of a sweep, in pixels.
const phone, desk = 390, 1280

// sweep checks sights, and the sheet of each kind of act on them, in light and dark on a phone. The nightly
// tier checks them on a desk too, and there with the Tab key. The tab must show a page of the UI.
// With PACELINE_UI_SHOTS=DIR it saves pictures.
func sweep(t testing.TB, ctx context.Context, sights []sight) {
	t.Helper()
	if tier.Includes(tier.Nightly) {
		sweepAt(t, ctx, sights, phone, desk)
	} else {
		sweepAt(t, ctx, sights, phone)
	}
}

// sweepAt is sweep at the given widths, in every tier. It leaves each sight at the width of a desk.
func sweepAt(t testing.TB, ctx context.Context, sights []sight, widths ...int64) {
	t.Helper()
	emulateScheme(t, ctx, "light")
	drive(t, ctx, "const contrast = () => "+lowContrast+", names = () => "+nameless+"\n"+sweepChecks)
	for _, s := range sights {
		drive(t, ctx, fmt.Sprintf("await visit(%q, %q);\n%s", s.path, s.ready, s.prepare))
		for _, width := range widths {
			must(t, chromedp.Do(ctx, chromedp.EmulateViewport(width, 800)))
			for where := s.path; ; {
				inspect(t, ctx, fmt.Sprintf("%s at %d px", where, width))
				if width == phone {
					checkCommand(t, where, eval[string](t, ctx, `document.querySelector('#sheet form:valid [data-as=CLI]')?.textContent ?? ''`))
				} else {
					tabThrough(t, ctx, where)
				}
				sheet := eval[string](t, ctx, `sweep.nextSheet()`)
				if sheet == "" {
					break
				}
				where = s.path + ", sheet " + sheet
			}
		}
		must(t, chromedp.Do(ctx, chromedp.EmulateViewport(desk, 800)))
	}
}

// checkAllSwept fails if the UI's router has a route that the last sweep of the tab has left out.
func checkAllSwept(t testing.TB, ctx context.Context) {
	t.Helper()
	if routes := eval[string](t, ctx, `sweep.unswept()`); routes != "" {
		t.Errorf("the sweep has no sight of %s", routes)
	}
}

func inspect(t testing.TB, ctx context.Context, where string) {
	t.Helper()
	for _, scheme := range []string{"dark", "light"} {
		emulateScheme(t, ctx, scheme)
		if found := eval[string](t, ctx, `sweep.check()`); found != "" {
			t.Errorf("%s, %s:\n%s", where, scheme, found)
		}
		if dir := os.Getenv("PACELINE_UI_SHOTS"); dir != "" {
			png, err := chromedp.Run(ctx, chromedp.CaptureScreenshot())
			must(t, err)
			name := regexp.MustCompile(`\W+`).ReplaceAllString(t.Name()+" "+where+" "+scheme, "-")
			must(t, os.WriteFile(filepath.Join(dir, name+".png"), png, 0o600))
		}
	}
}

// tabThrough presses Tab until the focus has gone round the page, or round the open dialog.
func tabThrough(t testing.TB, ctx context.Context, where string) {
	t.Helper()
	for n := eval[int](t, ctx, `(window.round = sweep.beginRound()).pressesLeft()`); n > 0; n = eval[int](t, ctx, `round.pressesLeft()`) {
		for range n {
			_, err := chromedp.Call(ctx, input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: "rawKeyDown", Key: "Tab", Code: "Tab", WindowsVirtualKeyCode: 9})
			must(t, err)
		}
	}
	if found := eval[string](t, ctx, `round.end()`); found != "" {
		t.Errorf("%s, by keyboard:\n%s", where, found)
	}
}

func emulateScheme(t testing.TB, ctx context.Context, scheme string) {
	t.Helper()
	_, err := chromedp.Call(ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{
		{Name: "prefers-color-scheme", Value: scheme}, {Name: "prefers-reduced-motion", Value: "reduce"},
	}})
	must(t, err)
}

// checkCommand runs a command line against a server that refuses everything. The line parses if it gets that far.
func checkCommand(t testing.TB, where, line string) {
	t.Helper()
	if line == "" {
		return
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusForbidden)
		_, _ = w.Write([]byte(`{"status":403,"code":"forbidden","detail":"the line has parsed"}`))
	}))
	defer server.Close()
	if out, _ := runLine(t, server.URL, line); !strings.Contains(out, "the line has parsed") {
		t.Errorf("%s: the command does not parse: %s\n%s", where, line, out)
	}
}

// runLine gives a line to a shell in which paceline is the program under test.
func runLine(t testing.TB, endpoint, line string) (string, error) {
	cmd := exec.CommandContext(t.Context(), "sh", "-c", `paceline() { "$0" "$@"; }; `+line, binary)
	cmd.Env = append(os.Environ(), "HOME="+t.TempDir(), "XDG_CONFIG_HOME=", "PACELINE_ENDPOINTS="+endpoint)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// findings collects the errors that would fail a test.
type findings struct {
	testing.TB
	mu   sync.Mutex
	text string
}

func (f *findings) Errorf(format string, args ...any) { f.Error(fmt.Sprintf(format, args...)) }

func (f *findings) Error(args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.text += strings.ReplaceAll(fmt.Sprint(args...), "\n", " ") + "\n"
}

// Each check finds a planted violation.
func TestSweepFinds(t *testing.T) {
	f := &findings{TB: t}
	ctx := browser(f)
	eval[string](t, ctx, `void (new Image().src = 'http://127.0.0.2:9/') ?? ''`)
	must(t, chromedp.Do(ctx, chromedp.Navigate(base+"/ui/none"), chromedp.WaitReady(".view")))
	sweepAt(f, ctx, []sight{{prepare: `
	  const { h, render } = await import('/ui/js/dom.js'), { act } = await import('/ui/js/act.js')
	  render(document.body.appendChild(document.createElement('div')), [
	    h('p', { id: 'pale' }, 'pale'), h('p', { id: 'faint' }, 'faint'), h('input', { id: 'field', title: 'x', value: 'typed' }),
	    h('p', { id: 'wide' }), h('p', { id: 'mouse', onclick() {} }, 'x'), h('p', { id: 'moves' }), h('p', { style: 'top: 0' }),
	    h('button', { id: 'skipped', tabindex: -1 }, 'x'), h('button', { id: 'ringless' }, 'x'), h('button', { id: 'mute' }),
	    h('button', { id: 'inert', inert: true }, 'x'), h('button', { id: 'away' }, 'x'),
	    act({ route: 'scale-group', label: 'Plant', title: 'Plant', says: () => [h('select', null, h('option', null, 'x')), h('pre', null, 'x'.repeat(70)),
	      h('input', { id: 'trap', title: 'x', onkeydown: e => e.preventDefault() })],
	      request: () => ({ method: 'POST', path: '/', cli: ['group', 'scale', 'web'] }) })])
	  $('#pale').style.color = 'light-dark(#000, #333)'
	  $('#faint').style.opacity = 0.3
	  $('#field').style.cssText = 'color: #777; background: #888'
	  $('#wide').style.cssText = 'width: 500px; height: 1px'
	  $('#ringless').style.outline = 'none'
	  $('#away').style.cssText = 'position: fixed; top: -99px'
	  $('#moves').animate({ translate: '9px' }, 1)
	  setTimeout(() => { throw new Error('planted') })`}}, phone, desk)
	drive(t, ctx, `(await import('/ui/js/main.js')).pages.planted = name => name`)
	checkAllSwept(f, ctx)
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, want := range []string{
		`exception: .*planted`, `Content Security Policy`, `request to http://127.0.0.2`, `dark: contrast: .*pale`, `no name: <button id="mute"`,
		`keyboard: <p id="mouse"`, `keyboard: <button id="skipped"`, `focus: <button id="ringless"`, `motion: <p id="moves"`, `390 px.*sideways: <html`,
		`contrast: .*faint`, `contrast: .*typed`, `sheet Plant.*no name: <select`, `sheet Plant at 390.*sideways: <dialog`, `sheet Plant: the command does not parse`,
		`by Tab: <button id="inert"`, `focus: <button id="away"`, `sheet Plant.*trapped: <input id="trap"`, `no sight.* /ui/planted /ui/planted/\* .*/ui/groups/\*/runs`,
	} {
		if !regexp.MustCompile(want).MatchString(f.text) {
			t.Errorf("%s is not found in\n%s", want, f.text)
		}
	}
}
