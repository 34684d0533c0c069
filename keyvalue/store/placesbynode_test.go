package store_test

import (
	"reflect"
	"testing"

	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/sharding/replica"
)

func TestRequestsForOneShardGoToOneNode(t *testing.T) {
	gained, other := replica.ID{Shard: 1}, replica.ID{Shard: 2}
	got := store.PlacesByNode([]store.Addressed{
		{Shard: gained, Node: ""}, // the shard has no leader yet
		{Shard: other, Node: "n2"},
		{Shard: gained, Node: "n1"},
	})

	if want := (map[string][]int{"": {0, 2}, "n2": {1}}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
