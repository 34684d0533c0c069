package store

import (
	"reflect"
	"testing"
)

func TestSalvageAcceptanceCoversNoGreaterLoss(t *testing.T) {
	sources := map[uint64]int{1: 1, 2: 1}
	counted := shardLoss{Missing: 2, IsCounted: true, holes: sources}
	inDoubt := shardLoss{holes: sources}

	for name, c := range map[string]struct {
		accepted, now shardLoss
		isCovered     bool
	}{
		"the same count, with fewer sources": {counted, shardLoss{Missing: 2, IsCounted: true}, true},
		"a higher count":                     {counted, shardLoss{Missing: 3, IsCounted: true, holes: sources}, false},
		"a count that is no bound any more":  {counted, shardLoss{Missing: 2, holes: sources}, false},
		"the same doubt":                     {inDoubt, inDoubt, true},
		"a source has gone":                  {inDoubt, shardLoss{holes: map[uint64]int{1: 1}}, false},
		"a source has another hole":          {inDoubt, shardLoss{holes: map[uint64]int{1: 1, 2: 2}}, false},
		"a source has retired":               {inDoubt, shardLoss{holes: map[uint64]int{1: 0}, hasOpenSource: true}, true},
	} {
		accepted, now := loss{Shards: []shardLoss{c.accepted}}, loss{Shards: []shardLoss{c.now}}
		if got := accepted.covers(&now); got != c.isCovered {
			t.Errorf("%s: covered is %t", name, got)
		}
	}
}

func TestSalvageDoubtsALossThatIsNotCounted(t *testing.T) {
	l := loss{Shards: []shardLoss{
		{Keyspace: "orders", Shard: 1, Missing: 1, IsCounted: true},
		{Keyspace: "orders", Shard: 2, Missing: 2},
		{Keyspace: "orders", Shard: 3},
	}}

	want := []KeyspaceLoss{{Keyspace: "orders", Lost: []int{1, 2}, InDoubt: []int{2, 3}, Missing: 3}}
	if got := l.byKeyspace(); !reflect.DeepEqual(got, want) {
		t.Errorf("the loss is %+v, want %+v", got, want)
	}
}
