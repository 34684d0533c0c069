package store_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
	"github.com/pacelinehq/paceline/sharding/multi"
)

// refuseExchanges makes a node refuse every question about a multi-writer shard, and counts the calls.
func refuseExchanges(n *storetest.Node) *atomic.Int64 {
	var calls atomic.Int64
	n.Handle("shard-multi", func(_ context.Context, request []byte) (response []byte, err error) {
		calls.Add(1)

		questions, err := multi.ReadMessages(request)
		for _, question := range questions {
			response = multi.AppendMessage(response, question.Refuse())
		}
		return response, err
	})
	return &calls
}

// addLatency lets virtual time pass during calls, so that a busy loop fails a test instead of hanging it.
func addLatency(w *storetest.World) {
	wait := func(int) { <-time.After(time.Millisecond) }
	for _, n := range w.Nodes() {
		n.Transfer.Store(&wait)
	}
}

func TestMultiPausesAfterARefusal(t *testing.T) {
	inWorld(t, 2, fsm.Keyspace{Name: "carts", Shards: shards, Replicas: 2, Replication: fsm.Multi}, func(t *testing.T, w *storetest.World) {
		addLatency(w)
		<-time.After(10 * time.Second)

		writer := w.Nodes()["n1"]
		calls := refuseExchanges(writer)
		if _, err := writer.Store.Put(t.Context(), "carts", "k", []byte("v"), 0, nil); err != nil {
			t.Fatal(err)
		}
		<-time.After(10 * time.Second)

		if got := calls.Load(); got < 10 || got > 200 {
			t.Errorf("n2 asked %d times in 10 s for the write that it lacks, want a few times each second", got)
		}
	})
}

func TestMultiIsQuietAfterShardsHaveMoved(t *testing.T) {
	inWorld(t, 3, fsm.Keyspace{Name: "carts", Shards: shards, Replicas: 2, Replication: fsm.Multi}, func(t *testing.T, w *storetest.World) {
		addLatency(w)
		drained, _ := w.State().StoreOn("n3")
		hasShards := func() bool {
			return slices.ContainsFunc(w.State().ReplicasOf("carts"), func(r fsm.Replicas) bool { return slices.Contains(r.InSync, drained.Number) })
		}
		isSettled := func() bool { return settled(w, "carts", "n3") }
		w.Until("n3 has its shards", isSettled)

		written := map[string]string{}
		for i := range 60 {
			key := fmt.Sprint("k", i)
			written[key] = "v"
			if _, err := w.Nodes()["n3"].Store.Put(t.Context(), "carts", key, []byte("v"), 0, nil); err != nil {
				t.Fatal(err)
			}
		}

		w.Must(fsm.DrainNode{Node: "n3", Drain: true})
		w.Until("n3 has no shards", func() bool { return !hasShards() })
		<-time.After(5 * time.Second)

		calls := refuseExchanges(w.Nodes()["n1"])
		<-time.After(10 * time.Second)
		if got := calls.Load(); got != 0 {
			t.Errorf("n1 was asked %d times in 10 s without a write, want 0", got)
		}

		w.Must(fsm.DrainNode{Node: "n3", Drain: false})
		w.Start("n1", w.Kill("n1")) // ends the refusals
		addLatency(w)
		w.Until("n3 has its shards again", isSettled)
		w.Until("all nodes have the values", func() bool { return same(w, written) })
	})
}
