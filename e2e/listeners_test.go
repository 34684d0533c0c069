//go:build linux

package e2e_test

import (
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// writeLedgerChat returns a folder with testdata/ledgerchat and the Python starter's server.
func writeLedgerChat(f *fleet) string {
	dir := filepath.Join(f.dir, "ledgerchat")
	must(f.t, os.CopyFS(dir, os.DirFS("testdata/ledgerchat")))
	must(f.t, os.WriteFile(filepath.Join(dir, "main.py"), []byte(starterServer(f.t)), 0o755))
	return dir
}

// awaitNoInstance waits until no process of any group is left.
func (f *fleet) awaitNoInstance() {
	f.t.Helper()
	eventually(f.t, 4*settleDeadline, "the end of the last instance", func() error {
		for _, n := range f.nodes {
			for _, r := range n.records() {
				if r.Running() {
					return fmt.Errorf("%s runs on %s", r.ID, n.name)
				}
			}
		}
		return nil
	})
}

// TestListenersOutlastDeploys has a WebSocket and event streams on three nodes, over HTTPS and behind a password.
func TestListenersOutlastDeploys(t *testing.T) {
	t.Parallel()
	inCI(t)
	c := startSecureChat(t)

	for _, dial := range []listenerDialer{dialSocket, dialEvents} {
		c.refuses(dial, http.StatusUnauthorized, "Authorization", "")
		c.refuses(dial, http.StatusForbidden, "Origin", "https://other.test")
	}
	c.join(dialSocket, c.nodes[0], false)
	c.join(dialEvents, c.nodes[1], false)
	c.join(dialEvents, c.nodes[2], true)
	c.post("the first post", "2")

	c.cli("deploy", "chat", "--env", "VERSION=3")
	c.post("after a deploy", "3")

	c.cli("group", "update", "chat", "--min", "0", "--scale-on", "requests=100", "--shrink-window", "1s", "--shrink-cooldown", "1s")
	c.awaitNoInstance()
	c.post("this wakes the group", "3")

	c.cli("group", "update", "chat", "--min", "1")
	c.cli("group", "rollback", "chat", "--to", "1")
	for _, l := range c.members {
		if frame, err := l.readSoon(); !errors.Is(err, closedBy("version")) {
			t.Errorf("a version without listeners has sent %q (%v)", frame, err)
		}
	}

	c.cli("deploy", "chat", "--handles", "listeners")
	eventually(t, settleDeadline, "the closing turns", func() error {
		rooms, err := readRooms(c.fleet)
		if err != nil {
			return err
		}
		return checkRoomLog(rooms["room-1"])
	})
}

// secureChat runs testdata/ledgerchat as the group "chat". Its first version does not handle listeners.
type secureChat struct {
	*fleet
	t       *testing.T
	members []*listenerClient
}

const secureChatHost, secureChatUser, secureChatPort = "chat.test", "anna:correct-horse-battery", ":7443"

func startSecureChat(t *testing.T) *secureChat {
	tier.RequireProgram(t, python)
	f := newFleet(t, 3, "--allow-artifacts", "--profile", "wan")
	for _, n := range f.nodes {
		n.flags = []string{"--internal-addr", n.ip, "--https-addr", n.ip + secureChatPort}
	}
	f.startAll()
	f.whole()
	f.reachesNewestLevel()

	certificate := selfSigned(t, secureChatHost, time.Now().Add(-time.Hour), time.Now().Add(24*time.Hour))
	setSecret(t, f.nodes[0], "tls", certificate)
	setSecret(t, f.nodes[0], "users", strings.NewReader(secureChatUser))

	deployTurns(f, "chat", writeLedgerChat(f), "--command main.py --max 3 --host "+secureChatHost+" --https-secret tls --basic-auth users")
	f.cli("deploy", "chat", "--handles", "listeners", "--env", "VERSION=2")
	return &secureChat{fleet: f, t: t}
}

// open asks for a listener as a page of the service would, with one header replaced.
func (c *secureChat) open(dial listenerDialer, n *node, isHTTP2 bool, name, value string) (*listenerClient, error) {
	transport := &http.Transport{TLSClientConfig: &tls.Config{ServerName: secureChatHost, InsecureSkipVerify: true}, Protocols: new(http.Protocols)}
	transport.Protocols.SetHTTP1(!isHTTP2)
	transport.Protocols.SetHTTP2(isHTTP2)
	c.t.Cleanup(transport.CloseIdleConnections)

	header := http.Header{"Host": {secureChatHost}, "Authorization": {"Basic " + base64.StdEncoding.EncodeToString([]byte(secureChatUser))}}
	header.Set(name, value)
	return dial(c.t.Context(), &http.Client{Transport: transport}, "https://"+n.ip+secureChatPort+"/rooms/room-1?"+n.name, header)
}

func (c *secureChat) refuses(dial listenerDialer, status int, name, value string) {
	c.t.Helper()
	if _, err := c.open(dial, c.nodes[0], false, name, value); !errors.Is(err, refusedWith(status)) {
		c.t.Errorf("with %s: %q, got %v, want status %d", name, value, err, status)
	}
}

func (c *secureChat) join(dial listenerDialer, n *node, isHTTP2 bool) {
	c.t.Helper()
	l, err := c.open(dial, n, isHTTP2, "Origin", "https://"+secureChatHost)
	must(c.t, err)
	l.expect(c.t, `{"kind": "open", "user": "anna"}`)

	c.allExpect(`{"kind": "open", "name": "` + n.name + `"}`)
	c.members = append(c.members, l)
}

// post sends a frame through the WebSocket, which this version must publish to all.
func (c *secureChat) post(text, version string) {
	c.t.Helper()
	must(c.t, c.members[0].send(text))
	c.allExpect(fmt.Sprintf(`{"text": %q, "version": %q}`, text, version))
}

func (c *secureChat) allExpect(frame string) {
	c.t.Helper()
	for _, l := range c.members {
		l.expect(c.t, frame)
	}
}

// TestListenersOfTheChatStarters follows the output of `paceline new --example chat` in each language. Each replaces the one before it,
// while a listener stays connected.
func TestListenersOfTheChatStarters(t *testing.T) {
	t.Parallel()
	full(t)
	f := backupFleet(t)
	f.reachesNewestLevel()

	var anna *listenerClient
	var posts []string
	for _, lang := range []string{"php", "node", "python"} {
		tier.RequireProgram(t, starterTools[lang])
		followStarter(t, f, os.Getenv(binEnv), "chat", "--example", "chat", "--lang", lang)
		if status, page, err := askNode(t.Context(), f.nodes[0], "/rooms/lobby", ""); !strings.Contains(page, "new WebSocket") {
			t.Fatalf("the page in %s is %d %s (%v)", lang, status, page, err)
		}

		if anna == nil {
			anna = listenAt(t, dialSocket, f.nodes[0], "/rooms/lobby")
			anna.expect(t, `{"posts": []}`)
		}
		posts = visitChat(t, f, anna, posts)
	}
}

// visitChat lets a second user enter a starter's room, post and leave. It adds the new posts, as JSON, to the earlier ones.
func visitChat(t *testing.T, f *fleet, anna *listenerClient, posts []string) []string {
	ben := listenAt(t, dialSocket, f.nodes[1], "/rooms/lobby?name=b%C3%A9n")
	present, _ := ben.expect(t, `{"posts": [`+strings.Join(posts, ",")+`]}`)["present"].(map[string]any)

	var id string
	for listener, name := range present {
		if name == "bén" {
			id = listener
		}
	}
	if len(present) != 2 {
		t.Fatalf("these are present: %v", present)
	}
	anna.expect(t, `{"present": {"`+id+`": "bén"}}`)

	must(t, anna.send("0"))
	posts = append(posts, `{"name": "guest", "text": "0"}`)
	ben.expect(t, `{"posts": [`+posts[len(posts)-1]+`]}`)

	must(t, ben.send(strings.Repeat("😀", 300)))
	posts = append(posts, `{"name": "bén", "text": "`+strings.Repeat("😀", 280)+`"}`)
	for _, post := range posts[len(posts)-2:] {
		anna.expect(t, `{"posts": [`+post+`]}`)
	}

	ben.hangUp()
	anna.expect(t, `{"present": {"`+id+`": null}}`)
	return posts
}
