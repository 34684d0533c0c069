package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// count has a node note something at the start of each period, for so many periods. Its report follows.
func (c *cluster) count(node string, counts *diagnosis.Instability, periods int, period time.Duration, note func(now time.Time)) {
	for range periods {
		note(c.in.Now)

		r := c.in.Reports[node]
		r.Instability = counts.In(func(t time.Time) time.Time { return t }, c.in.Now)
		c.in.Reports[node] = r
		c.pass(period)
	}
}

// flap has the leader n1 see three dropouts of a node.
func (c *cluster) flap(node string) {
	var s diagnosis.Instability
	c.count("n1", &s, 3, 10*time.Second, func(now time.Time) { s.NoteDropout(node, 1, now) })
}

// crash has a node start after so many crashes.
func (c *cluster) crash(node string, times int) {
	var s diagnosis.Instability
	c.count(node, &s, times, 10*time.Second, s.NoteCrash)
}

func (c *cluster) slowDown(node string) {
	var s diagnosis.Instability
	c.count(node, &s, 5, diagnosis.Step, func(now time.Time) { s.NoteWrite(2*time.Second, now) })
}

func TestFaultsThatComeAndGo(t *testing.T) {
	for want, tc := range map[string]struct {
		reporter string
		period   time.Duration
		times    int
		note     func(*diagnosis.Instability, time.Time)
	}{
		"node_restarting n3": {"n3", 20 * time.Second, 3, (*diagnosis.Instability).NoteCrash},
		"node_flapping n3":   {"n2", 20 * time.Second, 3, func(s *diagnosis.Instability, now time.Time) { s.NoteDropout("n3", 1, now) }},
		"disk_slow n3":       {"n3", 10 * time.Second, 5, func(s *diagnosis.Instability, now time.Time) { s.NoteWrite(time.Second, now) }},
		"udp_blocked n3":     {"n3", diagnosis.Step, 6, func(s *diagnosis.Instability, now time.Time) { s.NoteStep(true, false, now) }},
	} {
		t.Run(want, func(t *testing.T) {
			c := newCluster(t)
			var s diagnosis.Instability
			occur := func(times int) { c.count(tc.reporter, &s, times, tc.period, func(now time.Time) { tc.note(&s, now) }) }

			occur(tc.times - 1)
			c.expect()
			occur(1)
			since := c.expect(want)[0].Since

			occur(100)
			if later := c.expect(want)[0].Since; !later.Equal(since) {
				t.Errorf("its beginning has moved from %v to %v", since, later)
			}
			if kept := len(s.Crashes.Times) + len(s.Dropouts["n3"].Times) + len(s.SlowWrites.Times) + len(s.WithoutUDP.Times); kept > 20 {
				t.Errorf("%d times are kept", kept)
			}

			c.pass(100*time.Second - tc.period)
			c.expect()
		})
	}
}

func TestOrdinaryEventsAreNoInstability(t *testing.T) {
	for name, tc := range map[string]struct {
		reporter string
		period   time.Duration
		note     func(s *diagnosis.Instability, turn int, now time.Time)
	}{
		"rare crashes": {"n3", 6 * time.Minute, func(s *diagnosis.Instability, _ int, now time.Time) { s.NoteCrash(now) }},
		"restarts, of which the leader learns early or late": {"n1", 10 * time.Second, func(s *diagnosis.Instability, turn int, now time.Time) {
			s.NoteDropout("n3", uint64(turn/2), now)
		}},
		"every third write is slow": {"n3", diagnosis.Step, func(s *diagnosis.Instability, turn int, now time.Time) {
			s.NoteWrite(time.Duration(turn%3)*900*time.Millisecond, now)
		}},
		"most packets are lost": {"n3", diagnosis.Step, func(s *diagnosis.Instability, turn int, now time.Time) { s.NoteStep(true, turn%6 == 0, now) }},
		"the node is alone":     {"n3", diagnosis.Step, func(s *diagnosis.Instability, _ int, now time.Time) { s.NoteStep(false, false, now) }},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			var s diagnosis.Instability
			for turn := range 14 {
				c.count(tc.reporter, &s, 1, diagnosis.Step, func(now time.Time) { tc.note(&s, turn, now) })
				c.expect()
				c.pass(tc.period - diagnosis.Step)
			}
		})
	}
}

func TestDropoutsUnderSeveralLeadersAddUp(t *testing.T) {
	c := newCluster(t)
	var first, second diagnosis.Instability
	c.count("n2", &first, 2, 10*time.Second, func(now time.Time) { first.NoteDropout("n3", 1, now) })
	c.count("n1", &second, 2, 10*time.Second, func(now time.Time) { second.NoteDropout("n3", 1, now) })
	contains(t, c.expect("node_flapping n3")[0].Message, "at least 4 times")
}

func TestRestartsUnderSeveralLeadersDoNotAddUp(t *testing.T) {
	c := newCluster(t)
	var first, second diagnosis.Instability
	c.count("n2", &first, 2, 10*time.Second, func(now time.Time) { first.NoteDropout("n3", 2, now) })
	c.count("n1", &second, 2, 10*time.Second, func(now time.Time) { second.NoteDropout("n3", 4, now) })
	c.expect()

	c.count("n1", &second, 1, 10*time.Second, func(now time.Time) { second.NoteDropout("n3", 4, now) })
	contains(t, c.expect("node_flapping n3")[0].Message, "at least 3 times")
}

func TestWorseFindingsStandForInstability(t *testing.T) {
	c := newCluster(t)
	c.crash("n3", 3)
	c.slowDown("n2")
	c.setConditions("n2", fsm.ConditionDiskStalled)
	c.markDown("n3")
	delete(c.in.Reports, "n3")

	c.expect("node_down n3", "disk_stalled n2", "group_degraded web")
	if r := c.diagnose(); !r.Unknown("node_restarting", "n3") || !r.Unknown("disk_slow", "n2") {
		t.Error("a notifier would report them as resolved")
	}
}
