package backtest

import "github.com/pacelinehq/paceline/fsm"

// observeOverload adds what the proxies would report about responses and timeouts. The model treats any load as
// requests, so the policies learn of a queue whichever metric they scale on.
func (l *leader) observeOverload(o *fsm.Observation) {
	g := l.g
	o.Completed, o.TimedOut = g.completed.mean(g.now, interval), g.dropped.mean(g.now, interval)

	if l.metrics[0] == "requests" {
		return
	}

	instances := float64(max(g.serving, 1))
	add := func(metric string, total float64) {
		if _, ok := o.Reading(metric); !ok {
			o.Readings = append(o.Readings, fsm.Reading{Metric: metric, Total: total, Value: total / instances})
		}
	}
	add("requests", g.arrivals.mean(g.now, interval))
	add("waiting", g.waiting)
}
