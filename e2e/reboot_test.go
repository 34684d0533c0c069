//go:build linux

package e2e_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// TestRollingRebootKeepsTwoCopies waits only for /readyz. Each node is away for so long that its shards are taken from it.
func TestRollingRebootKeepsTwoCopies(t *testing.T) {
	t.Parallel()
	full(t)
	const (
		away       = 20 * time.Second
		probeEvery = 20 * time.Millisecond
		keys       = 200
	)

	f := running(t, 3)
	keyspaces := []fsm.Keyspace{{Name: "disk", Shards: 1024, Replicas: 3}, {Name: "memory", Shards: 1024, Replicas: 3, InMemory: true}}
	api := f.any()
	for _, k := range keyspaces {
		f.keyspace(k)
		for n := range keys {
			_, err := api.PutKey(t.Context(), k.Name, fmt.Sprint(n), []byte("kept"), 0)
			must(t, err)
		}
	}
	for _, k := range keyspaces {
		f.settled(k.Name, len(f.nodes))
	}

	for at, n := range f.nodes {
		n.term()
		async.Sleep(t.Context(), away)
		f.wantTwoCopiesWithout(n, f.others(n)[0])

		n.start()
		must(t, harness.Poll(t.Context(), 4*settleDeadline, probeEvery, n.ready))
		f.wantTwoCopiesWithout(f.nodes[(at+1)%len(f.nodes)], n)
	}

	for _, k := range keyspaces {
		for n := range keys {
			_, _, err := api.GetKey(t.Context(), k.Name, fmt.Sprint(n))
			must(t, err)
		}
	}
}

// wantTwoCopiesWithout checks, in the state of the asked node, that every shard is in sync on two other nodes than the absent one.
func (f *fleet) wantTwoCopiesWithout(absent, asked *node) {
	f.t.Helper()
	s, err := asked.state()
	must(f.t, err)

	for name, k := range s.Keyspaces.All() {
		safe := 0
		for _, shard := range s.ReplicasOf(name) {
			copies := 0
			for _, store := range shard.InSync {
				if holder := s.NodeWith(store); holder != "" && holder != absent.name {
					copies++
				}
			}
			if copies >= 2 {
				safe++
			}
		}
		if safe < k.Shards {
			f.t.Fatalf("without %s, only %d of the %d shards of %s have two copies", absent.name, safe, k.Shards, name)
		}
	}
}
