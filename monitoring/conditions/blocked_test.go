package conditions_test

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/conditions"
)

// witnesses are five nodes, of which n1 leads. Each is a letter: b cannot call the subject, r can, and - does not respond.
type witnesses struct {
	*fsmtest.Cluster
	subject string
	letters atomic.Pointer[string]
}

var witnessNames = []string{"n1", "n2", "n3", "n4", "n5"}

func (w *witnesses) Collect(context.Context, uint64) map[string]conditions.Report {
	reports := map[string]conditions.Report{}
	for k, letter := range *w.letters.Load() {
		switch letter {
		case 'b':
			reports[witnessNames[k]] = conditions.Report{Incarnation: 1, Blocked: []string{w.subject}}
		case 'r':
			reports[witnessNames[k]] = conditions.Report{Incarnation: 1}
		}
	}
	return reports
}

func TestPeerPortBlocked(t *testing.T) {
	for name, c := range map[string]struct {
		subject string
		level   int
		rounds  []string
		want    bool
	}{
		"a majority":                       {"n5", fsm.LevelLoad, []string{"rbbbr"}, true},
		"the leader is one of it":          {"n5", fsm.LevelLoad, []string{"bbbr-"}, true},
		"a minority":                       {"n5", fsm.LevelLoad, []string{"rrbbr"}, false},
		"silence does not begin it":        {"n5", fsm.LevelLoad, []string{"r-bbr"}, false},
		"silence does not end it":          {"n5", fsm.LevelLoad, []string{"rbbbr", "r-bbr"}, true},
		"it ends":                          {"n5", fsm.LevelLoad, []string{"rbbbr", "rrbb-"}, false},
		"the leader keeps its shards":      {"n1", fsm.LevelLoad, []string{"rbbbb"}, false},
		"an older node would not store it": {"n5", fsm.LevelDefaults, []string{"rbbbr"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := &witnesses{Cluster: fsmtest.New(), subject: c.subject}
				w.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: c.level})
				for _, name := range witnessNames {
					w.Must(fsm.RegisterNode{Node: fsm.Node{Name: name, Incarnation: 1}})
				}

				var wg sync.WaitGroup
				t.Cleanup(wg.Wait)
				recorder := conditions.NewRecorder("n1", w, w, slog.New(slog.DiscardHandler))
				wg.Go(func() { _ = recorder.Run(t.Context(), fsmtest.Term) })
				for _, letters := range c.rounds {
					w.letters.Store(&letters)
					elapse(5 * time.Second)
				}

				n, _ := w.State().Nodes.Get(c.subject)
				if _, got := n.Condition(fsm.ConditionPeerPortBlocked); got != c.want {
					t.Errorf("%s has the condition: %t, want %t", c.subject, got, c.want)
				}
			})
		})
	}
}
