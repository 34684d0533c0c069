package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func TestTheQueueOfASlowInstanceIsNoOverload(t *testing.T) {
	peers := func(s stream) func(*workload) {
		return func(w *workload) { copy(w.streams[1:], each(s, "web-2", "web-3")) }
	}
	// The autoscaler acts on queues that are too short for a finding.
	signs := map[string]func(*workload){
		"a finding": func(w *workload) { w.waiting = 30 },
		"an evaluation": func(w *workload) {
			w.waiting = 1
			e := fsm.Evaluation{At: w.in.Now, From: 3, Need: 3, To: 3, Rules: fsm.CurrentRules}
			e.Overload = fsm.Overload{State: fsm.OverloadObserved, Since: w.in.Now.Unix(), LastAt: w.in.Now.Unix()}
			round := fsm.RecordRound{Term: fsmtest.Term, Revision: w.State().Revision()}
			round.Add("web", &e, "")
			w.Must(round)
		},
	}

	for name, tt := range map[string]struct {
		change    func(*workload)
		isAvoided bool
	}{
		"its peers are as usual": {peers(healthy), true},
		"they slow down":         {peers(stream{perSecond: 4, takes: 70 * ms}), false},
		"they time out":          {peers(stream{perSecond: 4, takes: 20 * ms, errors: 0.3, cause: "timeout"}), false},
		"the load has grown":     {peers(stream{perSecond: 10, takes: 20 * ms}), false},
		"there is no past":       {func(w *workload) { w.pasts = nil }, false},
	} {
		for sign, show := range signs {
			forSeeds(t, name+"/"+sign, func(w *workload) {
				w.run(10 * time.Minute) // a past of two minutes would follow the first slow batch
				w.streams[0].takes = 3 * time.Second
				tt.change(w)
				show(w)
				w.run(time.Minute)

				result := w.diagnose()
				if result.SlowSince["web-1"].IsZero() {
					w.t.Fatal("web-1 is not slow")
				}
				if got := result.SlowInstances["web"]; (len(got) > 0) != tt.isAvoided {
					w.t.Errorf("%v are to be avoided", got)
				}
			})
		}
	}
}
