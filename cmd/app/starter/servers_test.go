//go:build linux

package starter_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/app/starter"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

const (
	examples = "../../../examples"
	deadline = 2 * time.Minute
)

// noLookups makes Python exit when it asks for the name of an address. The other languages' servers never ask.
const noLookups = `import os, sys
def refuse(event, args):
    if event in ("socket.gethostbyaddr", "socket.gethostbyname", "socket.getnameinfo"):
        os.write(2, f"the program has asked the resolver: {event}\n".encode())
        os._exit(1)
sys.addaudithook(refuse)
`

// TestProgramsWithTurns runs each starter and each example with turns, and acts as its proxy.
func TestProgramsWithTurns(t *testing.T) {
	tier.Require(t, tier.CI)
	programs := map[string]func(*testing.T) string{
		"bank in Python": example("bank/bank.py", "python3"),
		"bank in Django": example("bank/django/start", "/usr/bin/django-admin", "/usr/bin/gunicorn"),
		"bank in PHP":    example("bank/php/start", "/usr/bin/php"),
		"bank in Go":     buildBank,
		"carts":          example("carts/carts.py", "python3"),
	}
	for _, l := range starter.Languages {
		programs["starter in "+l.Name] = func(t *testing.T) string { return writeStarter(t, l) }
	}

	for name, prepare := range programs {
		t.Run(name, func(t *testing.T) {
			program := prepare(t)
			t.Run("listens on IPv6 without a resolver", func(t *testing.T) { listensOnIPv6(t, program) })
			t.Run("refuses forged turns", func(t *testing.T) { refusesForgedTurns(t, program) })

			url := start(t, program, "127.0.0.1")
			t.Run("responds to no GET but its health check", func(t *testing.T) { respondsOnlyToItsCheck(t, url) })
			t.Run("sends a length", func(t *testing.T) { sendsALength(t, url) })
			if !strings.Contains(strings.ToLower(name), "php") { // `php -S` closes every connection
				t.Run("keeps its connections", func(t *testing.T) { keepsConnections(t, url, http.MethodPost, "/", fmt.Sprintf(messageTurn, "null")) })
			}
			t.Run("refuses an unknown message", func(t *testing.T) { refusesUnknownMessages(t, url) })
			t.Run("refuses an unknown kind", func(t *testing.T) { refusesUnknownKinds(t, url) })
			if strings.HasPrefix(name, "bank") {
				t.Run("credits a payment", func(t *testing.T) { acceptsMessage(t, url, `{"to": "anna", "amount": 5}`, "balance", 105) })
			}
			t.Run("accepts half an emoji", func(t *testing.T) { acceptsHalfAnEmoji(t, url) })
			t.Run("responds to a number of 5000 digits", func(t *testing.T) { postTurn(t, url, `"tea"`, strings.Repeat("9", 5000)) })
			if name != "bank in Go" { // which has only integers
				t.Run("refuses to store infinity", func(t *testing.T) { refusesInfinity(t, url) })
			}
		})
	}
}

func TestTheCheckoutAndTheBookingsRefuseOnlyUnknownTurns(t *testing.T) {
	tier.Require(t, tier.CI)
	for path, tool := range map[string]string{
		"checkout/python/checkout.py": "python3", "checkout/python/billing.py": "python3",
		"checkout/node/checkout.mjs": "node", "checkout/node/billing.mjs": "node",
		"booking/account.py": "python3", "booking/booking.py": "python3",
	} {
		t.Run(path, func(t *testing.T) {
			program := example(path, tool)(t)
			t.Run("refuses forged turns", func(t *testing.T) { refusesForgedTurns(t, program) })

			url := start(t, program, "127.0.0.1")
			refusesUnknownMessages(t, url)
			refusesUnknownKinds(t, url)
			keepsConnections(t, url, http.MethodPost, "/", fmt.Sprintf(messageTurn, "null"))
			if strings.Contains(path, "billing") {
				acceptsMessage(t, url, `{"customer": "anna", "total": 5}`, "total", 5)
			}
		})
	}
}

func TestTheChatsRefuseUnknownKinds(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, l := range starter.Languages {
		if !starter.Chat.ExistsIn(l) {
			continue
		}

		t.Run(l.Name, func(t *testing.T) {
			tier.RequireProgram(t, l.Tool)
			dir := filepath.Join(t.TempDir(), "chat")
			_, err := starter.Starter{Language: l, Example: starter.Chat}.Write(dir)
			must(t, err)
			refusesUnknownKinds(t, start(t, filepath.Join(dir, l.Command), "127.0.0.1"))
		})
	}
}

func TestOtherExamples(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, path := range []string{"auction/auction.py", "chat/chat.py", "sqlite/notes.py", "uploads/uploads.py"} {
		t.Run(path, func(t *testing.T) {
			dir := t.TempDir()
			must(t, os.Mkdir(filepath.Join(dir, "data"), 0o700))
			t.Setenv("PACELINE_VOLUMES", dir)
			t.Setenv("DATABASE", filepath.Join(dir, "chat.db"))
			t.Setenv("PACELINE_INSTANCE", "test")
			t.Setenv("PACELINE_TOKEN", "test")
			t.Setenv("PACELINE_API", fmt.Sprint("http://127.0.0.1:", harness.PortBase(t)))

			program := example(path, "/usr/bin/python3")(t)
			t.Run("listens on IPv6 without a resolver", func(t *testing.T) { listensOnIPv6(t, program) })

			url := start(t, program, "127.0.0.1")
			target := "/healthz"
			if strings.HasPrefix(path, "uploads") {
				target = "/"
			}
			t.Run("keeps its connections", func(t *testing.T) { keepsConnections(t, url, http.MethodGet, target, "") })
			t.Run("runs no request in a body", func(t *testing.T) {
				runsNoRequestInABody(t, url, "GET "+target+" HTTP/1.1\r\nHost: a\r\n")
			})
		})
	}
}

// JSON.stringify writes these values as null, which would delete the total.
func TestTheNodeStarterDeletesNoValueByAccident(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, l := range starter.Languages {
		if l.Name != "node" {
			continue
		}

		const handler = `const money = (cents) => ({ toJSON: () => cents })
			const totals = (n) => [40 + n, new Date(n), money(40 + n), new Date(0), null, money(40)]
			export const handle = (turn) => ({ values: { total: totals(turn.body.n)[turn.body.extra] } })`
		url := start(t, writeStarterWith(t, l, handler), "127.0.0.1")

		failsTheTurn(t, url, "0")
		failsTheTurn(t, url, "1")
		failsTheTurn(t, url, "2")
		for index, want := range map[string]string{"3": `"total":"1970-01-01T00:00:00.000Z"`, "4": `"total":null`, "5": `"total":40`} {
			if _, reply := postTurn(t, url, `"tea"`, index); !strings.Contains(reply, want) {
				t.Errorf("the reply %q lacks %s", reply, want)
			}
		}
	}
}

// JSON.stringify drops these fields, and a missing one means "all" or "accepted".
func TestTheNodeServersDropNoField(t *testing.T) {
	tier.Require(t, tier.CI)
	const handler = `const online = {}
		const replies = [
			{ publish: [{ to: online.dora, text: 'private' }] },
			{ publish: [{ to: online.constructor, text: 'private' }] },
			{ read: { key: online.user } },
			{ read: { index: 'by-user', prefix: online.account } },
			{ status: online.status },
			{ body: [online.name] },
			{ body: online.name ?? null },
		]
		export const handle = (turn) => replies[turn.body.extra]
		`

	server, err := filepath.Abs(filepath.Join(examples, "checkout/node/turns.mjs"))
	must(t, err)
	checkout := filepath.Join(t.TempDir(), "main.mjs")
	must(t, os.WriteFile(checkout, fmt.Appendf(nil, "#!/usr/bin/env node\nimport { serve } from %q\n%sserve(handle)", server, handler), 0o700))

	for _, program := range []string{writeStarterWith(t, languageNamed("node"), handler), checkout} {
		url := start(t, program, "127.0.0.1")
		for n := range 6 {
			failsTheTurn(t, url, strconv.Itoa(n))
		}
		if _, reply := postTurn(t, url, `"tea"`, "6"); reply != `{"body":null}` {
			t.Errorf("%s has replied %q", program, reply)
		}
	}
}

// A cast would turn null into {}, which accepts a listener or a message.
func TestThePHPStarterRefusesAMissingReply(t *testing.T) {
	tier.Require(t, tier.CI)
	program := writeStarterWith(t, languageNamed("php"), `<?php function handle($turn) {}`)
	failsTheTurn(t, start(t, program, "127.0.0.1"), "0")
}

func languageNamed(name string) starter.Language {
	return starter.Languages[slices.IndexFunc(starter.Languages, func(l starter.Language) bool { return l.Name == name })]
}

func listensOnIPv6(t *testing.T, program string) {
	l, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skipf("needs IPv6: %v", err)
	}
	must(t, l.Close())

	send(t, http.MethodGet, start(t, program, "::1")+"/healthz", "")
}

func refusesForgedTurns(t *testing.T, program string) {
	const header, page = durablekeys.TurnSecretHeader, "https://foreign.test"
	secret := fsm.TurnSecret([]byte("key"))

	t.Run("with a secret", func(t *testing.T) {
		url := start(t, program, "127.0.0.1", durablekeys.TurnSecretVariable+"="+secret)
		wantStatus(t, url, http.Header{header: {secret}}, http.StatusOK)
		wantStatus(t, url, http.Header{}, http.StatusForbidden)
		for _, wrong := range []string{"", fsm.TurnSecret([]byte("other")), secret[:10], secret + "0", "é" + secret[2:]} {
			wantStatus(t, url, http.Header{header: {wrong}}, http.StatusForbidden)
		}

		if resp, _ := send(t, http.MethodGet, url+"/healthz", ""); resp.StatusCode != http.StatusOK {
			t.Errorf("the health check gets %s", resp.Status)
		}
	})

	t.Run("without one", func(t *testing.T) {
		url := start(t, program, "127.0.0.1")
		wantStatus(t, url, http.Header{header: {secret}}, http.StatusOK)
		wantStatus(t, url, http.Header{"Origin": {page}}, http.StatusForbidden)
		runsNoRequestInABody(t, url, "POST / HTTP/1.1\r\nHost: a\r\nOrigin: "+page+"\r\n")
	})
}

// wantStatus posts a turn with a header. A refusal must be empty, which no handler's reply is.
func wantStatus(t *testing.T, url string, header http.Header, want int) {
	t.Helper()
	resp, reply := sendWith(t, header, http.MethodPost, url, fmt.Sprintf(messageTurn, "null"))
	if resp.StatusCode != want || (reply == "") != (want == http.StatusForbidden) {
		t.Errorf("with %v, got %s: %s", header, resp.Status, reply)
	}
}

func respondsOnlyToItsCheck(t *testing.T, url string) {
	if resp, _ := send(t, http.MethodGet, url+"/healthz", ""); resp.StatusCode != http.StatusOK {
		t.Errorf("the health check gets %s", resp.Status)
	}

	for _, path := range []string{"/", "/carts/anna", "/carts/healthz", "/healthz/anna"} {
		resp, _ := send(t, http.MethodGet, url+path, "")
		if resp.StatusCode != http.StatusNotFound && resp.StatusCode != http.StatusMethodNotAllowed {
			t.Errorf("GET %s gets %s", path, resp.Status)
		}
	}
}

func sendsALength(t *testing.T, url string) {
	const size = 10_000 // Go adds the length to a small response by itself
	resp, reply := postTurn(t, url, `"`+strings.Repeat("é", size)+`"`, "null")
	if resp.StatusCode != http.StatusOK || len(reply) < size || !json.Valid([]byte(reply)) || resp.ContentLength != int64(len(reply)) {
		t.Errorf("got %s with %d bytes, and the length %d", resp.Status, len(reply), resp.ContentLength)
	}
}

func acceptsHalfAnEmoji(t *testing.T, url string) {
	resp, reply := postTurn(t, url, `"\ud83d \uDE00 \ud83d\uD83D\ude00 \\ud83d \\\ud83d \ud55c"`, "null")

	var decoded any // in which each half is U+FFFD
	err := json.Unmarshal([]byte(reply), &decoded)
	if err != nil || !strings.Contains(fmt.Sprint(decoded), "\uFFFD \uFFFD \uFFFD\U0001F600 \\ud83d \\\uFFFD \uD55C") {
		t.Errorf("got %s: %s", resp.Status, reply)
	}
}

const messageTurn = `{"kind": "message", "key": "anna", "id": "1", "method": "", "from": "ben", "fromGroup": "checkout", "values": {}, "body": %s}`

// acceptsMessage checks a value that a message stores. A deploy meets the messages of earlier versions, so their bodies must stay valid.
func acceptsMessage(t *testing.T, url, body, name string, want float64) {
	t.Helper()
	_, text := send(t, http.MethodPost, url, fmt.Sprintf(messageTurn, body))

	var reply struct {
		Status int
		Values map[string]any
	}
	if err := json.Unmarshal([]byte(text), &reply); err != nil || reply.Status != 0 || reply.Values[name] != want {
		t.Errorf("the message %s gets the reply %s", body, text)
	}
}

func refusesUnknownMessages(t *testing.T, url string) {
	for _, body := range []string{`{"type": "receipt", "to": "anna", "amount": 5, "total": 5, "name": "tea"}`, `"hello"`, `[1]`, `null`} {
		_, text := send(t, http.MethodPost, url, fmt.Sprintf(messageTurn, body))

		var reply map[string]any
		err := json.Unmarshal([]byte(text), &reply)
		if err != nil || reply["status"] != 400.0 || reply["values"] != nil {
			t.Errorf("the message %s gets the reply %s", body, text)
		}
	}
}

// refusesUnknownKinds sends bodies that the programs accept in a message. A 200 to a question would pass for a valid session.
func refusesUnknownKinds(t *testing.T, url string) {
	const turn = `{"kind": %q, "key": "anna", "id": "1", "method": "", "from": "anna", "fromGroup": "checkout", "values": {}, "reads": [], "body": %s}`
	for _, kind := range []string{"question", "of-a-later-release"} {
		for _, body := range []string{`{"to": "anna", "amount": 5, "total": 5}`, `"hello"`} {
			_, text := send(t, http.MethodPost, url, fmt.Sprintf(turn, kind, body))

			var reply struct{ Status int }
			if err := json.Unmarshal([]byte(text), &reply); err != nil || reply.Status/100 != 4 {
				t.Errorf("the kind %s with %s gets the reply %s", kind, body, text)
			}
		}
	}
}

func refusesInfinity(t *testing.T, url string) {
	const turn = `{"kind": "request", "key": "anna", "id": "1", "method": "POST", "values": {"items": [1e999], "balance": 1e999},
		"body": {"name": "tea", "to": "ben", "amount": 5, "extra": 1e999}}`
	if resp, reply := send(t, http.MethodPost, url, turn); resp.StatusCode != http.StatusInternalServerError {
		t.Errorf("got %s: %s", resp.Status, reply)
	}
}

func failsTheTurn(t *testing.T, url, extra string) {
	t.Helper()
	if resp, reply := postTurn(t, url, `"tea"`, extra); resp.StatusCode != http.StatusInternalServerError {
		t.Errorf("with %s, got %s: %s", extra, resp.Status, reply)
	}
}

// postTurn posts a turn that is both an item and a payment. The reply of each program has the name. That of a cart
// without types also has extra, which is any JSON.
func postTurn(t *testing.T, url, name, extra string) (*http.Response, string) {
	t.Helper()
	const turn = `{"kind": "request", "key": "anna", "id": "1", "method": "POST", "values": {"items": [%[2]s]},
		"body": {"name": %[1]s, "to": %[1]s, "amount": 5, "extra": %[2]s}}`
	return send(t, http.MethodPost, url, fmt.Sprintf(turn, name, extra))
}

// send fails the test unless the request gets a whole response.
func send(t *testing.T, method, url, body string) (*http.Response, string) {
	t.Helper()
	return sendWith(t, http.Header{}, method, url, body)
}

func sendWith(t *testing.T, header http.Header, method, url, body string) (*http.Response, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	must(t, err)
	req.Header = header

	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: deadline}
	resp, err := client.Do(req)
	must(t, err)
	defer resp.Body.Close()

	text, err := io.ReadAll(resp.Body)
	must(t, err)
	return resp, string(text)
}

// start runs a program in its folder until the test ends, and returns its URL once it listens.
func start(t *testing.T, program, ip string, variables ...string) string {
	t.Helper()
	hooks := t.TempDir()
	must(t, os.WriteFile(filepath.Join(hooks, "sitecustomize.py"), []byte(noLookups), 0o600))
	port := strconv.Itoa(harness.PortBase(t))

	cmd := exec.Command(program)
	cmd.Dir = filepath.Dir(program)
	cmd.Env = append(cmd.Environ(), "PACELINE_ADDRESS="+ip, "PORT="+port, "PYTHONPATH="+hooks, "PYTHONDONTWRITEBYTECODE=1")
	cmd.Env = append(cmd.Env, variables...)
	cmd.Stderr = t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	must(t, cmd.Start())

	exited := make(chan error, 1)
	go func() {
		exited <- cmd.Wait()
		close(exited)
	}()
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // also its workers
		<-exited
	})

	address := net.JoinHostPort(ip, port)
	timeout := time.After(deadline)
	for {
		if conn, err := net.Dial("tcp", address); err == nil {
			must(t, conn.Close())
			return "http://" + address
		}

		select {
		case err := <-exited:
			t.Fatalf("the program has exited without listening on %s: %v", address, err)
		case <-timeout:
			t.Fatalf("the program does not listen on %s", address)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// example returns a function that returns the path of an example's program, if its tools are installed.
func example(path string, tools ...string) func(*testing.T) string {
	return func(t *testing.T) string {
		for _, tool := range tools {
			tier.RequireProgram(t, tool)
		}

		program, err := filepath.Abs(filepath.Join(examples, path))
		must(t, err)
		return program
	}
}

func buildBank(t *testing.T) string {
	program := filepath.Join(t.TempDir(), "bank")
	must(t, harness.Build(program, "examples/bank/go"))
	return program
}

// writeStarter writes and builds a starter, and returns the path of its program.
func writeStarter(t *testing.T, l starter.Language) string { return writeStarterWith(t, l, "") }

// writeStarterWith is writeStarter with another handler, unless that is empty.
func writeStarterWith(t *testing.T, l starter.Language, handler string) string {
	tier.RequireProgram(t, l.Tool)
	dir := filepath.Join(t.TempDir(), "cart")
	_, err := starter.Starter{Language: l, Example: starter.Cart}.Write(dir)
	must(t, err)
	if handler != "" {
		must(t, os.WriteFile(filepath.Join(dir, l.Handler), []byte(handler), 0o600))
	}

	build := exec.Command("sh", "-c", l.Build)
	build.Dir = dir
	build.Stderr = t.Output()
	must(t, build.Run())
	return filepath.Join(dir, l.Command)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
