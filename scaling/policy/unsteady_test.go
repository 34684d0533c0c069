package policy_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// moment is an evaluation of a group that gets 6 requests a second.
type moment struct {
	serving                      int
	completed, timedOut, waiting float64
}

// newWeak returns a group of 1 in [1, 5] with a target of 50, whose instances handle 2 requests a second.
func newWeak(t *testing.T) *busy {
	load := target("load", "requests")
	load.Target = 50
	b := newBusy(t, load)
	b.MinSize, b.Desired, b.MaxSize = 1, 1, 5
	return b
}

func (b *busy) play(moments ...moment) {
	for _, m := range moments {
		o := &b.seen
		o.At, o.Serving, o.Completed, o.TimedOut = o.At.Add(interval), m.serving, m.completed, m.timedOut
		o.Readings = []fsm.Reading{reading("requests", 6), reading("waiting", m.waiting)}
		b.last = fsm.Record{Basis: b.Basis, Evaluation: policy.Decide(&b.Basis, o)}
		b.Advance(&b.last.Evaluation)
		b.replay()
	}
}

// Overloaded instances fail their health checks, and their queues vanish with them.
func TestCapacityIsLearnedDespiteFailingInstances(t *testing.T) {
	for name, moments := range map[string][]moment{
		"the queue vanishes first":  {{1, 2, 0, 0}},
		"none serves for a moment":  {{0, 0, 6, 0}},
		"none serves for long":      slices.Repeat([]moment{{0, 0, 6, 0}}, 15),
		"a failed instance answers": {{1, 4.1, 0, 70}, {1, 2, 0, 0}},
	} {
		b := newWeak(t)
		b.play(moment{1, 2, 0, 20}, moment{1, 2, 0, 40})
		b.play(slices.Repeat([]moment{{2, 4, 0, 50}}, 8)...)
		b.want(5, "a trial with")

		b.play(moments...)
		for k := range 60 {
			b.play(moment{b.Desired, 6, 0, 0})
			if b.Desired < 4 {
				t.Errorf("%s: after %d evaluations: %s", name, k, policy.Reason(&b.last))
				break
			}
		}
	}
}

func TestWhyDoesNotTrustTheTargetDuringAnOverload(t *testing.T) {
	b := newWeak(t)
	b.play(moment{1, 2, 0, 130}, moment{1, 2, 0, 150})
	b.want(2, "needs 1 instance at 50 each, but the group is overloaded (150 queued")

	why := policy.Explain("web", b.Basis, nil, b.seen.At)
	if next := strings.Join(why.Next, "; "); strings.Contains(next, "about") || !strings.Contains(next, "overload") {
		t.Errorf("next: %s", next)
	}
}

func TestThroughputIsNotCreditedToFewerInstances(t *testing.T) {
	b := newWeak(t)
	b.play(moment{1, 2, 0, 20}, moment{1, 2, 0, 40}, moment{2, 4, 0, 50}, moment{1, 4.1, 0, 60})
	b.wantWhy("throughput is 2 requests/s with 1 instance")
}
