//go:build linux

package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
)

// found starts the first node of a secured cluster, as the installation guide does.
func (n *node) found(flags ...string) {
	n.argv = []string{"agent", "--name", n.name, "--data-dir", n.dir, "--advertise", "auto", "--allow-artifacts"}
	n.argv = append(n.argv, flags...)
	n.start()
}

// joinByInvitation starts a node with the command that `node invite` prints on a member. The
// machines share a host name and a file system, so it gets its own name and data directory.
func (n *node) joinByInvitation(member *node) {
	t := n.f.t
	t.Helper()
	printed := regexp.MustCompile(`paceline (agent .*)`).FindStringSubmatch(member.awaitOutput("--join", "node", "invite"))
	if printed == nil || !strings.Contains(printed[1], "--data-dir "+member.dir) {
		t.Fatalf("the printed command is %q", printed)
	}

	n.argv = append(strings.Fields(strings.Replace(printed[1], member.dir, n.dir, 1)), "--name", n.name)
	n.start()
	n.awaitOutput(`"artifactPlatform"`, "node", "get", n.name, "-o", "json")
}

// awaitOutput repeats a command on the node's machine until it succeeds and prints a text.
func (n *node) awaitOutput(text string, args ...string) (out string) {
	n.f.t.Helper()
	eventually(n.f.t, settleDeadline, fmt.Sprintf("%q from %v on %s", text, args, n.name), func() (err error) {
		out, err = n.here(args...)
		if err != nil || !strings.Contains(out, text) {
			return errors.New(out)
		}
		return nil
	})
	return out
}

// TestFirstNodeOnAnEmptyDisk founds a second cluster by accident, and follows the remedy.
func TestFirstNodeOnAnEmptyDisk(t *testing.T) {
	t.Parallel()
	full(t)
	f := newFleet(t, 3)
	wire(t, f)
	first, second := f.nodes[0], f.nodes[1]
	first.found()
	for _, n := range f.nodes[1:] {
		n.joinByInvitation(first)
	}
	second.awaitOutput("3 of 3 voters", "cluster", "status")

	first.kill()
	must(t, os.RemoveAll(first.dir))
	first.start()
	for _, n := range f.nodes {
		t.Logf("%s:\n%s", n.name, n.awaitOutput("founded a second cluster", "status"))
		if log := n.tail(1000); !strings.Contains(log, "founded a second cluster") {
			t.Errorf("the log of %s has no warning:\n%s", n.name, log)
		}
	}

	if out, err := first.here("deploy", "web", "--command", "@sample"); err == nil || !strings.Contains(out, "has founded an empty cluster") {
		t.Errorf("the second cluster accepts a deploy: %s", out)
	}

	first.term()
	must(t, os.RemoveAll(first.dir))
	first.joinByInvitation(second)
	for _, n := range f.nodes {
		n.awaitOutput("all is well", "status")
	}

	// With a join address, the same accident ends in an error.
	first.term()
	first.argv = []string{"agent", "--name", first.name, "--data-dir", first.dir, "--advertise", "auto", "--join", second.peer()}
	first.start()
	first.awaitOutput("3 of 3 voters", "cluster", "status")
	first.kill()
	must(t, os.RemoveAll(first.dir))
	first.refuses("paceline node invite")
}

// TestDeadNodeStaysInStatus has the leader remove a dead node twice: once it comes back, once a user removes it.
func TestDeadNodeStaysInStatus(t *testing.T) {
	t.Parallel()
	full(t)
	f := newFleet(t, 4)
	wire(t, f)
	first, last := f.nodes[0], f.nodes[3]
	first.found("--dead-node-grace", "2s")
	for _, n := range f.nodes[1:] {
		n.joinByInvitation(first)
	}

	last.kill()
	first.awaitOutput("node n4 was removed because it was down", "status", "--check")
	last.start()
	first.awaitOutput("all is well", "status")

	last.kill()
	first.awaitOutput("node n4 was removed because it was down", "status", "--check")
	if out, err := first.here("node", "remove", "n4", "--wait"); err != nil {
		t.Fatal(out)
	}
	first.awaitOutput("all is well", "status")
}

// TestLeaveAndLogin grows a secured cluster to four nodes and shrinks it to one, while a laptop
// that logged in to the first node follows it.
func TestLeaveAndLogin(t *testing.T) {
	t.Parallel()
	full(t)
	f := newFleet(t, 4)
	wire(t, f)
	n1, n2, n3, n4 := f.nodes[0], f.nodes[1], f.nodes[2], f.nodes[3]
	n1.found()

	file := filepath.Join(t.TempDir(), "login.json")
	laptop := func(stdin string, args ...string) (string, error) {
		cmd := exec.Command(os.Getenv(binEnv), args...)
		cmd.Env, cmd.Stdin = append(os.Environ(), "PACELINE_LOGIN_FILE="+file), strings.NewReader(stdin)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	knows := func(nodes ...*node) {
		t.Helper()
		var want []string
		for _, n := range nodes {
			want = append(want, "https://"+n.api())
		}
		eventually(t, settleDeadline, "the laptop's endpoints", func() error {
			out, err := laptop("", "node", "list")
			in, _ := client.ReadCredentials(file)
			if err != nil || !slices.Equal(in.Endpoints, want) {
				return fmt.Errorf("they are %v: %s", in.Endpoints, out)
			}
			return nil
		})
	}
	leaves := func(n, through *node) {
		t.Helper()
		if out, err := through.here("node", "leave", n.name); err != nil {
			t.Fatalf("%s leaves through %s: %s", n.name, through.name, out)
		}
		if code := n.gone(); code != 0 {
			t.Errorf("%s ended with status %d:\n%s", n.name, code, n.tail(20))
		}
	}

	var token client.NewToken
	must(t, json.Unmarshal([]byte(n1.awaitOutput("pl_anna", "token", "create", "anna", "--role", "admin", "-o", "json")), &token))
	if out, err := laptop(token.Token, "login", n1.api()); err != nil {
		t.Fatal(out)
	}
	for _, n := range f.nodes[1:] {
		n.joinByInvitation(n1)
	}
	n2.awaitOutput("3 of 3 voters", "cluster", "status")
	knows(n1, n2, n3, n4)

	leaves(n1, n1)
	knows(n2, n3, n4)
	n2.awaitOutput("3 of 3 voters", "cluster", "status")

	n2.awaitOutput("orders", "keyspace", "create", "orders", "--replicas", "3", "--shards", "16")
	n2.awaitOutput("", "kv", "put", "orders/a", "kept")
	if out, err := n2.here("node", "leave", "n4"); err == nil || !strings.Contains(out, "paceline node drain n4") {
		t.Fatalf("a node with shards leaves: %v %s", err, out)
	}
	n2.awaitOutput("", "node", "drain", "n4")
	n2.awaitOutput("has left", "node", "leave", "n4")
	if code := n4.gone(); code != 0 {
		t.Errorf("n4 ended with status %d:\n%s", code, n4.tail(20))
	}

	// The laptop still lists n4, which is gone.
	n2.awaitOutput("", "cluster", "reset-access", "--yes")
	eventually(t, settleDeadline, "the advice to log in again", func() error {
		if out, err := laptop("", "status"); err == nil || !strings.Contains(out, "log in again") {
			return errors.New(out)
		}
		return nil
	})

	n2.awaitOutput("", "node", "drain", "n3")
	out, _ := n2.here("node", "leave", "n3")
	remedy := regexp.MustCompile("`paceline (keyspace update .*?)`").FindStringSubmatch(out)
	if remedy == nil {
		t.Fatalf("from two nodes to one: %s", out)
	}
	n2.awaitOutput("", strings.Fields(remedy[1])...)
	n2.awaitOutput("has left", "node", "leave", "n3")
	n2.awaitOutput("kept", "kv", "get", "orders/a")
}
