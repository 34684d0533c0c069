package browser_test

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestChatStarter uses the chat of `paceline new` in two windows, under `paceline dev`. -screenshots saves its pictures.
func TestChatStarter(t *testing.T) {
	t.Run("python", func(t *testing.T) {
		useChat(t, "python", "python3", "handler.py", `(turn["text"] or "")[:280]`, `turn["text"].upper()`)
	})
	t.Run("php", func(t *testing.T) {
		tier.Require(t, tier.Nightly)
		useChat(t, "php", "php", "handler.php", `shorten($turn['text'], 280)`, `strtoupper($turn['text'])`)
	})
}

// useChat also saves the handler with shouting in the place of plain.
func useChat(t *testing.T, lang, tool, handler, plain, shouting string) {
	tier.RequireProgram(t, tool)
	anna, ben := newChatWindow(t, lang+"-anna"), newChatWindow(t, lang+"-ben")
	dir, room, awaitVersion := runChat(t, lang)

	anna.enter(room+"?name=anna", 760)
	anna.sees("#present", "anna")
	anna.post("Is anybody here?")
	anna.sees("#posts", "anna Is anybody here?")

	const name, attack = "<i>ben</i>", `<img src=x onerror="throw 1"> ☕`
	ben.enter(room+"?name="+url.QueryEscape(name), 380)
	anna.sees("#present", "anna", name)
	ben.sees("#present", "anna", name)
	ben.post(attack)
	posts := []string{"anna Is anybody here?", name + " " + attack}
	anna.sees("#posts", posts...)
	ben.sees("#posts", posts...)

	source, err := os.ReadFile(filepath.Join(dir, handler))
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, handler), []byte(strings.Replace(string(source), plain, shouting, 1)), 0o600))
	awaitVersion(2)
	anna.post("saved")
	posts = append(posts, "anna SAVED")
	for _, w := range []chatWindow{anna, ben} {
		w.sees("#posts", posts...)
		w.hasOpened(1)
		w.screenshot()
	}

	// After a lost connection, the page has each post and each user once.
	eval[bool](t, ben.tab, `sockets[0].close(), true`)
	ben.await(`sockets.length === 2 && !document.querySelector('button').disabled`)
	ben.sees("#posts", posts...)
	ben.sees("#present", "anna", name)

	must(t, chromedp.Do(ben.tab, chromedp.Navigate("about:blank")))
	anna.sees("#present", "anna")
	anna.hasOpened(1)
}

// runChat writes the starter and runs it. It returns its folder, the address of a room, and a function that waits until
// dev has started so many versions.
func runChat(t *testing.T, lang string) (dir, room string, awaitVersion func(int)) {
	write := exec.Command(binary, "new", "chat", "--example", "chat", "--lang", lang)
	write.Dir = t.TempDir()
	must(t, write.Run())
	dir = filepath.Join(write.Dir, "chat")

	port, host := harness.PortBase(t), harness.NewCluster(t)
	dev := host.Start("dev", exec.Command(binary, "dev", dir, "--port-base", fmt.Sprint(port)))
	t.Cleanup(func() { must(t, dev.Stop(patience)) })

	awaitVersion = func(want int) {
		must(t, dev.Await(t.Context(), patience, func() error {
			log, err := os.ReadFile(host.Log("dev"))
			if got := strings.Count(string(log), fmt.Sprint(port+80, " is ready")); got < want {
				return fmt.Errorf("%d versions are ready (%v)", got, err)
			}
			return nil
		}))
	}
	awaitVersion(1)
	return dir, fmt.Sprintf("http://127.0.0.1:%d/rooms/lobby", port+80), awaitVersion
}

// chatWindow is one user's browser. Its page has a list of the sockets that it has opened.
type chatWindow struct {
	*testing.T
	name string
	tab  context.Context
}

func newChatWindow(t *testing.T, name string) chatWindow {
	w := chatWindow{T: t, name: name, tab: browser(t)}
	onLoad(t, w.tab, `
	  window.sockets = []
	  window.WebSocket = class extends WebSocket { constructor(url) { super(url); sockets.push(this) } }`)
	return w
}

func (w chatWindow) enter(address string, width int64) {
	w.Helper()
	must(w, chromedp.Do(w.tab, chromedp.EmulateViewport(width, 420), chromedp.Navigate(address)))
	w.await(`!document.querySelector('button').disabled`)
}

func (w chatWindow) post(text string) {
	w.Helper()
	eval[bool](w, w.tab, fmt.Sprintf(`document.querySelector('input').value = %q, document.querySelector('button').click(), true`, text))
}

// sees waits until a list has exactly these items.
func (w chatWindow) sees(list string, items ...string) {
	w.Helper()
	w.await(fmt.Sprintf(`[...document.querySelectorAll('%s li')].map(e => e.textContent).join('\n') === %q`, list, strings.Join(items, "\n")))
}

func (w chatWindow) await(condition string) {
	w.Helper()
	must(w, harness.Poll(w.tab, patience, 50*time.Millisecond, func() error {
		if eval[bool](w, w.tab, condition) {
			return nil
		}
		return fmt.Errorf("%s never has %s:\n%s", w.name, condition, eval[string](w, w.tab, `document.body.innerText`))
	}))
}

func (w chatWindow) hasOpened(want int) {
	w.Helper()
	if got := eval[int](w, w.tab, `sockets.length`); got != want {
		w.Errorf("%s has opened %d sockets, want %d", w.name, got, want)
	}
}

func (w chatWindow) screenshot() {
	if *screenshotsDir != "" {
		saveScreenshot(w.T, w.tab, filepath.Join(*screenshotsDir, "chat-"+w.name+".png"))
	}
}
