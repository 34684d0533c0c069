package diagnosis_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/diagnosis"
)

func TestDiskLimit(t *testing.T) {
	c := newCluster(t)
	c.addKeyspace(fsm.Keyspace{Replicas: 3}, "n1", "n2", "n3")
	hold := func(mebibytes int64, hasLargeValues bool) {
		disk := diagnosis.KeyDisk{Bytes: mebibytes << 20, Limit: 100 << 20, ByKeyspace: map[string]int64{"carts": mebibytes << 20}, HasLargeValues: hasLargeValues}
		c.in.KeyDisks = map[string]diagnosis.KeyDisk{"n2": disk}
	}

	hold(110, false)
	c.expect()

	hold(50, true)
	c.expect()

	hold(79, true)
	contains(t, c.expect("restore_would_not_fit n2")[0].Message, "on its disk")

	hold(80, true)
	contains(t, c.expect("disk_limit_near n2", "restore_would_not_fit n2")[0].Message, "80 of 100 MiB are used; keyspace carts takes the most")

	hold(100, true)
	c.expect("disk_limit_reached n2", "restore_would_not_fit n2")

	c.setConditions("n2", fsm.ConditionStoreFull)
	if p := c.findingWith("disk_limit_reached"); p.Code != "" {
		t.Errorf("a full store is also reported as %+v", p)
	}
}
