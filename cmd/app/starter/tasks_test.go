//go:build linux

package starter_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/app/starter"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// callers has a handler for each starter. For a task, it waits for the response of the URL in the turn's body.
var callers = map[string]string{
	"python": `from urllib.request import urlopen
def handle(turn):
    if turn["kind"] == "task":
        urlopen(turn["body"]).close()
    return {"result": "done"}
`,
	"node": `export async function handle(turn) {
  if (turn.kind === 'task') await fetch(turn.body)
  return { result: 'done' }
}
`,
	"php": `<?php
function handle(array $turn): array
{
    if ($turn['kind'] === 'task') {
        file_get_contents($turn['body']);
    }
    return ['result' => 'done'];
}
`,
	"go": `package main

import "net/http"

type Turn struct{ Kind, Body string }

func handle(turn Turn) any {
	if turn.Kind == "task" {
		if _, err := http.Get(turn.Body); err != nil {
			panic(err)
		}
	}
	return map[string]string{"result": "done"}
}
`,
}

// TestServersFitTasks begins tasks at once, and sends other turns while they wait. In the nightly tier, the tasks also
// outlast the 30 s after which several servers end a request by default.
func TestServersFitTasks(t *testing.T) {
	tier.Require(t, tier.CI)
	programs := map[string]func(*testing.T) string{
		"checkout in Python":   checkoutServer("python", "python3", "exec python3 -c 'import slow, turns; turns.serve(slow.app)'"),
		"checkout in gunicorn": checkoutServer("python", "/usr/bin/gunicorn", "exec ./start-gunicorn slow:app"),
		"checkout in Node.js":  checkoutServer("node", "node", "exec node slow.mjs"),
	}
	for _, l := range starter.Languages {
		programs["starter in "+l.Name] = func(t *testing.T) string { return writeStarterWith(t, l, callers[l.Name]) }
	}

	for name, prepare := range programs {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// A worker of `php -S` may accept several connections that arrive together, so the guide names PHP-FPM.
			fitsTasks(t, start(t, prepare(t), "127.0.0.1"), name != "starter in php")
		})
	}
}

func fitsTasks(t *testing.T, url string, beginTogether bool) {
	const tasks = 4
	calls, finish := make(chan struct{}, tasks), make(chan struct{})
	provider := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		calls <- struct{}{}
		select {
		case <-finish:
		case <-t.Context().Done():
		}
	}))
	t.Cleanup(provider.Close)

	replies := make(chan string, tasks)
	awaitCalls := func(n int) {
		for range n {
			select {
			case <-calls:
			case reply := <-replies:
				t.Fatalf("a task has ended before all have begun: %s", reply)
			}
		}
	}
	for range tasks {
		go func() { replies <- runTask(url, provider.URL) }()
		if !beginTogether {
			awaitCalls(1)
		}
	}
	if beginTogether {
		awaitCalls(tasks)
	}

	for range 20 {
		if resp, reply := send(t, http.MethodPost, url, `{"kind": "request"}`); !strings.Contains(reply, "done") {
			t.Fatalf("a turn beside the tasks got %s: %s", resp.Status, reply)
		}
	}
	if tier.Includes(tier.Nightly) {
		async.Sleep(t.Context(), 40*time.Second)
	}

	close(finish)
	for range tasks {
		if reply := <-replies; !strings.Contains(reply, "done") {
			t.Errorf("a task has ended with %q", reply)
		}
	}
}

// runTask returns the reply to a task that calls a provider, or the text of its error.
func runTask(url, provider string) string {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: deadline}
	resp, err := client.Post(url, "application/json", strings.NewReader(fmt.Sprintf(`{"kind": "task", "body": %q}`, provider)))
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()

	reply, err := io.ReadAll(resp.Body)
	if err != nil {
		return err.Error()
	}
	return string(reply)
}

// checkoutServer returns a function that writes a program which runs a caller behind the server of one form of the checkout.
func checkoutServer(form, tool, command string) func(*testing.T) string {
	return func(t *testing.T) string {
		tier.RequireProgram(t, tool)
		dir := t.TempDir()
		must(t, os.CopyFS(dir, os.DirFS(filepath.Join(examples, "checkout", form))))

		for name, text := range map[string]string{
			"slow.py":  callers["python"] + "import turns\napp = turns.wsgi(handle)\n",
			"slow.mjs": callers["node"] + "import { serve } from './turns.mjs'\nserve(handle)\n",
			"start":    "#!/bin/sh\n" + command + "\n",
		} {
			must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700))
		}
		return filepath.Join(dir, "start")
	}
}

func TestGunicornHasNoTimeLimit(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, path := range []string{"checkout/python/start-gunicorn", "bank/django/start"} {
		t.Run(path, func(t *testing.T) {
			cmd := exec.Command(example(path, "/usr/bin/gunicorn", "/usr/bin/django-admin")(t), "checkout:app")
			cmd.Dir = filepath.Dir(cmd.Path)
			cmd.Env = append(cmd.Environ(), "GUNICORN_CMD_ARGS=--print-config", "PACELINE_ADDRESS=127.0.0.1", "PORT=1", "PYTHONDONTWRITEBYTECODE=1")
			cmd.Stderr = t.Output()
			settings, err := cmd.Output()
			must(t, err)

			if line := regexp.MustCompile(`(?m)^timeout .*`).Find(settings); !strings.HasSuffix(string(line), "= 0") {
				t.Errorf("its setting is %q", line)
			}
		})
	}
}

// PHP's limit counts only computing on Linux, so no task that waits would show it.
func TestPHPHasNoTimeLimit(t *testing.T) {
	tier.Require(t, tier.CI)
	const handler = `<?php function handle(array $turn): array { return ['result' => ini_get('max_execution_time')]; }`
	for _, l := range starter.Languages {
		if l.Name != "php" {
			continue
		}

		url := start(t, writeStarterWith(t, l, handler), "127.0.0.1")
		if _, reply := send(t, http.MethodPost, url, `{"kind": "task"}`); reply != `{"result":"0"}` {
			t.Errorf("its limit is %s", reply)
		}
	}
}
