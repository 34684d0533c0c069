package store_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/sharding"
)

func TestDurableShardIsReadKeyByKey(t *testing.T) {
	withLots(t, threeDisks(), func(t *testing.T, w lots) {
		k := w.keyspace(lotsData)
		for _, name := range []string{"b", "a"} { // so that the revisions of the keys alternate
			for n := range 24 {
				w.must(w.update("n1", fmt.Sprint("k", n), set(0, name, json128K)))
				w.must(w.update("n1", fmt.Sprint("other", n), set(0, name, "1")))
			}
		}

		var want []string
		for n := range 24 {
			key := fmt.Sprint("k", n)
			if shard, _ := sharding.ShardOf(k, entries.HeadName(key)); shard == 0 {
				want = append(want, key, key, key) // its head, and two values
			}
		}
		slices.Sort(want)

		var got []string
		pages := 0
		err := w.Nodes()["n2"].Store.ReadDurableShard(t.Context(), k, 0, "k", func(page []*store.Entry) error {
			pages++
			for _, e := range page {
				key, role := entries.RoleOf(e.Key)
				got = append(got, key)
				if role == entries.ValueRole && e.Value != json128K {
					t.Errorf("%s has %d bytes", e.Key, len(e.Value))
				}
			}
			return nil
		})
		if err != nil || !slices.Equal(got, want) || pages < 2 {
			t.Errorf("got %q in %d pages (%v), want %q", got, pages, err, want)
		}
	})
}
