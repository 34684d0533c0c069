package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

func TestWatchRolledBack(t *testing.T) {
	c := newCluster(t)
	c.Group("api", nil)
	c.BeginWatch("api")
	c.AdvanceWatch("api", fsm.WatchComparing, "20% errors")
	c.expect()

	c.AdvanceWatch("api", fsm.WatchRolledBack, "v1 has no errors")
	contains(t, c.expect("watch_rolled_back api")[0].Message, "web v2 of group api was rolled back to v1 after its rollout: v1 has no errors")

	c.BeginWatch("api")
	c.expect() // a newer version has replaced it
}

func TestWatchReported(t *testing.T) {
	c := newCluster(t)
	c.Group("api", nil)
	c.BeginWatch("api")
	c.AdvanceWatch("api", fsm.WatchReported, "it fails; not rolled back: autoRollback is false")

	c.pass(time.Hour)
	contains(t, c.expect("watch_reported api")[0].Message, "after its rollout: it fails; not rolled back: autoRollback is false")

	c.pass(time.Minute)
	c.expect()
}
