//go:build linux

package e2e_test

import (
	"crypto/rand"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/storesearch"
)

// TestErasedKeysLeaveEveryDisk erases a key after a reshard, while a node is away, and searches the nodes' data directories.
func TestErasedKeysLeaveEveryDisk(t *testing.T) {
	full(t)
	c := startCounters(t, 3)
	c.deploy("counter", "turns: true, command: "+c.turnsProgram()+", "+patientCheck, 1, durableRoute)
	c.settled("counter-data", len(c.nodes))

	secrets := []string{"secret-past", "secret-present", "secret-response"}
	c.post("anna/form", "application/x-www-form-urlencoded", "name=secret-past")
	c.post("anna/form", "application/x-www-form-urlencoded", "name=secret-present")
	c.post("anna/echo", "image/png", "\xffsecret-response")
	c.post("ben/form", "application/x-www-form-urlencoded", "name=kept-value")
	c.run("keyspace", "reshard", "counter-data", "--shards", "5", "--yes", "--wait=2m")

	wantOnDisks := func(want ...string) {
		t.Helper()
		for _, n := range c.nodes {
			if found := storesearch.Find(t, n.dir, append(secrets, "kept-value")...); !slices.Equal(found, want) {
				t.Fatalf("the files of %s have %q, want %q", n.name, found, want)
			}
		}
	}
	wantOnDisks(append(secrets, "kept-value")...)

	away := c.nodes[2]
	away.kill()
	c.awaitNodeState(away, fsm.NodeStateDown)
	c.expectCommand(6, "durable erase counter anna", "confirmed by 2 of 3 nodes; node "+away.name+": waiting, because it is down")

	c.start(away)
	eventually(t, 4*settleDeadline, away.name+" is ready", away.ready)
	c.expectCommand(0, "durable erase counter", "backups", "logs", "other keys")
	wantOnDisks("kept-value")

	c.killAll()
	c.startAll()
	c.settled("counter-data", len(c.nodes))
	c.expectCommand(0, "durable get counter ben", "kept-value")
	c.expectCommand(4, "durable get counter anna")

	c.expectCommand(0, "audit list -o json", "erase-durable-values")
	if out, _ := paceline(t.Context(), "audit", "list", "-o", "json", "-e", c.nodes[0].api()); strings.Contains(out, "anna") {
		t.Errorf("the audit trail names the key: %s", out)
	}
}

func TestARestoreLeavesErasedKeysOut(t *testing.T) {
	t.Parallel()
	inCI(t)
	c := startCounters(t, 1)
	c.deploy("counter", "turns: true, command: "+c.turnsProgram()+", "+patientCheck, 1, durableRoute)
	c.settled("counter-data", 1)
	d := newDrill(c.fleet)
	run := func(code int, line string, parts ...string) {
		t.Helper()
		d.run(c.fleet, nil, code, line, parts...)
	}
	wantOnlyBen := func() {
		t.Helper()
		run(4, "durable get counter user-anna")
		run(0, "durable get counter user-ben", "kept-value")
		if found := storesearch.Find(t, c.nodes[0].dir, "secret-value", "secret-response", "kept-value"); !slices.Equal(found, []string{"kept-value"}) {
			t.Fatalf("the files have %q", found)
		}
	}

	c.post("user-anna/form", "application/x-www-form-urlencoded", "name=secret-value")
	c.post("user-anna/echo", "image/png", "\xffsecret-response")
	c.post("user-ben/form", "application/x-www-form-urlencoded", "name=kept-value")
	run(0, "cluster recovery-key recovery.key")
	run(0, "backup save backup")

	run(4, "durable erase counter User-Anna user-anna", `key "User-Anna" has no data`, "deleted key user-anna", "it remembers 1, of at most")
	c.killAll()
	c.startAll()
	c.settled("counter-data", 1)

	const restoreData = restoreLine + "backup --only keyspace/counter-data --yes"
	run(0, restoreData+" --dry-run", "would leave out 1 key")
	run(0, restoreData, "left out 1 key")
	wantOnlyBen()
	run(0, restoreLine+"backup --again --replace state,keyspace/counter-data", "left out 1 key")
	wantOnlyBen()

	const restoreKeys = "durable restore counter backup --recovery-key-file recovery.key --yes "
	run(5, restoreKeys+"user-ben user-anna", `key "user-anna" was erased after the backup`)
	run(5, restoreKeys+"--prefix user-a", "all keys that begin with")
	run(0, restoreKeys+"--prefix user-", "are left out: 1", "wrote 1 key")
	wantOnlyBen()

	for _, line := range []string{restoreKeys + "user-anna", restoreData + " --again"} {
		run(0, line+" --include-erased")
		run(0, "durable get counter user-anna", "secret-value")
		run(0, "durable delete counter user-anna")
	}
}

// post sends a request whose response stays in a receipt.
func (c *counters) post(target, contentType, body string) {
	c.t.Helper()
	req, err := http.NewRequestWithContext(c.t.Context(), "POST", "http://"+c.nodes[0].traffic()+"/count/"+target, strings.NewReader(body))
	must(c.t, err)
	req.Close = true
	req.Header.Set("Content-Type", contentType)
	req.Header.Set("Idempotency-Key", rand.Text())

	resp, err := http.DefaultTransport.RoundTrip(req)
	must(c.t, err)
	if got, err := readAll(resp.Body, nil); err != nil || resp.StatusCode >= http.StatusBadRequest {
		c.t.Fatalf("%s: status %d: %s (%v)", target, resp.StatusCode, got, err)
	}
}
