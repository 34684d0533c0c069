package store_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/store/storetest"
)

// oneShard is a keyspace of one shard with one replica.
var oneShard = fsm.Keyspace{Name: "orders", Shards: 1, Replicas: 1, MinInSync: 1}

// addReplica starts n2 behind a network of 10 MB/s, and has it copy a keyspace.
func (w limited) addReplica(k fsm.Keyspace, disk *storetest.Disk) {
	w.Start("n2", disk)
	slowNetwork(w.World, func(bytes int) time.Duration { return time.Duration(bytes) * 100 * time.Nanosecond })

	k.Replicas = 2
	w.Must(fsm.PutKeyspace{Keyspace: k})
}

func TestKeyspaceDeletedDuringACopyLeavesNoBytes(t *testing.T) {
	withLimits(t, oneShard, []int64{0}, func(t *testing.T, w limited) {
		w.write("orders", "k", 200, 0)
		w.addReplica(oneShard, &storetest.Disk{})
		w.Until("the copy has begun", func() bool { return w.held("n2").Bytes > 0 })

		w.Must(fsm.DeleteKeyspace{Keyspace: "orders"})
		pass(5 * time.Second)
		w.wantEmpty("after the keyspace was deleted")
	})
}

// The writes are faster than a copy that rests between its calls, and slower than the network.
func TestCopyOfABusyShardEnds(t *testing.T) {
	k := oneShard
	k.InMemory = true

	withLimits(t, k, []int64{0}, func(t *testing.T, w limited) {
		const keys = 400
		w.write("orders", "k", keys, 0)

		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go func() {
			for n := 0; ctx.Err() == nil; n++ {
				_, _ = w.store("n1").Put(ctx, "orders", fmt.Sprint("k", n%keys), []byte(value16K), 0, nil)
				select {
				case <-time.After(3 * time.Millisecond):
				case <-ctx.Done():
				}
			}
		}()

		w.addReplica(k, &storetest.Disk{})
		w.Until("n2 is in sync", func() bool { return len(replicasOfKey(w.World, "k").InSync) == 2 })
	})
}
