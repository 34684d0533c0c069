package diagnosis_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func newDurableCluster(t *testing.T) *cluster {
	c := newCluster(t)
	c.Group("lots", &fsm.Service{Hosts: []string{"lots.test"}, RouteByShard: &fsm.ShardRoute{Key: "path:2", Durable: true}})
	return c
}

// findingsOfLots returns the findings about the group lots by their codes. Its data has others, because nobody has placed the shards.
func (c *cluster) findingsOfLots() map[string]client.StatusProblem {
	r, found := c.diagnose(), map[string]client.StatusProblem{}
	for _, p := range slices.Concat(r.Problems, r.Warnings) {
		if p.Kind == client.ProblemGroup && p.Name == "lots" {
			found[p.Code] = p
		}
	}
	return found
}

func TestFailingAlarms(t *testing.T) {
	c := newDurableCluster(t)
	if found := c.findingsOfLots(); len(found) > 0 {
		t.Fatalf("a new group has the findings %v", found)
	}

	for n, node := range []string{"n2", "n3"} {
		c.reportWork(node, durablekeys.KindAlarm, diagnosis.Work{Failing: 2, Since: c.in.Now.Add(-time.Duration(n+1) * time.Minute), Keys: [][]byte{[]byte("alice")}})
	}
	p := c.findingsOfLots()["alarms_failing"]
	contains(t, p.Message, "group lots has 4 failing alarms")
	contains(t, p.Hint, "paceline durable list lots --failing")
	if strings.Contains(p.Message+p.Hint, "alice") || !p.Since.Equal(c.in.Now.Add(-2*time.Minute)) {
		t.Errorf("the finding is %+v", p)
	}

	delete(c.in.Reports, "n2")
	delete(c.in.Reports, "n3")
	if !c.diagnose().Unknown("alarms_failing", "lots") {
		t.Error("the finding counts as resolved although its nodes are silent")
	}
}

func TestAFailingAlarmCountsOnceWhileItsShardMoves(t *testing.T) {
	c := newDurableCluster(t)
	c.reportWork("n2", durablekeys.KindAlarm, diagnosis.Work{Failing: 10, Moved: 10})
	contains(t, c.findingsOfLots()["alarms_failing"].Message, "has 10 failing alarms")

	c.reportWork("n2", durablekeys.KindAlarm, diagnosis.Work{Failing: 7, Moved: 3})
	c.reportWork("n3", durablekeys.KindAlarm, diagnosis.Work{Failing: 6})
	contains(t, c.findingsOfLots()["alarms_failing"].Message, "has 10 failing alarms")
}

func TestAlarmsThatTimeOutNameTheirSetting(t *testing.T) {
	c := newDurableCluster(t)
	c.reportWork("n2", durablekeys.KindAlarm, diagnosis.Work{Failing: 1, TimedOut: 1})
	hint := c.findingsOfLots()["alarms_failing"].Hint
	contains(t, hint, "longer than 30s")
	contains(t, hint, "--alarm-timeout")
}

func TestLateAlarms(t *testing.T) {
	c := newDurableCluster(t)
	for node, delay := range map[string]time.Duration{"n2": 9 * time.Second, "n3": 57 * time.Second} {
		c.reportWork(node, durablekeys.KindAlarm, diagnosis.Work{Late: delay})
	}
	p := c.findingsOfLots()["alarms_late"]
	contains(t, p.Message, "up to 57s late, because each instance gets 4 at a time")
	contains(t, p.Hint, "paceline group update lots --alarm-concurrency")

	delete(c.in.Reports, "n3")
	if found := c.findingsOfLots(); len(found) > 0 || !c.diagnose().Unknown("alarms_late", "lots") {
		t.Errorf("with a short delay and a silent node, the findings are %v", found)
	}
}

func TestPausedAlarms(t *testing.T) {
	c := newDurableCluster(t)
	c.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "lots-data", AlarmsPaused: true}})
	contains(t, c.findingsOfLots()["alarms_paused"].Hint, "paceline keyspace update lots-data --alarms-paused=false")

	c.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "lots-data"}})
	if found := c.findingsOfLots(); len(found) > 0 {
		t.Errorf("after resuming, the findings are %v", found)
	}
}
