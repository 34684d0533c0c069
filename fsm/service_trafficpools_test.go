package fsm_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// A proxy is never more than 10 requests off, so three are within 0.3 points over any 10,000.
func TestSequenceKeepsShares(t *testing.T) {
	for share := 1; share <= 50; share++ {
		off := 0 // in hundredths of a request
		for n := range uint64(20_000) {
			if off -= share; (fsm.TrafficSplit{Share: share}).PoolAt(fsm.SequencePoint(n)) == fsm.PoolCanary {
				off += 100
			}
			if max(off, -off) > 500 {
				t.Fatalf("%d %% is %d requests off after %d", share, off/100, n)
			}
		}
	}
}

func TestSequenceHasNoPeriod(t *testing.T) {
	for period := uint64(1); period <= 300; period++ {
		hits := 0
		for n := range uint64(4000) {
			if (fsm.TrafficSplit{Share: 5}).PoolAt(fsm.SequencePoint(n*period)) == fsm.PoolCanary {
				hits++
			}
		}
		if hits < 130 || hits > 270 {
			t.Errorf("of requests %d apart, %d of 4000 meet a canary of 5 %%", period, hits)
		}
	}
}
