package sharding_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestShardsAndJobsStayOnTheMainSide(t *testing.T) {
	f := newFleet(t, fsm.Keyspace{Shards: shards})
	f.Run("workers", "old", "n1", "10.0.0.1:80", fsm.Healthy)
	f.BeginRollout("workers")
	f.RunIn(fsm.PoolCanary, "workers", "new", "n1", "10.0.0.2:80")
	want := func(id string) {
		t.Helper()
		f.settle()
		if takers := f.State().SessionTakers("workers"); f.counts()[id] != shards || len(takers) != 1 || takers[0].ID != id {
			t.Errorf("shards %v and takers %v, want only %s", f.counts(), takers, id)
		}
	}
	f.SetShare("workers", 50)
	want("old")
	f.SetShare("workers", 100)
	want("new")
	f.Report("new", fsm.Failed, "")
	want("old")
}
