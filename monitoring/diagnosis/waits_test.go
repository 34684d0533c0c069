package diagnosis_test

import (
	"testing"

	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func TestFullPoolsAreNamed(t *testing.T) {
	c := newCluster(t)
	r := c.in.Reports["n2"]
	r.FullPools = []diagnosis.FullPool{{Name: "blocking reads", Limit: 2048, Since: c.in.Now}, {Name: "open streams", Limit: 1024, Since: c.in.Now}}
	c.in.Reports["n2"] = r
	contains(t, c.expect("waits_full n2")[0].Message, "node n2 has reached its limit of 2048 blocking reads and 1024 open streams")

	delete(c.in.Reports, "n2")
	if !c.diagnose().Unknown("waits_full", "n2") {
		t.Error("it counts as resolved although the node is silent")
	}
}
