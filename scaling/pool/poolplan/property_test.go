package poolplan_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling/pool/poolplan"
	"github.com/pacelinehq/paceline/sharding"
)

const tick = 10 * time.Second

func seeds() uint64 { return uint64(tier.Seeds(8, 8, 500)) }

// randomWorld has the groups g0 to g2 at size 0, with instances of different sizes.
func randomWorld(r *rand.Rand) *world {
	w := newWorld()
	w.Join, w.Startup, w.Stop = tick*time.Duration(1+r.IntN(9)), tick*time.Duration(r.IntN(4)), tick*time.Duration(r.IntN(4))
	w.pool.Min, w.pool.Rate, w.pool.Spare.CPU = r.IntN(3), 1+r.IntN(5), float64(r.IntN(3)*r.IntN(3))
	w.pool.Zones = []string{"a", "b", "c"}[:r.IntN(4)]

	for n := range r.IntN(3) {
		w.fixed(fmt.Sprint("n", n), "a")
	}
	if r.IntN(2) == 0 {
		w.AddGroup(fsm.Group{Name: "logs", EveryNode: true}, cores(0.5))
	}
	for n := range 3 {
		w.AddGroup(fsm.Group{Name: fmt.Sprint("g", n)}, cores(0.5*float64(1+r.IntN(4))))
	}
	return w
}

// play lets time pass, checks the bounds at every step, and returns how many decisions changed the pool.
func (w *world) play(t *testing.T, d time.Duration) (decisions int) {
	t.Helper()
	w.Store()
	for end := w.Now.Add(d); w.Now.Before(end); {
		for _, made := range w.Step(w.Now.Add(tick)) {
			if made.Changes() {
				decisions++
			}
			if len(made.Drain) > 0 && made.To < w.pool.Min {
				t.Fatalf("below min %d: %+v", w.pool.Min, made)
			}
		}

		recent := 0
		for _, m := range w.Machines {
			if w.Now.Sub(m.RequestedAt) < time.Minute {
				recent++
			}
		}
		if w.Paid() > w.pool.Max || recent > w.pool.RateOrDefault() {
			t.Fatalf("%d machines, %d of them in the last minute: %+v", w.Paid(), recent, w.pool)
		}
	}
	return decisions
}

func TestRandomLoadStaysInBoundsAndSettles(t *testing.T) {
	list := []uint64{491} // the reconciler's placement leaves less spare capacity than the sketch's
	for seed := range seeds() {
		list = append(list, seed)
	}

	for _, seed := range list {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 1))
			w := randomWorld(r)
			w.pool.Max = 3 + r.IntN(10)
			for range 20 {
				w.Apply(fsm.SetDesired{Group: fmt.Sprint("g", r.IntN(3)), To: r.IntN(10)})
				w.play(t, tick*time.Duration(1+r.IntN(90)))
			}

			w.play(t, 2*time.Hour)
			if n := w.play(t, 2*time.Hour); n > 0 {
				t.Errorf("%d decisions under steady load: %+v", n, w.pool.Status.Decisions)
			}
			for name, g := range w.State().Groups.All() {
				if w.Active(name) < g.Desired && w.Paid() < w.pool.Max && !g.EveryNode {
					t.Errorf("%s has %d of %d instances on %d machines", name, w.Active(name), g.Desired, w.Paid())
				}
			}

			w.pool.Spare = fsm.Resources{}
			for n := range 3 {
				w.Apply(fsm.SetDesired{Group: fmt.Sprint("g", n)})
			}
			if w.play(t, time.Hour); w.Paid() != w.pool.Min {
				t.Errorf("%d machines without load, min is %d", w.Paid(), w.pool.Min)
			}
		})
	}
}

func TestSwingingLoadDoesNotChurnMachines(t *testing.T) {
	const removeAfter = 10 * time.Minute
	for _, half := range []time.Duration{removeAfter / 2, removeAfter, removeAfter + time.Minute} {
		for seed := range seeds() {
			t.Run(fmt.Sprintf("half=%s/seed=%d", half, seed), func(t *testing.T) {
				r := rand.New(rand.NewPCG(seed, 2))
				w := randomWorld(r)
				w.pool.Max, w.pool.Rate = 20, 20
				low := r.IntN(4)
				high := low + 8 + r.IntN(8)

				swing := func(times int) (decisions int) {
					for n := range 2 * times {
						w.Apply(fsm.SetDesired{Group: "g0", To: []int{high, low}[n%2]})
						decisions += w.play(t, half)
					}
					return decisions
				}
				swing(4)
				if n := swing(6); n > 0 {
					t.Errorf("%d decisions after four swings: %+v", n, w.pool.Status.Decisions)
				}
			})
		}
	}
}

// BenchmarkPlan plans for 200 nodes with 10,000 instances of 100 groups, and a keyspace of 1,024 shards.
func BenchmarkPlan(b *testing.B) {
	for _, c := range []struct {
		name  string
		cores float64
		more  int
	}{{"full", 50, 0}, {"growing", 50, 10}, {"half-empty", 100, 0}, {"draining", 100, 0}} {
		b.Run(c.name, func(b *testing.B) {
			w := newWorld()
			w.pool.Max, w.pool.Resources = 300, fsm.Resources{CPU: c.cores, MemoryMiB: 1 << 20}
			w.nodes(200)
			w.keyspace(3)
			w.Apply(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "large"}})
			k, _ := w.State().Keyspaces.Get("large")
			plans, _ := sharding.PlanReplicas(w.State(), k, w.Now)
			w.Apply(fsm.PlanReplicas{Term: fsmtest.Term, Keyspace: k.Name, Plans: plans})

			for n := range 100 {
				w.AddGroup(fsm.Group{Name: fmt.Sprint("g", n), Desired: 100 + c.more}, cores(1))
			}
			for range 5 {
				w.Now = w.Now.Add(time.Minute)
				w.Reconcile()
			}
			if n := w.State().Instances.Len(); n != 10_000 {
				b.Fatalf("%d instances", n)
			}

			if c.name == "draining" {
				w.overdue()
				w.Store()
			}

			in := poolplan.Input{State: w.State(), Now: w.Now}
			var d poolplan.Decision
			for b.Loop() {
				d = poolplan.Plan(in)[0]
			}
			b.ReportMetric(float64(len(d.UnneededSince)), "unneeded")
		})
	}
}
