package browser_test

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// openScaler makes a group of size 0 and opens the sheet that scales it to 1.
func openScaler(t *testing.T, group string) context.Context {
	t.Helper()
	ctx := open(t, "/ui/groups/"+group, "light", 1280)
	put("/v1/groups/"+group, `{"template":"web","minSize":0,"maxSize":3}`)
	t.Cleanup(func() { drive(t, ctx, `await fetch('/v1/groups/`+group+`', { method: 'DELETE' })`) })
	drive(t, ctx, `
	  window.size = async () => (await (await fetch('/v1/groups/`+group+`?consistency=strong')).json()).desired
	  await openSheet('scale-group')
	  type('[name=desired]', 1)`)
	return ctx
}

func mustRunLine(t *testing.T, line string) {
	t.Helper()
	if out, err := runLine(t, base, line); err != nil {
		t.Fatalf("%s: %v: %s", line, err, out)
	}
}

// The slower of two people is refused, and then succeeds by keyboard.
func TestTwoPeopleScale(t *testing.T) {
	t.Parallel()
	ctx := openScaler(t, "contested")
	mustRunLine(t, "paceline group scale contested 2")
	drive(t, ctx, `
	  await until('the sheet warns', () => text('#sheet').includes('changed from 0 to 2'))
	  same([document.activeElement.name, document.activeElement.value], ['desired', '1'])
	  confirm()
	  await until('it is refused', () => text('#sheet').includes('Nothing was changed'))
	  same([await size(), $('[name=desired]').value, text('.differences')], [2, '1', 'desired 0 → 2'])`)
	closed := `await until('the focus is back', () => !$('#sheet').open && document.activeElement.dataset.route === 'scale-group');`
	must(t, chromedp.Do(ctx, chromedp.KeyEvent("\x1b")))
	drive(t, ctx, `same([$('#sheet').open, text('#sheet').includes('Press Esc again')], [true, true])`)
	must(t, chromedp.Do(ctx, chromedp.KeyEvent("\x1b")))
	drive(t, ctx, closed)
	must(t, chromedp.Do(ctx, chromedp.KeyEvent("\r"), chromedp.WaitVisible("#sheet input")))
	drive(t, ctx, `
	  $('#sheet form').noValidate = true
	  type('[name=desired]', 0.5)
	  confirm()
	  await until('the field is marked', () => $('[name=desired][aria-invalid=true]:focus') && text('#sheet-failure code') === 'desired')
	  type('[name=desired]', 0)`)
	must(t, chromedp.Do(ctx, chromedp.KeyEvent("\r")))
	drive(t, ctx, closed+`same([await size(), text('#notice')], [0, ''])`)
}

// An answer is lost and somebody undoes the change: sent again, it is not applied again. A reload sends nothing.
func TestNeverActsTwice(t *testing.T) {
	t.Parallel()
	ctx := openScaler(t, "only-once")
	drive(t, ctx, `
	  window.sent = 0
	  intercept('/scale', pass => ++sent === 1 ? pass().then(() => Promise.reject(new TypeError('lost'))) : sent === 2 ? Promise.resolve(new Response('', { status: 503 })) : pass())
	  confirm(); confirm()
	  await until('it says so', () => text('#sheet').includes('outcome is unknown'))
	  same([sent, await size(), $('[name=desired]').matches(':disabled')], [1, 1, true])`)
	mustRunLine(t, "paceline group scale only-once 0")
	drive(t, ctx, `
	  confirm()
	  await until('a refused repeat settles nothing', () => /outcome is unknown.*503/.test(text('#sheet')))
	  confirm()
	  await until('the sheet closes', () => !$('#sheet').open && state.groups.some(g => g.name === 'only-once' && g.desired === 0))
	  same([sent, await size(), text('#notice')], [3, 0, ''])

	  intercept('/scale', () => new Promise(() => {}))
	  await openSheet('scale-group')
	  type('[name=desired]', 2)
	  confirm()`)
	must(t, chromedp.Do(ctx, chromedp.Reload(), chromedp.WaitReady(".view")))
	drive(t, ctx, `
	  same([/Scale only-once.*unknown/.test(text('#notice')), $('#sheet').open, state.groups.find(g => g.name === 'only-once').desired], [true, false, 0])
	  $('#notice button').click()
	  same(text('#notice'), '')`)
}

// An Enter that is held down opens a sheet, and does not confirm it.
func TestHeldEnter(t *testing.T) {
	t.Parallel()
	ctx := open(t, "/ui/groups/images", "light", 1280)
	drive(t, ctx, `window.sent = 0; intercept('/scale', () => new Promise(() => sent++)); $('[data-route=scale-group]').focus()`)
	for i := range 3 {
		_, err := chromedp.Call(ctx, input.DispatchKeyEvent, input.DispatchKeyEventParams{
			Type: "keyDown", Key: "Enter", Text: "\r", WindowsVirtualKeyCode: 13, AutoRepeat: new(i > 0),
		})
		must(t, err)
	}
	drive(t, ctx, `same([$('#sheet').open, sent], [true, 0])`)
}

// The copied lines do in a shell what the sheet would do, whatever was typed.
func TestCopiedLines(t *testing.T) {
	t.Parallel()
	ctx := openScaler(t, "copied")
	for i, kind := range []string{"CLI", "curl"} {
		if kind == "curl" {
			tier.RequireProgram(t, "curl")
		}
		reason, err := json.Marshal(kind + " it's \"$HOME\" `id` \\ * ; é")
		must(t, err)
		mustRunLine(t, drive(t, ctx, fmt.Sprintf(`
		  let copied
		  navigator.clipboard.writeText = async line => { copied = line }
		  type('[name=desired]', %d)
		  type('[name=reason]', %s)
		  $('[data-as=%s] + button').click()
		  await until('copied', () => text('#sheet').includes('Copied'))
		  return copied`, 1-i, reason, kind)))
		drive(t, ctx, `
		  await until('the reason arrives', () => state.activities.some(a => a.cause.includes(`+string(reason)+`)))
		  $('#sheet > form > .acts .act').click()
		  await openSheet('scale-group')`)
	}
}
