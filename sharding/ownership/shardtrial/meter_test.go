package shardtrial_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/ownership/shardtrial"
)

var handedBackAt = time.UnixMilli(2000)

func askedAt(ms int64) fsm.Shard { return fsm.Shard{Epoch: 1000, Owner: "new", Next: "old", Asked: ms} }

// The leader may still revoke the first shard, by a reading from before the second one's move was cancelled.
func TestASealOutlastsItsEndForOpenRequests(t *testing.T) {
	m := shardtrial.NewMeter(0)
	m.HandBack(2*time.Second, handedBackAt, []fsm.Shard{askedAt(2100), askedAt(2100)})
	m.HandBack(3*time.Second, handedBackAt, []fsm.Shard{askedAt(2100), {Epoch: 1000, Owner: "new"}})

	write := shardtrial.Attempt{Instance: "new", IsNew: true, Epoch: 1000, Began: time.Second, Ended: 5 * time.Second}
	if m.Serve(write) {
		t.Error("a write from before the seal is acknowledged")
	}
	write.Began = 4 * time.Second
	if !m.Serve(write) {
		t.Error("a write from after the seal is not acknowledged")
	}
}

// A proxy that is behind may yet see the cancellation between two asks, and pass writes on.
func TestTheGuaranteeEndsAtTheAskThatAllProxiesHaveSeen(t *testing.T) {
	var sum shardtrial.Reading
	for _, seen := range []int64{2500, 2100, 2500} {
		m := shardtrial.NewMeter(0)
		m.HandBack(2*time.Second, handedBackAt, []fsm.Shard{askedAt(seen)})
		sum.Add(m.Read(3*time.Second, nil))
	}

	if got := sum.Assess(time.UnixMilli(3000), 3).UnservedUntil; got.UnixMilli() != 2100 {
		t.Errorf("it covers the asks until %d ms", got.UnixMilli())
	}
}
