package main

import "testing"

func TestReshardsAreComparedWithThePeersJoin(t *testing.T) {
	r := newReport()
	r.peer, r.goals = redisCluster, shardingGoals
	cheap, costly := key{"cheap", rowMovedKey, "µs", median}, key{"costly", rowMovedKey, "µs", median}
	r.add(ours, cheap, 10)
	r.add(ours, costly, 15)

	compareReshards(r)
	if row := r.row(cheap); row.Met != nil {
		t.Errorf("without the peer, the row has a verdict: %+v", row)
	}

	r.add(redisCluster, key{"a node joins", rowCopiedKey, "µs", median}, 25)
	compareReshards(r)
	for k, want := range map[key]bool{cheap: true, costly: false} {
		if row := r.row(k); row.Met == nil || *row.Met != want {
			t.Errorf("%s: %+v, want met to be %t", k.section, row, want)
		}
	}
}
