package store_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/storesearch"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/sharding"
)

// Each seed writes and deletes keys through restarts and rewrites of the logs, and zeroes random sectors on every node. Every other
// one also destroys one write on all nodes.
func TestSalvageLosesNothingInSilence(t *testing.T) {
	tier.Require(t, tier.CI)
	wholeShards := 0
	seeds := tier.Seeds(6, 6, 200)
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withFiles(t, 3, func(t *testing.T, w onFiles) {
				rng := rand.New(rand.NewPCG(uint64(seed), 0))
				want := w.writeAtRandom(rng)
				w.CutPower()
				for _, node := range []string{"n1", "n2", "n3"} {
					if seed%2 == 0 {
						w.zero(node, "doomed")
					}
					w.zeroAtRandom(node, rng)
				}

				w.boot("n1", "n2", "n3")
				reported := w.acceptEveryLoss("orders")
				wholeShards += w.keyspace("orders").Shards - len(reported)
				for key, value := range want {
					shard, _ := sharding.ShardOf(w.keyspace("orders"), key)
					got, err := w.Nodes()["n1"].Store.Get(w.context(), "orders", key)
					if err != nil || (string(got.Value) != value && !reported[shard]) {
						t.Errorf("key %s is %.20q, want %.20q: %v", key, got.Value, value, err)
					}
				}
			})
		})
	}

	if wholeShards < seeds {
		t.Errorf("only %d shards of %d seeds were whole", wholeShards, seeds)
	}
}

// writeAtRandom fills the keyspace "orders", and returns the last value of each key; "" for a deleted one.
func (w onFiles) writeAtRandom(rng *rand.Rand) map[string]string {
	w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: 4}})
	w.Until("the shards are there", func() bool { return settled(w.World, "orders", "n1") })

	want := map[string]string{}
	for n := range 120 {
		key := fmt.Sprint("key", rng.IntN(40))
		switch draw := rng.IntN(100); {
		case n == 60:
			want["doomed"] = valueMark("doomed")
			w.Until("a write", func() bool {
				return putWithin(w.t, time.Second, w.Nodes()["n1"], "orders", "doomed", want["doomed"]) == nil
			})
		case draw < 2 && n < 80:
			w.erase(fmt.Sprint("erasure", n))
		case draw < 4 && n < 80:
			node := fmt.Sprint("n", 2+rng.IntN(2))
			w.Start(node, w.Kill(node))
			w.Until(node+" is back", func() bool { return settled(w.World, "orders", node) })
		case draw < 25:
			want[key] = ""
			w.Until("a deletion", func() bool {
				_, err := w.Nodes()["n1"].Store.Delete(w.context(), "orders", key, nil)
				return err == nil
			})
		default:
			want[key] = fmt.Sprint(n, strings.Repeat("x", rng.IntN(1000)))
			w.Until("a write", func() bool { return putWithin(w.t, time.Second, w.Nodes()["n1"], "orders", key, want[key]) == nil })
		}
	}
	return want
}

// zeroAtRandom spares the end of the log, where zeros are a torn write.
func (w onFiles) zeroAtRandom(node string, rng *rand.Rand) {
	segments, _ := filepath.Glob(filepath.Join(w.dir(node), "*.seg"))
	newest := slices.Max(segments)
	file, err := os.ReadFile(newest)
	if err != nil {
		w.t.Fatal(err)
	}

	written := len(bytes.TrimRight(file, "\x00"))
	for range 1 + rng.IntN(4) {
		storesearch.ZeroSector(file, rng.IntN(written*8/10))
	}
	if err := os.WriteFile(newest, file, 0o600); err != nil {
		w.t.Fatal(err)
	}
}

// acceptEveryLoss does so until all stores are open, and returns the shards of a keyspace that were reported.
func (w onFiles) acceptEveryLoss(keyspace string) (reported map[int]bool) {
	reported = map[int]bool{}
	w.Until("all stores are open", func() bool {
		report, _ := w.Nodes()["n1"].Store.Salvage(w.t.Context(), true) // it is refused while there is no loss
		for _, k := range report.Losses {
			for _, shard := range slices.Concat(k.Lost, k.InDoubt) {
				if k.Keyspace == keyspace {
					reported[shard] = true
				}
			}
		}
		return w.Nodes()["n1"].Store.IsOpen() && w.Nodes()["n2"].Store.IsOpen() && w.Nodes()["n3"].Store.IsOpen()
	})

	w.Until("the shards have settled", func() bool { return settled(w.World, keyspace, "n1") })
	return reported
}
