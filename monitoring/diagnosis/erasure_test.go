package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
)

func TestOverdueErasureIsNamed(t *testing.T) {
	c := newCluster(t)
	lastErased := func(ago time.Duration) {
		r := c.in.Reports["n2"]
		r.Erasure = durablekeys.ErasureBacklog{Since: c.in.Now.Add(-ago), Obstacle: "its disk has 40 MiB free"}
		c.in.Reports["n2"] = r
	}

	lastErased(23 * time.Hour)
	c.expect()

	lastErased(25 * time.Hour)
	contains(t, c.expect("erasure_overdue n2")[0].Message, "for over a day: its disk has 40 MiB free")

	delete(c.in.Reports, "n2")
	if !c.diagnose().Unknown("erasure_overdue", "n2") {
		t.Error("the finding counts as resolved although the node is silent")
	}
}
