package shardrelease_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/sharding/ownership/shardrelease"
)

func TestTheUsualTimeoutIsTheDefault(t *testing.T) {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	c.Group("workers", nil)
	c.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Owners: "workers"}})

	k, _ := c.State().Keyspaces.Get("orders")
	longer := &fsm.Keyspace{ReleaseTimeout: k.ReleaseTimeout + 1}
	if shardrelease.IsRaised(k) || !shardrelease.IsRaised(longer) {
		t.Errorf("the usual timeout is not the default of %s", k.ReleaseTimeout)
	}
}
