package main

import "testing"

func TestReshardsAreComparedWithThePeersJoin(t *testing.T) {
	r := newReport()
	r.peer = redisCluster
	cheap, costly := key{"cheap", rowMovedKey, "µs", median}, key{"costly", rowMovedKey, "µs", median}
	r.add(ours, cheap, 10)
	r.add(ours, costly, 15)

	compareReshards(r)
	if row := r.row(cheap); row.Ratio != 0 {
		t.Errorf("without the peer, the row has a ratio: %+v", row)
	}

	r.add(redisCluster, key{"a node joins", rowCopiedKey, "µs", median}, 25)
	compareReshards(r)
	for k, want := range map[key]float64{cheap: 0.4, costly: 0.6} {
		if row := r.row(k); row.Ratio != want {
			t.Errorf("%s: %+v, want the ratio %g", k.section, row, want)
		}
	}
}
