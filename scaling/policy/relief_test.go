package policy_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// report is what the proxies report in one evaluation. Rates are per second.
type report struct {
	serving                                                   int
	arriving, completed, timedOut, waiting, open, millisTaken float64
}

// sees evaluates a report several times, and returns the last evaluation.
func (b *busy) sees(times int, m report) *fsm.Evaluation {
	for range times {
		o := &b.seen
		o.At, o.Serving, o.Completed, o.TimedOut = o.At.Add(interval), m.serving, m.completed, m.timedOut
		o.Readings = []fsm.Reading{
			{Metric: "requests", Total: m.arriving, Value: m.arriving / float64(m.serving)},
			{Metric: "waiting", Total: m.waiting, Value: m.waiting / float64(m.serving)},
			{Metric: "inflight", Total: m.open, Value: m.open / float64(m.serving)},
			{Metric: "responseTime", Total: m.millisTaken * float64(m.serving), Value: m.millisTaken},
		}
		b.last = fsm.Record{Basis: b.Basis, Evaluation: policy.Decide(&b.Basis, o)}
		b.Advance(&b.last.Evaluation)
		b.replay()
	}
	return &b.last.Evaluation
}

// newMisjudged returns a group whose target is far too high, so that only trials grow it.
func newMisjudged(t *testing.T) *busy {
	p := target("load", "requests")
	p.Target = 10_000
	b := newBusy(t, p)
	b.MaxSize = 40
	return b
}

func TestRisingLoadGetsItsNextTrialWhileInstancesStart(t *testing.T) {
	b := newMisjudged(t)
	b.seen.Startup = fsm.Duration(time.Minute)
	b.sees(2, report{serving: 2, arriving: 290, completed: 200, waiting: 300})
	b.want(4, "a trial")
	b.sees(1, report{serving: 3, arriving: 290, completed: 290})

	if e := b.sees(2, report{serving: 3, arriving: 500, completed: 300, waiting: 900}); e.Overload.TrialSize != 6 {
		t.Errorf("the group has %d instances, and its overload is %+v", e.To, e.Overload)
	}
}

// With few requests, it takes several evaluations until timeouts have clearly ended.
func TestASecondOverloadOfTimeoutsConfirmsTheCapacity(t *testing.T) {
	for _, arriving := range []float64{3, 10} {
		b, each := newMisjudged(t), 0.3*arriving
		for overloads := 0; overloads < 2; {
			had := b.last.Evaluation.Overload.State
			completed := min(arriving, each*float64(b.Desired))
			e := b.sees(1, report{serving: b.Desired, arriving: arriving, completed: completed, timedOut: arriving - completed})
			if had != "" && e.Overload.State == "" {
				overloads++
			}
			if e.Overload.Failures > 0 || b.Memory.Evaluations > 2000 {
				t.Fatalf("%v requests/s: after %d overloads, %+v", arriving, overloads, e.Overload)
			}
		}

		if c := b.last.Evaluation.Capacity; c.DoublesAfter.Std() < 6*time.Hour {
			t.Errorf("%v requests/s: the capacity is %+v", arriving, c)
		}
	}
}

// Each request takes a second, so many are in flight without any queue.
func TestAnEarlierTrialsQueueHidesNoRelief(t *testing.T) {
	for name, helps := range map[string]func(*busy){
		"in proportion": func(*busy) {},
		"with a relief": func(b *busy) { b.sees(7, report{serving: 4, arriving: 150, completed: 150, open: 150}) },
	} {
		b := newMisjudged(t)
		b.Scaling.Shrink.Window = new(fsm.Duration(time.Hour))
		b.sees(2, report{serving: 2, arriving: 190, completed: 100, waiting: 100, open: 200})
		helps(b)
		size := b.sees(2, report{serving: 4, arriving: 215, completed: 200, waiting: 40, open: 240}).To

		e := b.sees(8, report{serving: size, arriving: 215, completed: 215, open: 215})
		if size <= 4 || e.Overload.State != fsm.OverloadHelped || e.To < size {
			t.Errorf("%s: the trial with %d instances leaves %d, and %+v", name, size, e.To, e.Overload)
		}
	}
}

// Two instances complete 5 requests/s while their queue builds up unreported, and then none in time.
func TestTheStartOfAnOverloadIsNotTheUsualPace(t *testing.T) {
	b := newMisjudged(t)
	b.sees(12, report{serving: 2, arriving: 2, completed: 2, open: 1, millisTaken: 400})
	b.sees(4, report{serving: 2, arriving: 6, completed: 5, open: 9, millisTaken: 1200})
	b.sees(2, report{serving: 2, arriving: 6, timedOut: 6, open: 12})
	b.want(4, "a trial")

	if e := b.sees(60, report{serving: 4, arriving: 6, completed: 6, open: 3, millisTaken: 400}); e.Capacity.Requests == 0 || e.To < 4 {
		t.Errorf("the group has %d instances, and has learned %+v", e.To, e.Capacity)
	}
}

func TestADipOfTheLoadEndsNoCapacity(t *testing.T) {
	b := newMisjudged(t)
	b.sees(12, report{serving: 2, arriving: 4, completed: 4, millisTaken: 400})
	b.sees(2, report{serving: 2, arriving: 7, timedOut: 7})
	b.sees(30, report{serving: 4, arriving: 7, completed: 7, millisTaken: 400})

	if e := b.sees(1, report{serving: b.Desired, arriving: 4.5, completed: 4.5, millisTaken: 400}); e.Capacity.Requests == 0 {
		t.Errorf("the capacity is gone, and the usual pace is %+v", e.Usual)
	}
}

func TestAnOutageThatBeginsInAPauseLeavesNoCapacity(t *testing.T) {
	b, usual := newMisjudged(t), report{serving: 2, arriving: 20, completed: 20, millisTaken: 20}
	b.sees(12, usual)
	b.sees(60, report{serving: 2})
	b.sees(2, report{serving: 2, arriving: 20, timedOut: 20})
	b.want(4, "a trial")

	usual.serving = 4
	if c := b.sees(12, usual).Capacity; c.Requests != 0 {
		t.Errorf("the group has learned %+v", c)
	}
}
