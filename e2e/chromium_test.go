//go:build linux

package e2e_test

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"
)

// chromium is a headless browser that is only read from. It speaks the DevTools protocol over a pipe,
// because chromedp, which e2e/browser uses, is no dependency of this module.
type chromium struct {
	mu        sync.Mutex
	commands  *os.File
	responses *os.File
	reader    *bufio.Reader
	lastID    int
}

// startChromium returns nil where Chromium is not installed.
func startChromium(t testing.TB) *chromium {
	t.Helper()
	path, err := exec.LookPath("chromium")
	if err != nil {
		return nil
	}

	theirCommands, commands, err := os.Pipe()
	must(t, err)
	responses, theirResponses, err := os.Pipe()
	must(t, err)
	profile, err := os.MkdirTemp("", "paceline-e2e-chromium-")
	must(t, err)

	cmd := exec.Command(path, "--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run",
		"--disable-background-networking", "--disable-component-update", "--no-proxy-server", "--force-prefers-reduced-motion",
		"--remote-debugging-pipe", "--user-data-dir="+filepath.Join(profile, "profile"), "about:blank")
	cmd.Env = append(environment(), "TMPDIR="+profile)
	cmd.ExtraFiles = []*os.File{theirCommands, theirResponses}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	must(t, cmd.Start())

	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
		_ = errors.Join(commands.Close(), responses.Close(), os.RemoveAll(profile))
	})
	must(t, errors.Join(theirCommands.Close(), theirResponses.Close()))
	return &chromium{commands: commands, responses: responses, reader: bufio.NewReader(responses)}
}

// call sends a command to a page's session, or to the browser if that is "", and decodes its result.
func (c *chromium) call(session, method string, params map[string]any, result any) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.lastID++
	command := map[string]any{"id": c.lastID, "method": method, "params": params}
	if session != "" {
		command["sessionId"] = session
	}
	encoded, err := json.Marshal(command)
	if err != nil {
		return err
	}

	_, err = c.commands.Write(append(encoded, 0))
	err = errors.Join(err, c.responses.SetReadDeadline(time.Now().Add(2*settleDeadline)))
	if err != nil {
		return err
	}

	for {
		line, err := c.reader.ReadBytes(0)
		if err != nil {
			return err
		}

		var response struct {
			ID            int
			Result, Error json.RawMessage
		}
		err = json.Unmarshal(line[:len(line)-1], &response)
		switch {
		case err != nil:
			return err
		case response.ID != c.lastID: // an event
		case response.Error != nil:
			return fmt.Errorf("%s: %s", method, response.Error)
		default:
			return json.Unmarshal(response.Result, result)
		}
	}
}

// uiWindow shows the overview of the web UI, and is never reloaded.
type uiWindow struct {
	browser *chromium
	session string
}

// open shows a node's UI in a window of its own: a page in a hidden tab stops reading.
func (c *chromium) open(t testing.TB, n *node) *uiWindow {
	t.Helper()
	var ids struct{ TargetID, SessionID string }
	must(t, c.call("", "Target.createTarget", map[string]any{"url": "http://" + n.api() + "/ui/", "newWindow": true}, &ids))
	must(t, c.call("", "Target.attachToTarget", map[string]any{"targetId": ids.TargetID, "flatten": true}, &ids))

	t.Cleanup(func() { _ = c.call("", "Target.closeTarget", map[string]any{"targetId": ids.TargetID}, &struct{}{}) })
	return &uiWindow{browser: c, session: ids.SessionID}
}

// verdict returns the text of the section that says what is wrong.
func (w *uiWindow) verdict() (string, error) {
	var evaluated struct{ Result struct{ Value string } }
	err := w.browser.call(w.session, "Runtime.evaluate", map[string]any{"expression": `document.querySelector('.verdict')?.textContent`}, &evaluated)
	if err == nil && evaluated.Result.Value == "" {
		err = errors.New("the page shows no verdict")
	}
	return evaluated.Result.Value, err
}
