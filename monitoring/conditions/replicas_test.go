package conditions_test

import (
	"testing"

	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/monitoring/conditions"
)

func TestDifferenceNamesTheLeaders(t *testing.T) {
	check := conditions.Replicas(func() []store.Fault {
		return []store.Fault{{Kind: store.FaultDiffers, Keyspace: "orders", Shards: []int{1, 4}, Leaders: []string{"n1", "n3"}}}
	})

	const want = "keyspace orders, shards 1, 4, led by n1 and n3"
	if got := check(t.Context()); len(got) != 1 || got[0].Message != want {
		t.Errorf("the conditions are %+v, want one with %q", got, want)
	}
}

func TestDifferenceNamesThePeers(t *testing.T) {
	check := conditions.Replicas(func() []store.Fault {
		return []store.Fault{{Kind: store.FaultDiffers, Keyspace: "carts", Shards: []int{2}, Peers: []string{"n2"}}}
	})

	const want = "keyspace carts, shard 2, compared with n2"
	if got := check(t.Context()); len(got) != 1 || got[0].Message != want {
		t.Errorf("the conditions are %+v, want one with %q", got, want)
	}
}
