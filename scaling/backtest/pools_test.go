package backtest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling/backtest"
	"github.com/pacelinehq/paceline/scaling/pool/poolplan/plantest"
)

const (
	coresPerNode = 4 // an instance takes one
	joinTime     = time.Minute
)

// poolRun is how a group did whose nodes all come from one pool.
type poolRun struct {
	backtest.Result
	nodeHours float64
	machines  int // requested after the warm-up
}

// runOnPool plays a load with the default policies, on a pool that has default settings but for its spare cores.
func runOnPool(t *testing.T, m backtest.Model, load backtest.Load, spare float64) poolRun {
	t.Helper()
	f := plantest.New(load.Start.Add(-time.Hour))
	f.Join, f.Startup, f.Stop = joinTime, m.Startup, m.Drain
	f.Pools = []*fsm.NodePool{{
		Name: "workers", Max: 20, Resources: fsm.Resources{CPU: coresPerNode, MemoryMiB: 8192}, Spare: fsm.Resources{CPU: spare},
	}}
	f.Store()

	// The backtest begins with a group that is 70 % busy, so its nodes are there.
	size := max(m.MinSize, ceilDiv(int(load.PerSecond[0]), int(0.7*m.Capacity)))
	f.AddGroup(fsm.Group{Name: "web", Desired: size, MaxSize: m.MaxSize}, fsm.Template{Resources: fsm.Resources{CPU: 1, MemoryMiB: 1024}})
	for f.Now.Before(load.Start) {
		f.Step(f.Now.Add(time.Second))
	}

	var r poolRun
	scored, unscored, active := load.Start.Add(m.Warmup), f.Requested, size
	r.Result = run(t, m, load, defaultSet().Within(func(now time.Time, desired int) int {
		if desired != size {
			f.Now, size = now, desired
			f.Apply(fsm.SetDesired{Group: "web", To: desired})
		}
		if f.Step(now) != nil {
			active = f.Active("web")
		}

		if now.After(scored) {
			r.nodeHours += float64(f.Paid()) / 3600
		} else {
			unscored = f.Requested
		}
		return min(desired, active)
	}))
	r.machines = f.Requested - unscored
	return r
}

// foresightHours are the node-hours of a pool that knows the load, packs perfectly, and requests each node a lead
// time before [backtest.Model.Need] calls for one of its instances.
func foresightHours(m backtest.Model, load backtest.Load, lead time.Duration) (hours float64) {
	nodes := make([]int, len(load.PerSecond))
	for second, arrived := range load.PerSecond {
		need := ceilDiv(m.Need(float64(arrived)), coresPerNode)
		for before := max(0, second-int(lead.Seconds())); before <= second; before++ {
			nodes[before] = max(nodes[before], need)
		}
	}

	for _, n := range nodes[int(m.Warmup.Seconds()):] {
		hours += float64(n) / 3600
	}
	return hours
}

func ceilDiv(a, b int) int { return (a + b - 1) / b }

// TestPoolFigures is `make bench-pools`.
func TestPoolFigures(t *testing.T) {
	tier.Require(t, tier.Bench)

	fmt.Printf("%-22s %5s %10s %9s %6s %7s %6s %10s %11s %8s\n",
		"trace", "spare", "node-hours", "foresight", "ratio", "minimum", "ratio", "violations", "fixed fleet", "machines")
	for _, tr := range recordedTraces() {
		for _, shape := range shapes {
			m, smooth := tr.model(), tr.load(shape)
			load := smooth.Scattered(1)
			foresight, minimum := foresightHours(m, load, joinTime+m.Startup), foresightHours(m, smooth, 0)
			fixed := run(t, m, load, defaultSet())

			for _, spare := range []float64{0, coresPerNode} {
				r := runOnPool(t, m, load, spare)
				fmt.Printf("%-22s %5.0f %10.1f %9.1f %6.2f %7.1f %6.2f %8.2f %% %9.2f %% %8d\n", tr.name+", "+string(shape), spare,
					r.nodeHours, foresight, r.nodeHours/foresight, minimum, r.nodeHours/minimum, 100*r.Violations, 100*fixed.Violations, r.machines)
			}
		}
	}
}

func TestWaitingForNodesCostsRequestsUnlessThereIsSpare(t *testing.T) {
	m := backtest.DefaultModel()
	load := must(backtest.NewLoad(monday, 10*time.Minute, []float64{250, 550, 550}, backtest.Steps))

	fixed, bare, spare := run(t, m, load, defaultSet()), runOnPool(t, m, load, 0), runOnPool(t, m, load, 24)
	if bare.Violations < 1.5*fixed.Violations || spare.Violations > 1.1*fixed.Violations {
		t.Errorf("violations: %.3f on a fixed fleet, %.3f on a pool, %.3f with spare", fixed.Violations, bare.Violations, spare.Violations)
	}
	if bare.nodeHours >= spare.nodeHours || bare.machines == 0 {
		t.Errorf("%.2f node-hours and %d machines, and %.2f node-hours with spare", bare.nodeHours, bare.machines, spare.nodeHours)
	}
}
