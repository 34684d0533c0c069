//go:build !race

package turns_test

import (
	"context"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// fixedReply is a program that allocates nothing.
type fixedReply []byte

func (r fixedReply) SendTurn(_ context.Context, run *durablekeys.Run) error {
	_, err := run.Accept(r)
	return err
}

// TestAllocationsOfATurn counts those of the client, the runner and all three stores, without the proxies. The limits are
// about a tenth above what it measures. The race detector would add its own.
func TestAllocationsOfATurn(t *testing.T) {
	if new(storetest.Disk).KeepsEveryValue() {
		t.Skip("each read of a value from the log allocates")
	}

	withWorld(t, func(t *testing.T, w *world) {
		leader := w.Nodes()[w.leader("a")]
		keys, program := leader.Store.Turns(), fixedReply(`{"values":{"count":1},"body":1}`)
		keys.HandleTurns(turns.NewRunner(turns.Config{Cluster: leader, Store: keys, Caller: keys, Sender: program, Queue: scheduler.NewQueue(leader, w.leader("a"))}).Serve)
		head := []byte("POST /a HTTP/1.1\r\nHost: lots.test\r\nContent-Length: 0\r\nX-Forwarded-For: 127.0.0.1\r\nX-Forwarded-Proto: http\r\n\r\n")

		for _, c := range []struct {
			where, node string
			limit       float64
		}{
			{"at the leader", w.leader("a"), 238},
			{"forwarded", w.follower("a"), 238},
		} {
			got := testing.AllocsPerRun(1000, func() {
				if _, err := w.nodes[c.node].client.TakeTurn(t.Context(), group, "a", head, nil, nil); err != nil {
					t.Fatal(err)
				}
			})

			t.Logf("%s: %.0f allocations", c.where, got)
			if got > c.limit {
				t.Errorf("at most %.0f allocations are allowed", c.limit)
			}
		}
	})
}
