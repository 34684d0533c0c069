package scaling

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/scaling/internal/group"
)

// The pause between two looks at the canaries, and how long a node may take to answer.
const (
	judgeEvery   = time.Second
	tallyTimeout = 2 * time.Second
)

// Proxies gives what the proxies of all nodes have measured of canaries, and of each group's [fsm.Comparison].
type Proxies interface {
	// Tallies calls take for each node that answers, one at a time, with its tallies by group.
	Tallies(ctx context.Context, take func(node string, tallies map[string]*canary.Tally))
	// Readings calls take for each node that responds, one at a time, with its readings by group.
	Readings(ctx context.Context, take func(readings map[string]*canary.Reading))
}

// Evidence is the sum of the proxies' tallies of a group, as an embedded [canary.Tally], and the Nodes that have responded.
type Evidence = group.Evidence

// gatherEvidence asks the proxies regularly while there are canaries. It runs beside the passes, so that
// a frozen node delays no repair.
func (r *Reconciler) gatherEvidence(ctx context.Context, events chan<- struct{}) {
	defer r.evidence.Store(nil)
	for r.cfg.Proxies != nil && async.Sleep(ctx, judgeEvery) {
		s, all := r.cluster.State(), map[string]*Evidence{}
		for name := range s.Groups.All() {
			if split := s.TrafficSplit(name); split.IsJudged() {
				all[name] = &Evidence{Split: split}
			}
		}
		if len(all) == 0 {
			continue
		}
		asking, cancel := context.WithTimeout(ctx, tallyTimeout)
		r.cfg.Proxies.Tallies(asking, func(node string, tallies map[string]*canary.Tally) {
			for name, e := range all {
				e.Nodes = append(e.Nodes, node)
				if t := tallies[name]; t != nil && t.Split == e.Split { // a node that is behind has counted another step
					e.Add(t)
				}
			}
		})
		cancel()
		r.evidence.Store(&all)
		notify(events)
	}
}
