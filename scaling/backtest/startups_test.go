//go:build unix

package backtest_test

import (
	"fmt"
	"math"
	"time"

	"github.com/pacelinehq/paceline/scaling/backtest"
)

// rivalShare is the share of our instance-hours below which a peer with fewer violations wins.
const rivalShare = 0.95

// rival is a peer at one target.
type rival struct {
	backtest.Result
	name    string
	percent int
}

// startups compares the default set with every peer, at every target, for each start-up time.
func (f *figures) startups(traces []trace) {
	times := []time.Duration{2 * time.Second, 10 * time.Second, time.Minute, 3 * time.Minute}
	unbeaten := make([]int, len(times))
	for _, tr := range traces {
		for _, shape := range shapes {
			m, load := tr.model(), tr.load(shape).Scattered(f.seed)
			for k, startup := range times {
				m.Startup = startup
				if f.cell(fmt.Sprintf("%s, %s, starts of %.0f s", tr.name, shape, startup.Seconds()), m, load) {
					unbeaten[k]++
				}
			}
		}
	}

	all := len(traces) * len(shapes)
	for k, startup := range times {
		f.note("starts of %.0f s: no peer wins on %d of %d loads", startup.Seconds(), unbeaten[k], all)
	}
}

// cell reports whether every peer that has fewer violations needs at least rivalShare of our hours.
func (f *figures) cell(name string, m backtest.Model, load backtest.Load) bool {
	ours := run(f.t, m, load, defaultSet())
	least, text := math.Inf(1), "none was found"
	for _, peer := range backtest.Peers() {
		play := func(percent int) rival {
			return rival{run(f.t, m, load, must(backtest.Peer(peer, float64(percent)/100))), peer, percent}
		}

		for _, r := range sweep(play, ours.InstanceHours) {
			ratio := r.InstanceHours / ours.InstanceHours
			if r.Violations < ours.Violations && ratio < least {
				least, text = ratio, fmt.Sprintf("%.3f (%s at %d %%: %.4f %%)", ratio, r.name, r.percent, 100*r.Violations)
			}
		}
	}

	f.note("%s: %.1f h, %.4f %%, %d turns; the cheapest peer with fewer violations, ÷ our hours: %s",
		name, ours.InstanceHours, 100*ours.Violations, ours.Turns, text)
	return least >= rivalShare
}

// sweep plays a peer at every fifth target from 100 % down, and at every one between those two at which it
// becomes too expensive to win. It stops where a low target costs far more than our hours, and more with each step.
func sweep(play func(percent int) rival, ourHours float64) []rival {
	last := play(100)
	all := []rival{last}
	for percent := 95; percent >= 5; percent -= 5 {
		next := play(percent)
		all = append(all, next)
		if (last.InstanceHours < rivalShare*ourHours) != (next.InstanceHours < rivalShare*ourHours) {
			for between := percent + 1; between < last.percent; between++ {
				all = append(all, play(between))
			}
		}

		if percent <= 60 && next.InstanceHours > max(1.3*ourHours, last.InstanceHours) {
			break
		}
		last = next
	}
	return all
}
