package history

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// pause keeps a loop from spinning while the cluster starts or stops.
const pause = 100 * time.Millisecond

// recorder turns the replicated state into rows. It never waits for the disk.
type recorder struct {
	store *Store
	// sums are the samples of each series in the present fine step. They never begin from
	// stored cells, so an entry that is applied again after a restart does not count twice.
	step int64
	sums map[string]sum
}

// watch records evaluations and decisions until ctx ends.
func (r *recorder) watch(ctx context.Context) {
	cluster := r.store.cfg.Cluster
	for from := uint64(0); ctx.Err() == nil; async.Sleep(ctx, pause) {
		for set, err := range cluster.Watch(ctx, from) {
			state := cluster.State()
			if ctx.Err() == nil && (err != nil || set.Reset) {
				from = state.Index()
				r.resume(state)
			}
			for _, c := range set.Changes {
				r.record(state, c)
			}
		}
	}
}

// resume takes what the state still has of the changes that were missed.
func (r *recorder) resume(state *fsm.State) {
	clear(r.sums)
	for _, d := range state.Decisions.All() {
		r.recordDecision(state, d)
	}
	r.store.filler.noteGap()
}

func (r *recorder) record(state *fsm.State, c fsm.Change) {
	if c.Removed() || c.Table != fsm.TableMemories && c.Table != fsm.TableDecisions {
		return
	}
	switch row := c.New().(type) {
	case *fsm.Decision:
		r.recordDecision(state, row)
	case *fsm.Memory:
		// A change of a policy or of the size also writes the row, or makes one without an observation.
		old, _ := c.Old().(*fsm.Memory)
		if row.Last.Interval != 0 && (old == nil || !old.Last.At.Equal(row.Last.At)) {
			r.recordEvaluation(state, row.Group, &row.Last)
		}
	}
}

// prefixAt returns the prefix of the group that had a name at a time, if it still exists.
func prefixAt(state *fsm.State, group string, at time.Time) (string, bool) {
	g, ok := state.Groups.Get(group)
	if !ok || at.UnixMilli() < g.CreatedAt.UnixMilli() {
		return "", false
	}
	return prefixOf(g), true
}

func (r *recorder) recordEvaluation(state *fsm.State, group string, e *fsm.Evaluation) {
	prefix, ok := prefixAt(state, group, e.At)
	if !ok {
		return
	}
	if step := e.At.Unix() / fineTier.step(); step != r.step {
		r.step = step
		clear(r.sums)
	}
	add := func(key string, total, mean float64) {
		s := r.sums[key]
		s.add(1, total, mean, 0)
		r.sums[key] = s
		r.store.hold(func(b batch) { b.set(fineTier, key, e.At.Unix(), s.cell()) })
	}
	add(prefix+sizeSeries, float64(e.To), float64(e.Serving))
	for _, m := range e.Readings {
		if m.Problem == "" && !m.Partial && isLoad(m.Total) && isLoad(m.Value) {
			add(prefix+m.Metric, m.Total, m.Value)
		}
	}
}

func (r *recorder) recordDecision(state *fsm.State, d *fsm.Decision) {
	prefix, ok := prefixAt(state, d.Group, d.At)
	if !ok {
		return
	}
	value, err := encodeDecision(d)
	if err != nil {
		r.store.cfg.Log.Error("cannot encode scaling decision", "group", d.Group, "error", err)
		return
	}
	r.store.hold(func(b batch) { b.decisions[addressOf(prefix, d)] = value })
}

// sampleUsage counts the instances of every group in the middle of each fine step. Evaluations
// cannot tell the usage: a group without a policy has none.
func (r *recorder) sampleUsage(ctx context.Context) {
	cluster := r.store.cfg.Cluster
	for async.Sleep(ctx, r.store.untilNext(FineStep, FineStep/2)) {
		if !cluster.Confirmed() || cluster.Stale() > FineStep/2 {
			continue
		}
		state, now := cluster.State(), cluster.Now().Unix()
		for _, g := range state.Groups.All() {
			c := usageOf(state, g)
			r.store.hold(func(b batch) { b.set(fineTier, prefixOf(g)+usageSeries, now, c) })
		}
	}
}

func usageOf(state *fsm.State, g *fsm.Group) cell {
	var instances, cost float64
	for _, i := range state.InstancesOf(g.Name) {
		if i.State.Terminal() {
			continue
		}
		instances++
		if t, err := state.TemplateAt(i.Template, i.Version); err == nil {
			cost += t.PricePerHour
		}
	}
	return cell{samples: 1, total: float32(instances), mean: float32(cost)}
}

// maxValue is the highest load that is recorded.
const maxValue = 1e30

func isLoad(v float64) bool { return v >= 0 && v <= maxValue }
