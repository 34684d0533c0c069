//go:build unix

package backtest_test

import (
	"flag"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling/backtest"
)

var figuresSeed = flag.Uint64("seed", 1, "seed of the loads of TestFigures")

// TestFigures is `make bench-scaling`. It prints tables, and then a summary.
func TestFigures(t *testing.T) {
	tier.Require(t, tier.Bench)
	seed := *figuresSeed
	var summary []string
	part := func(name string, measure func(*figures)) {
		t.Run(name, func(t *testing.T) {
			f := figures{t: t, part: name, seed: seed}
			measure(&f)
			summary = append(summary, f.summary...)
		})
	}
	part("recorded", func(f *figures) { f.suite(recordedTraces()) })
	part("synthetic", func(f *figures) { f.suite(syntheticTraces(seed)) })
	part("held-out", func(f *figures) { f.suite(heldOutTraces(seed)) })
	part("startups-recorded", func(f *figures) { f.startups(recordedTraces()) })
	part("startups-synthetic", func(f *figures) { f.startups(syntheticTraces(seed)) })
	part("startups-held-out", func(f *figures) { f.startups(heldOutTraces(seed)) })
	part("models", (*figures).models)
	part("cpu", (*figures).cpu)
	for _, line := range summary {
		fmt.Println(line)
	}
}

// figures measures one part of the benchmark.
type figures struct {
	t       *testing.T
	part    string
	seed    uint64
	summary []string
}

// note adds a line to the summary.
func (f *figures) note(format string, args ...any) {
	f.summary = append(f.summary, fmt.Sprintf("%-18s  %s", f.part, fmt.Sprintf(format, args...)))
}

func (f *figures) suite(traces []trace) {
	var hours, foresightHours float64
	var turns, hpaTurns int
	for _, tr := range traces {
		for _, shape := range shapes {
			name, m, load := tr.name+", "+string(shape), tr.model(), tr.load(shape).Scattered(f.seed)
			results := f.table(name, m, load)
			ours := results["default set"]
			turns, hpaTurns = turns+ours.Turns, hpaTurns+results["hpa"].Turns
			if shape == backtest.Lines && m.Warmup > 0 {
				hours, foresightHours = hours+ours.InstanceHours, foresightHours+results["foresight"].InstanceHours
				f.note("%s: violations: %.2f %%", name, 100*ours.Violations)
				f.adversity(name, m, load)
			}
		}
	}
	f.note("lines: instance-hours ÷ foresight's: %.3f (%.0f to %.0f)", hours/foresightHours, hours, foresightHours)
	f.note("turns ÷ hpa's: %.2f (%d to %d)", float64(turns)/float64(hpaTurns), turns, hpaTurns)
}

// table prints and returns the result of each scaler on one load.
func (f *figures) table(name string, m backtest.Model, load backtest.Load) map[string]backtest.Result {
	results := map[string]backtest.Result{}
	var names []string
	add := func(name string, s backtest.Scaler) { names, results[name] = append(names, name), run(f.t, m, load, s) }
	add("default set", defaultSet())
	add("target alone", scalerOf(target))
	add("predictive 1%", scalerOf(predictive))
	for _, peer := range backtest.Peers() {
		add(peer, must(backtest.Peer(peer, backtest.PeerTarget)))
	}
	add("foresight", backtest.Foresight())
	fmt.Printf("\n%-22s   hours  ÷ foresight  default ÷ this  violations  above capacity  changes  turns\n", name)
	for _, name := range names {
		r := results[name]
		fmt.Printf("  %-20s %7.1f %12.2f %15.2f %9.3f %% %13.2f %% %8d %6d\n", name, r.InstanceHours,
			r.InstanceHours/results["foresight"].InstanceHours, results["default set"].InstanceHours/r.InstanceHours,
			100*r.Violations, 100*r.AboveCapacity, r.Changes, r.Turns)
	}
	if above := results["predictive 1%"].AboveCapacity; m.Warmup > 0 {
		f.note("%s: predictive is above capacity %.2f %% of the time", name, 100*above)
	}
	return results
}

// adversity compares violations with hpa's in worse conditions. Only our policies lose samples.
func (f *figures) adversity(name string, usual backtest.Model, load backtest.Load) {
	for _, c := range []struct {
		name   string
		change func(*backtest.Model)
	}{
		{"20 % less capacity", func(m *backtest.Model) { m.TrueShare = 0.8 }},
		{"5 % of samples missing", func(m *backtest.Model) { m.Missing = 0.05 }},
		{"starts of 10 s", func(m *backtest.Model) { m.Startup = 10 * time.Second }},
		{"starts of 180 s", func(m *backtest.Model) { m.Startup = 180 * time.Second }},
	} {
		m := usual
		c.change(&m)
		ours, hpa := run(f.t, m, load, defaultSet()), run(f.t, m, load, must(backtest.Peer("hpa", backtest.PeerTarget)))
		f.note("%s, %s: violations: %.3f %% to hpa's %.3f %% (%.2f × its hours)",
			name, c.name, 100*ours.Violations, 100*hpa.Violations, ours.InstanceHours/hpa.InstanceHours)
	}
}

func (f *figures) models() {
	for _, name := range []string{"worldcup98", "aws_elb_nab"} {
		tr := readTrace(name)
		for _, peer := range backtest.Peers() {
			if want, ok := referenceHours[name][peer]; ok {
				got := run(f.t, tr.model(), tr.load(backtest.Lines), must(backtest.Peer(peer, backtest.PeerTarget))).InstanceHours
				f.note("%s: hours of %s ÷ the reference's: %.3f (%.0f to %.0f)", name, peer, got/want, got, want)
			}
		}
	}
}

func (f *figures) cpu() {
	used := func() float64 {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			f.t.Fatal(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano()).Seconds()
	}
	tr := readTrace("aws_elb_nab")
	measure := func(name string, s backtest.Scaler) {
		before := used()
		run(f.t, backtest.DefaultModel(), tr.load(backtest.Lines).Scattered(f.seed), s)
		f.note("14 days, %s: %.2f s of CPU", name, used()-before)
	}
	measure("target", scalerOf(target))
	measure("predictive", scalerOf(predictive))
	measure("default set", defaultSet())
}
