package store_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
	"github.com/pacelinehq/paceline/sharding"
)

// setCommand carries out each command as a write of its text to the key "k".
type setCommand struct{}

func (setCommand) Apply(tx *store.Tx, text string) []byte {
	tx.Put("k", text, 0)
	return nil
}

// A node that has no replica of a key writes it at a replica whose clock is ahead, and then at
// another one that has not heard of that write. The last write must win.
func TestLaterWriteThroughOneNodeWins(t *testing.T) {
	type write func(t *testing.T, s *store.Store, value string) error
	put := func(t *testing.T, s *store.Store, value string) error {
		_, err := s.Put(t.Context(), "carts", "k", []byte(value), 0, nil)
		return err
	}
	remove := func(t *testing.T, s *store.Store, _ string) error {
		_, err := s.Delete(t.Context(), "carts", "k", nil)
		return err
	}
	command := func(t *testing.T, s *store.Store, value string) error {
		return s.Do(t.Context(), "carts", store.Command{Key: "k", Text: value})[0].Err
	}

	for name, c := range map[string]struct {
		earlier, later write
		want           string
	}{
		"put, put":         {put, put, "later"},
		"put, delete":      {put, remove, ""},
		"delete, put":      {remove, put, "later"},
		"command, command": {command, command, "later"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := storetest.New(t, setCommand{}, "n1", "n2", "n3")
				defer w.Close()
				w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "carts", Shards: shards, Replicas: 2, Replication: fsm.Multi}})
				entry, first, second := splitByReplica(w)
				w.Until("both replicas accept writes", func() bool { return put(t, first.Store, "") == nil && put(t, second.Store, "") == nil })
				synctest.Wait()

				second.Cut.Store(w.State())
				first.Skew.Store(int64(time.Minute))
				if err := c.earlier(t, entry.Store, "earlier"); err != nil {
					t.Fatal(err)
				}

				first.Cut.Store(w.State())
				second.Cut.Store(nil)
				if err := c.later(t, entry.Store, "later"); err != nil {
					t.Fatal(err)
				}

				first.Cut.Store(nil)
				w.Until("every node has the later write", func() bool { return same(w, map[string]string{"k": c.want}) })
			})
		})
	}
}

// splitByReplica returns the node without a replica of the key "k", and the two that have one.
func splitByReplica(w *storetest.World) (entry, first, second *storetest.Node) {
	keyspace, _ := w.State().Keyspaces.Get("carts")
	shard, _ := sharding.ShardOf(keyspace, "k")
	var row fsm.Replicas
	w.Until("two replicas are in sync", func() bool {
		row, _ = w.State().ReplicasAt("carts", shard)
		return len(row.InSync) == 2
	})

	for name, n := range w.Nodes() {
		if !slices.Contains(row.Target, name) {
			entry = n
		}
	}
	return entry, w.Nodes()[row.Target[0]], w.Nodes()[row.Target[1]]
}
