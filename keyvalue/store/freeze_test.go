package store_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
	"github.com/pacelinehq/paceline/sharding"
)

// TestFreeze reads a shard as it was, whatever is written later, and none from a node that does not lead it, or that counts
// the shards differently.
func TestFreeze(t *testing.T) {
	inWorld(t, 2, orders, func(t *testing.T, w *storetest.World) {
		w.Until("the shards are there", func() bool { return settled(w, "orders", "n1") })
		put := func(key, value string, ttl time.Duration) {
			if _, err := w.Nodes()["n1"].Store.Put(t.Context(), "orders", key, []byte(value), ttl, nil); err != nil {
				t.Fatal(err)
			}
		}
		put("{k}a", "old", 0)
		put("{k}b", "short", time.Minute)
		k, _ := w.State().Keyspaces.Get("orders")
		at, err := sharding.ShardOf(k, "{k}")
		if err != nil {
			t.Fatal(err)
		}
		freeze := func(divided int) (found []*store.Frozen) {
			for name, n := range w.Nodes() {
				list, _, err := n.Store.Freeze(t.Context(), k.ID, 0, divided, at)
				if err != nil || len(list) != 1 {
					t.Fatalf("%s: %v, %v", name, list, err)
				}
				if list[0] != nil {
					found = append(found, list[0])
				}
			}
			return found
		}
		frozen := freeze(shards)
		if len(frozen) != 1 || len(freeze(2*shards)) != 0 {
			t.Fatalf("%d nodes have the shard, and %d if there were twice as many; want 1 and 0", len(frozen), len(freeze(2*shards)))
		}
		put("{k}a", "new", 0)
		put("{k}c", "new", 0)
		text := func(f *store.Frozen) (text string) {
			f.Scan("", func(e *store.Entry) bool { text += e.Key + "=" + e.Value + " "; return true })
			return text
		}
		if got := text(frozen[0]); got != "{k}a=old {k}b=short " {
			t.Errorf("it has %q", got)
		}
		time.Sleep(2 * time.Minute) //archtest:ok virtual time, in which {k}b expires
		if got := text(freeze(shards)[0]); got != "{k}a=new {k}c=new " {
			t.Errorf("later it has %q", got)
		}
	})
}
