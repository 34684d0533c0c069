package store_test

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// A write whose time or stream has ended may have been overtaken by a later one on a detour.
func TestAbandonedWriteIsNotCarriedOut(t *testing.T) {
	for name, k := range map[string]fsm.Keyspace{
		"primary": {Name: "carts", Shards: shards, Replicas: 2},
		"multi":   {Name: "carts", Shards: shards, Replicas: 2, Replication: fsm.Multi},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := storetest.New(t, nil, "n1", "n2", "n3")
				defer w.Close()
				w.Must(fsm.PutKeyspace{Keyspace: k})
				entry, _, _ := splitByReplica(w)
				w.Until("the key has a value", func() bool {
					_, err := entry.Store.Put(t.Context(), "carts", "k", []byte("kept"), 0, nil)
					return err == nil
				})

				abandoned := bytes.Repeat([]byte("x"), 10_000)
				for _, timesOut := range []bool{false, true} {
					ctx, endStream := context.WithTimeout(t.Context(), time.Second)
					entry.Transfer.Store(new(func(size int) {
						if size < len(abandoned) {
							return
						}
						if timesOut {
							<-ctx.Done()
						}
						endStream()
					}))
					if _, err := entry.Store.Put(ctx, "carts", "k", abandoned, 0, nil); err == nil {
						t.Error("the write was acknowledged")
					}
					endStream()
				}

				synctest.Wait()
				if v, err := entry.Store.Get(t.Context(), "carts", "k"); err != nil || string(v.Value) != "kept" {
					t.Errorf("the key has %.10q, %v", v.Value, err)
				}
			})
		})
	}
}
