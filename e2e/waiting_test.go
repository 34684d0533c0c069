//go:build linux

package e2e_test

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// A waiter on each node takes the lock of docs/key-value.md in turn: after a release, and after the expiry of the others'.
func TestLockWaitersTakeTurns(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := running(t, 3)
	f.keyspace(fsm.Keyspace{Name: "locks", Shards: 1})
	f.settled("locks", 3)
	c := f.any()
	held, err := c.PutKey(t.Context(), "locks", "report", []byte("first"), time.Hour, client.IfAbsent())
	must(t, err)

	outputs := make(chan string, len(f.nodes))
	for _, n := range f.nodes {
		go func() {
			out, _ := paceline(t.Context(), "--endpoint", n.api(), "kv", "put", "locks/report", n.name, "--create-only", "--ttl", "300ms", "--wait=2m")
			outputs <- out
		}()
	}
	if out, code := paceline(t.Context(), "--endpoint", f.nodes[0].api(), "kv", "get", "locks/report", "--wait=1s"); code != 3 {
		t.Errorf("the lock changed while it was held: exit status %d: %s", code, out)
	}
	must(t, c.DeleteKey(t.Context(), "locks", "report", client.IfRevision(held.Revision)))

	tokens := map[uint64]bool{}
	for range f.nodes {
		out := <-outputs
		token, err := strconv.ParseUint(strings.TrimSpace(strings.TrimPrefix(out, "wrote locks/report at revision ")), 10, 64)
		if err != nil || token <= held.Revision || tokens[token] {
			t.Errorf("after revision %d, a waiter printed %q", held.Revision, out)
		}
		tokens[token] = true
	}
}

// Readers that wait on a node that is cut off get the changes of the majority.
func TestWaitsLeaveANodeThatIsCutOff(t *testing.T) {
	full(t)
	f, w := cutFleet(t, 3)
	f.keyspace(fsm.Keyspace{Name: "locks", Shards: 1})
	f.settled("locks", 3)
	ctx, cancel := context.WithTimeout(t.Context(), 2*settleDeadline)
	defer cancel()

	lost, majority := f.nodes[0], f.nodes[1:]
	var start client.Meta
	_, err := lost.cli().ListKeyspaces(ctx, client.Capture(&start), client.WithConsistency(client.Strong))
	must(t, err)
	w.cut(lost, majority[0])
	w.cut(lost, majority[1])

	waits := map[string]func(*client.Client) error{
		"events": func(c *client.Client) error {
			var types []string
			for e, err := range c.Events(ctx, fmt.Sprint(start.Index, ".1"), client.WithFilter("type", "template")) {
				types = append(types, e.Type)
				if err != nil || strings.Join(types, " ") == "stream.stale template.created" {
					return err
				}
			}
			return fmt.Errorf("got %q", types)
		},
		"a blocking read": func(c *client.Client) error {
			_, err := client.WaitFor(ctx, 0, c.ListTemplates, func(l *client.List[fsm.Template]) bool { return len(l.Items) > 0 })
			return err
		},
		"a key": func(c *client.Client) error {
			_, _, err := c.WaitKey(ctx, "locks", "report", 0)
			return err
		},
	}
	results := map[string]chan error{}
	for name, wait := range waits {
		c, result := f.client(f.nodes...), make(chan error, 1)
		results[name] = result
		go func() { result <- wait(c) }()
	}

	writer := f.client(f.leaderAmong(majority...))
	mustPut(t, writer, "news", "after")
	eventually(t, settleDeadline, "a write of the majority", func() error {
		_, err := writer.PutKey(ctx, "locks", "report", nil, 0)
		return err
	})
	for name, result := range results {
		if err := <-result; err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
