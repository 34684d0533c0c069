package browser_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
)

// The bits of modifier keys.
const controlKey, shiftKey = 2, 8

// keyboard is a user without a mouse. It reads the page with scripts, and changes it only with keys.
type keyboard struct {
	t   *testing.T
	tab context.Context
}

func newKeyboard(t *testing.T) keyboard {
	t.Helper()
	return keyboard{t, browser(t)}
}

// openShared shows the overview of the shared cluster.
func openShared(t *testing.T) keyboard {
	t.Helper()
	k := newKeyboard(t)
	must(t, chromedp.Do(k.tab, chromedp.Navigate(base+"/ui/"), chromedp.WaitReady(".view")))
	return k
}

// literal returns a text as a string of JavaScript.
func literal(text string) string {
	raw, _ := json.Marshal(text)
	return string(raw)
}

// until waits for an expression of JavaScript to be true. The page reads its data more often meanwhile.
func (k keyboard) until(condition string) {
	k.t.Helper()
	drive(k.t, k.tab, fmt.Sprintf(`
	  const deadline = performance.now() + %d
	  for (let round = 1; !(%s); round++, await sleep(25)) {
	    if (round %% 40 === 0) store.refresh()
	    if (performance.now() > deadline) throw new Error(['never: ' + %s, $('#page').innerText.slice(0, 1500), $('#sheet').innerText].join('\n'))
	  }`, (patience/2).Milliseconds(), condition, literal(condition)))
}

// see waits until the text of an element matches a regular expression of JavaScript.
func (k keyboard) see(selector, pattern string) {
	k.t.Helper()
	k.until(fmt.Sprintf(`new RegExp(%s).test($(%s)?.innerText.replace(/\s+/g, ' ') ?? '')`, literal(pattern), literal(selector)))
}

func (k keyboard) keys(keys string) {
	k.t.Helper()
	must(k.t, chromedp.Do(k.tab, chromedp.KeyEvent(keys)))
}

func (k keyboard) key(params input.DispatchKeyEventParams) {
	k.t.Helper()
	params.Type = "rawKeyDown"
	_, err := chromedp.Call(k.tab, input.DispatchKeyEvent, params)
	must(k.t, err)
}

// tabTo presses Tab, or Shift and Tab, until a control has the focus. It is found by its name, its label for screen readers, or its text.
// A class in front, as in ".group-parts Settings", says where.
func (k keyboard) tabTo(name string) {
	k.t.Helper()
	const stops = `[...($('dialog[open]') ?? document).querySelectorAll('a[href], button, input, select, textarea, summary, [tabindex="0"]')]
	  .filter(e => e.checkVisibility() && e.tabIndex >= 0 && !e.matches(':disabled'))`
	within := "body"
	if strings.HasPrefix(name, ".") {
		within, name, _ = strings.Cut(name, " ")
	}
	wanted := stops + `.find(e => e.closest('` + within + `') && [e.name, e.ariaLabel, e.textContent.trim()].includes(` + literal(name) + `))`

	for range 40 {
		k.until(wanted)
		distance, err := strconv.Atoi(drive(k.t, k.tab, `
		  const all = `+stops+`, to = `+wanted+`, from = all.indexOf(document.activeElement)
		  return String(!to || from < 0 ? 1 : all.indexOf(to) - from)`))
		must(k.t, err)
		if distance == 0 {
			return
		}

		tab := input.DispatchKeyEventParams{Key: "Tab", Code: "Tab", WindowsVirtualKeyCode: 9}
		if distance < 0 {
			tab.Modifiers, distance = shiftKey, -distance
		}
		for range distance {
			k.key(tab)
		}
	}
	k.t.Fatalf("Tab does not reach %s", name)
}

// press follows a link or presses a button.
func (k keyboard) press(names ...string) {
	k.t.Helper()
	for _, name := range names {
		k.tabTo(name)
		k.keys("\r")
	}
}

// fill replaces the texts of fields, given as name and text. In a list, it chooses the option that begins with the text.
func (k keyboard) fill(namesAndTexts ...string) {
	k.t.Helper()
	for i := 0; i < len(namesAndTexts); i += 2 {
		name, text := namesAndTexts[i], namesAndTexts[i+1]
		k.tabTo(name)

		if eval[bool](k.t, k.tab, `document.activeElement.localName === 'select'`) {
			k.choose(text)
			continue
		}
		k.key(input.DispatchKeyEventParams{Key: "a", Modifiers: controlKey, Commands: []string{"selectAll"}})
		k.paste(text)
	}
}

func (k keyboard) choose(text string) {
	k.t.Helper()
	option := `[...document.activeElement.options].findIndex(o => o.text.startsWith(` + literal(text) + `))`
	k.until(option + ` >= 0`)

	k.key(input.DispatchKeyEventParams{Key: "Home", WindowsVirtualKeyCode: 36})
	for range eval[int](k.t, k.tab, option) {
		k.key(input.DispatchKeyEventParams{Key: "ArrowDown", WindowsVirtualKeyCode: 40})
	}
}

func (k keyboard) paste(text string) {
	k.t.Helper()
	_, err := chromedp.Call(k.tab, input.InsertText, input.InsertTextParams{Text: text})
	must(k.t, err)
}

// value returns what a field of the page holds.
func (k keyboard) value(name string) string {
	k.t.Helper()
	return eval[string](k.t, k.tab, `document.getElementsByName(`+literal(name)+`)[0].value`)
}

// send presses the sheet's own button, and waits for the outcome.
func (k keyboard) send() {
	k.t.Helper()
	k.until(`$('#sheet [type=submit]')?.ariaDisabled === 'false'`)
	k.press(drive(k.t, k.tab, `return text('#sheet [type=submit]')`))
	k.until(`text('#sheet [type=submit]') !== 'Sending…'`)
}

// submit sends the sheet until it is accepted. Like a user, it tries again during an election, and after the cluster's own change of a resource.
func (k keyboard) submit() {
	k.t.Helper()
	for {
		k.send()
		failure := drive(k.t, k.tab, `return $('#sheet [type=submit]') ? text('#sheet-failure') || 'nothing was sent: ' + text('#sheet') : ''`)
		if failure == "" {
			return
		}

		k.t.Log(failure)
		if !isPassing(failure) {
			k.t.FailNow()
		}
		k.until(`state.cluster.leader`)
	}
}

func isPassing(failure string) bool {
	for _, sign := range []string{"outcome is unknown", "leader", "Confirm again", "quorum", "the plan above is new"} {
		if strings.Contains(failure, sign) {
			return true
		}
	}
	return false
}

// signIn opens the first page at an address.
func (k keyboard) signIn(address, token string) {
	k.t.Helper()
	must(k.t, chromedp.Do(k.tab, chromedp.Navigate("https://"+address+"/ui/"), chromedp.WaitReady(".login")))
	k.enter(token)
}

// enter fills in the page that asks for a token.
func (k keyboard) enter(token string) {
	k.t.Helper()
	k.fill("token", token)
	k.keys("\r")
	k.until(`$('.view')`)
}

// search opens the page of a group.
func (k keyboard) search(group string) {
	k.t.Helper()
	k.until(`state.groups.some(g => g.name === ` + literal(group) + `)`)
	k.press("Overview")
	k.keys("/" + group)
	k.until(`$('#found [aria-selected=true] a')?.pathname === '/ui/groups/' + ` + literal(group))
	k.keys("\r")
	k.see("h1", "^"+group+"$")
}
