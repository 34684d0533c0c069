package history

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// readPatience is how long a reader waits for a known gap to be filled.
const readPatience = 2 * time.Second

// read runs a transaction that sees all that was recorded. It refuses while this node knows that it is behind.
func (s *Store) read(ctx context.Context, do func(txn) error) error {
	if err := s.checkSpace(); err != nil {
		return s.unavailable(err)
	}
	ctx, cancel := context.WithTimeout(ctx, readPatience)
	defer cancel()
	if !s.cfg.Cluster.Confirmed() || !s.filler.await(ctx, s.lastGap()) {
		return fsm.Errorf(fsm.Unavailable, "node", s.cfg.Node, "is still fetching history from other nodes").
			WithHint("try again shortly, or use another node")
	}
	if err := s.writePending(); err != nil {
		return err
	}
	return s.view(do)
}

// window is the cells of a tier that begin in [from, to), in seconds of Unix time.
type window struct {
	tier     tier
	from, to int64
}

// windowOf limits a stretch of time to what a tier keeps. A zero time sets no limit.
func (s *Store) windowOf(of tier, from, to time.Time) window {
	now := s.cfg.Cluster.Now()
	roundUp := func(t time.Time) int64 { return t.Add(time.Second - 1).Unix() }
	w := window{of, max(roundUp(from), now.Add(-tiers[of].kept).Unix()), now.Unix() + 1}
	if !to.IsZero() {
		w.to = min(w.to, roundUp(to))
	}
	return w
}

// scan visits the known cells of a series, oldest first.
func (w window) scan(t txn, key string, visit func(second int64, c cell)) error {
	var b block
	step := w.tier.step()
	for p, _ := w.tier.locate(w.from); p.Start < w.to; p.Start = p.end() {
		if !b.decode(t.get(p.name(), []byte(key))) {
			return errDamaged
		}
		for k, c := range b {
			if at := p.Start + int64(k)*step; c.isKnown() && at >= w.from && at < w.to {
				visit(at, c)
			}
		}
	}
	return nil
}

// metrics returns the names of a group's metrics, in order.
func (w window) metrics(t txn, prefix string) []string {
	names := map[string]bool{}
	for p, _ := w.tier.locate(w.from); p.Start < w.to; p.Start = p.end() {
		for r := range t.rows(p.name(), prefix) {
			names[string(r.Key[len(prefix):])] = true
		}
	}
	delete(names, sizeSeries)
	delete(names, usageSeries)
	return slices.Sorted(maps.Keys(names))
}

// Series returns the steps from the first to the last that has a value; none if nothing is recorded.
// The last step may not have ended yet.
func (s *Store) Series(ctx context.Context, g *fsm.Group, q Query) (out *Series, err error) {
	of, ok := map[time.Duration]tier{FineStep: fineTier, MinuteStep: minuteTier}[cmp.Or(q.Step, MinuteStep)]
	if !ok {
		return nil, fsm.Errorf(fsm.Invalid, "history", g.Name, "is available in steps of 10s or 1m, not %s", q.Step)
	}
	w := s.windowOf(of, q.From, q.To)
	err = s.read(ctx, func(t txn) (err error) {
		names := slices.DeleteFunc(w.metrics(t, prefixOf(g)), func(name string) bool {
			return len(q.Metrics) > 0 && !slices.Contains(q.Metrics, name)
		})
		if len(names) <= maxMetrics {
			out, err = w.series(t, prefixOf(g), names)
		}
		return err
	})
	if err == nil && out == nil {
		err = fsm.Errorf(fsm.Invalid, "history", g.Name, "has more than %d metrics; select the ones you need", maxMetrics)
	}
	return out, err
}

func (w window) series(t txn, prefix string, metrics []string) (*Series, error) {
	step := w.tier.step()
	out := &Series{Step: time.Duration(step) * time.Second}
	n := int(max(0, w.to/step-w.from/step+1))
	first, last := n, -1
	for _, name := range append(metrics, sizeSeries) {
		m, found := Metric{name, unknown(n), unknown(n), unknown(n)}, false
		err := w.scan(t, prefix+name, func(second int64, c cell) {
			k := int(second/step - w.from/step)
			m.Total[k], m.Peak[k], m.Mean[k] = float64(c.total), c.highest(), float64(c.mean)
			first, last, found = min(first, k), max(last, k), true
		})
		switch {
		case err != nil:
			return nil, err
		case name == sizeSeries:
			out.Desired, out.Serving = m.Total, m.Mean
		case found:
			out.Metrics = append(out.Metrics, m)
		}
	}
	if last < 0 {
		return &Series{Step: out.Step}, nil
	}
	out.Start = time.Unix((w.from/step+int64(first))*step, 0).UTC()
	_, columns := out.columns()
	for _, column := range columns {
		*column = (*column)[first : last+1]
	}
	return out, nil
}

// Usage sums the hours that begin in [from, to), the present one included.
func (s *Store) Usage(ctx context.Context, g *fsm.Group, from, to time.Time) (u Usage, err error) {
	err = s.read(ctx, func(t txn) error {
		return s.windowOf(hourTier, from, to).scan(t, prefixOf(g)+usageSeries, func(second int64, c cell) {
			if u.Since.IsZero() {
				u.Since = time.Unix(second, 0).UTC()
			}
			covered := time.Duration(c.samples) * FineStep
			u.Covered += covered
			u.InstanceHours += float64(c.total) * covered.Hours()
			u.Cost += float64(c.mean) * covered.Hours()
			u.Peak = max(u.Peak, int(math.Round(c.highest())))
		})
	})
	return u, err
}
