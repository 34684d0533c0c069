package sharding_test

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/sharding/ownership/shardtrial"
)

// deploy begins a rollout with default settings in a group of some size. check is the new version's traffic check, or nil.
func (f *loadedFleet) deploy(size int, check *fsm.HealthCheck) {
	f.t.Helper()
	f.Must(fsm.SetDesired{Group: "workers", To: size})
	old, _ := f.State().Groups.Get("workers")
	g := *old
	g.Version++
	template := fsm.Template{Name: g.Template, Driver: "process", Command: fsm.SampleCommand, Args: []string{strconv.Itoa(g.Version)}, TrafficCheck: check}
	f.Must(fsm.PutTemplate{Template: template}, fsm.PutGroup{Group: g})

	if shardtrial.Of(f.State(), "workers") == nil {
		f.t.Fatal("the rollout has no trial")
	}
}

// layout returns the shards of each owner.
func (f *loadedFleet) layout() map[string][]int {
	layout := map[string][]int{}
	for id := range f.counts() {
		layout[id] = f.shardsOf(id)
	}
	return layout
}

// yielder returns an instance that had shards, and has none now.
func (f *loadedFleet) yielder(before map[string][]int) string {
	f.t.Helper()
	for id := range before {
		if len(f.shardsOf(id)) == 0 {
			return id
		}
	}
	f.t.Fatalf("nobody has yielded: %v", f.counts())
	return ""
}

func TestAReplacementGetsTheShardsOfItsPredecessor(t *testing.T) {
	for name, rates := range map[string]func(*loadedFleet) map[int]float64{
		"one key at the first": func(f *loadedFleet) map[int]float64 { return map[int]float64{f.shardsOf("i01")[0]: 2} },
		"one key at the last":  func(f *loadedFleet) map[int]float64 { return map[int]float64{f.shardsOf("i02")[0]: 2} },
		"an even load":         func(*loadedFleet) map[int]float64 { return evenRates(64, 1) },
		"a skewed load":        func(f *loadedFleet) map[int]float64 { return f.skewedRates(rand.New(rand.NewPCG(3, 97)), 5000) },
	} {
		for _, size := range []int{2, 6} {
			t.Run(name+","+strconv.Itoa(size), func(t *testing.T) {
				withLoadedFleet(t, 64, size, func(f *loadedFleet) {
					f.setRates(rates(f))
					f.run(untilRelief)
					f.deploy(size, nil)

					moved := 0
					for range size {
						before := f.layout()
						added := f.add()
						moved += f.run(time.Minute)
						old := f.yielder(before)
						if got := f.shardsOf(added); !slices.Equal(got, before[old]) {
							t.Errorf("%s has %v, but %s had %v", added, got, old, before[old])
						}
						f.Drain(old, fsm.Healthy)
					}
					if moved += f.run(2 * time.Minute); moved != 64 {
						t.Errorf("%d handovers for 64 shards", moved)
					}
				})
			})
		}
	}
}

func TestAHandBackRestoresThePlacementByLoad(t *testing.T) {
	withLoadedFleet(t, 64, 2, func(f *loadedFleet) {
		f.setRates(map[int]float64{f.shardsOf("i02")[0]: 2})
		f.run(time.Minute)
		before := f.layout()
		f.deploy(2, nil)
		added := f.add()
		f.run(time.Minute)
		f.yielder(before)

		r := f.State().ActiveRollout("workers")
		progress := r.RolloutProgress
		progress.HandBack = fsm.HandBack{Since: f.Now(), From: added}
		f.Must(fsm.AdvanceRollout{Group: "workers", Revision: r.Revision, Term: fsmtest.Term, RolloutProgress: progress})
		f.run(time.Minute)
		if !maps.EqualFunc(f.layout(), before, slices.Equal) {
			t.Errorf("the owners have %v", f.counts())
		}
	})
}

func TestAScaleInDuringARolloutDoesNotSwampTheFirstNewInstance(t *testing.T) {
	for name, rates := range map[string]map[int]float64{"requests": evenRates(120, 1), "idle shards": {0: 2}} {
		withLoadedFleet(t, 120, 12, func(f *loadedFleet) {
			f.setRates(rates)
			f.run(time.Minute)
			before := f.layout()
			f.deploy(12, nil)
			added := f.add()
			f.run(time.Minute)
			f.Drain(f.yielder(before), fsm.Healthy)

			f.Must(fsm.SetDesired{Group: "workers", To: 6})
			f.Must(fsm.StopInstances{Instances: slices.Sorted(maps.Keys(f.counts()))[:6], Cause: "test"})
			f.run(time.Minute)
			if got := len(f.shardsOf(added)); got > 26 {
				t.Errorf("with %s, one of 6 owners has %d of 120 shards", name, got)
			}
		})
	}
}

// The new version passes its traffic check only once it has a shard.
func TestATrialByLoadTakesALightShardAndLeadsToAFullPart(t *testing.T) {
	for name, grownTo := range map[string]int{"a replacement": 2, "an additional instance": 3} {
		t.Run(name, func(t *testing.T) {
			withLoadedFleet(t, 48, 2, func(f *loadedFleet) {
				rates := evenRates(48, 1)
				rates[f.shardsOf("i01")[0]], rates[f.shardsOf("i02")[0]] = 20, 20
				f.setRates(rates)
				f.run(time.Minute)
				f.deploy(grownTo, &fsm.HealthCheck{Type: fsm.CheckTCP})

				added := f.add()
				f.ReportTraffic(added, fsm.CheckFailing)
				f.wantNoMoves("to an instance that fails its traffic check", time.Minute)
				moved := f.run(75 * time.Second)
				if got := f.shardsOf(added); len(got) != 1 || rates[got[0]] != 1 {
					t.Fatalf("its trial is with %v", got)
				}

				f.ReportTraffic(added, fsm.CheckPassing)
				moved += f.run(time.Minute)
				if got := len(f.shardsOf(added)); got != moved || got < 16 {
					t.Errorf("it has %d shards after %d handovers", got, moved)
				}
			})
		})
	}
}
