package diagnosis_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/elapsed"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/witness"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/monitoring/nodereport"
)

const ms = time.Millisecond

var healthy = stream{perSecond: 4, takes: 20 * ms}

// forSeeds runs a story with several sequences of random arrivals, after two healthy minutes of web.
func forSeeds(t *testing.T, name string, story func(*workload)) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
			w := newCluster(t).workload(seed, allOfWeb(healthy)...)
			if codes := w.run(2 * time.Minute); len(codes) > 0 {
				t.Fatalf("a healthy group has %v", codes)
			}
			story(w)
		})
	}
}

// becomes gives the first instance of web another stream.
func becomes(s stream) func(*workload) {
	return func(w *workload) { w.streams[0] = each(s, "web-1")[0] }
}

func allBecome(s stream, waiting uint64) func(*workload) {
	return func(w *workload) { w.streams, w.waiting = allOfWeb(s), waiting }
}

func use(instance, resource string, used int) []client.ResourceUse {
	return []client.ResourceUse{{Instance: instance, Resource: resource, Used: int64(used), Limit: 1000}}
}

func (w *workload) reportAll(change func(*diagnosis.Report)) {
	for node, r := range w.in.Reports {
		change(&r)
		w.in.Reports[node] = r
	}
}

func TestVerdicts(t *testing.T) {
	slow := stream{perSecond: 4, takes: 3 * time.Second}
	for name, tt := range map[string]struct {
		fault       func(*workload)
		findings    []string
		place, text string
		helps       bool
		avoided     []string
	}{
		"all become slower": {
			fault: allBecome(slow, 0), findings: []string{"requests_slow web"}, place: client.PlaceOutside, text: "outside the group",
		},
		"one instance is slow": {
			fault: becomes(stream{perSecond: 4, takes: 800 * ms}), findings: []string{"requests_slow web"},
			place: client.PlaceInstance, text: "instance web-1 on node n1 is far slower", avoided: []string{"web-1"},
		},
		"two of three are slow": {
			fault: func(w *workload) {
				w.streams[0].takes, w.streams[1].takes = 500*ms, 900*ms
			},
			findings: []string{"requests_slow web"}, place: client.PlaceInstance, text: "also slow: web-1", avoided: []string{"web-2", "web-1"},
		},
		"all are slow, and one even more": {
			fault: func(w *workload) {
				allBecome(slow, 0)(w)
				w.streams[0].takes *= 8
			},
			findings: []string{"requests_slow web"}, place: client.PlaceOutside,
		},
		"the slow one has the load": {
			fault: becomes(stream{perSecond: 16, takes: 800 * ms}), findings: []string{"requests_slow web"}, place: client.PlaceTiedLoad, text: "times their requests",
		},
		"the slow one is out of CPU": {
			fault: func(w *workload) {
				w.streams[0].takes = time.Second
				w.uses = func(id string, _ int) []client.ResourceUse {
					return use(id, client.ResourceCPU, map[string]int{"web-1": 990}[id])
				}
			},
			findings: []string{"requests_slow web"}, place: client.PlaceInstance, text: "which uses nearly all its CPU", avoided: []string{"web-1"},
		},
		"all are out of CPU": {
			fault: func(w *workload) {
				allBecome(slow, 0)(w)
				w.uses = func(id string, step int) []client.ResourceUse {
					return use(id, client.ResourceCPU, 1000-300*(step%4/3))
				}
			},
			findings: []string{"requests_slow web"}, place: client.PlaceProgram, text: "all their CPU", helps: true,
		},
		"more load queues": {
			fault: allBecome(stream{perSecond: 8, takes: 3 * time.Second}, 30), findings: []string{"requests_waiting web", "requests_slow web"},
			place: client.PlaceLoad, text: "is overloaded", helps: true,
		},
		"more load queues, although the group has grown": {
			fault: func(w *workload) {
				w.Must(fsm.SetDesired{Group: "web", To: 6})
				w.streams, w.waiting = each(slow, "web-1", "web-2", "web-3", w.launch("n1"), w.launch("n2"), w.launch("n3")), 30
			},
			findings: []string{"requests_waiting web", "requests_slow web"}, place: client.PlaceLoad, helps: true,
		},
		"more load queues at one instance, and the others are idle": {
			fault: func(w *workload) {
				w.streams, w.waiting = each(stream{perSecond: 24, takes: 3 * time.Second}, "web-1"), 30
			},
			findings: []string{"requests_waiting web", "requests_slow web"}, place: client.PlaceTiedLoad, text: "web-1 on node n1 gets nearly all",
		},
		"a slow database makes them queue": {
			fault: allBecome(stream{perSecond: 3, takes: 5 * time.Second}, 15), findings: []string{"requests_waiting web", "requests_slow web"},
			place: client.PlaceOutside, text: "has a queue",
		},
		"clients repeat what times out": {
			fault: allBecome(stream{perSecond: 12, errors: 1, cause: "timeout"}, 0), findings: []string{"requests_failing web"},
			text: "times the usual one",
		},
		"all time out, and enter through one node": {
			fault: func(w *workload) {
				w.entries = []string{"n1"}
				w.run(30 * time.Minute)
				allBecome(stream{perSecond: 4, errors: 1, cause: "timeout"}, 0)(w)
			},
			findings: []string{"requests_failing web"}, place: client.PlaceOutside,
		},
		"a node that has no past does not add load": {
			fault: func(w *workload) {
				allBecome(slow, 0)(w)
				w.pasts["n2"], w.pasts["n3"] = nil, nil
			},
			findings: []string{"requests_slow web"},
		},
		"few clients wait for each response": {
			fault: func(w *workload) {
				w.streams = append(allOfWeb(stream{perSecond: 20, takes: 20 * ms}), allOfWeb(stream{perSecond: 0.5, takes: 150 * ms})...)
				w.run(5 * time.Minute)
				allBecome(stream{perSecond: 0.4, takes: 3 * time.Second}, 0)(w)
			},
			findings: []string{"requests_slow web"}, place: client.PlaceOutside,
		},
		"more load, which does not queue": {
			fault: allBecome(stream{perSecond: 8, takes: 3 * time.Second}, 0), findings: []string{"requests_slow web"}, text: "times the usual one",
		},
		"a program that uses several cores is not out of CPU": {
			fault: func(w *workload) {
				allBecome(slow, 0)(w)
				w.uses = func(id string, _ int) []client.ResourceUse { return use(id, client.ResourceCPU, 2000) }
			},
			findings: []string{"requests_slow web"}, place: client.PlaceOutside,
		},
		"all fail": {
			fault: allBecome(stream{perSecond: 4, errors: 1}, 0), findings: []string{"requests_failing web"}, place: client.PlaceOutside,
		},
		"one fails a third of its requests": {
			fault: becomes(stream{perSecond: 8, takes: 20 * ms, errors: 0.25}), findings: []string{"requests_failing web"},
			place: client.PlaceInstance, text: "instance web-1 on node n1 has nearly all errors",
		},
		"two fail on one node": {
			fault: func(w *workload) {
				w.Must(fsm.SetDesired{Group: "web", To: 4})
				w.streams = append(w.streams, stream{instance: w.launch("n1"), perSecond: 4, takes: 20 * ms, errors: 0.25})
				w.streams[0].errors = 0.25
			},
			findings: []string{"requests_failing web"}, place: client.PlaceNode, text: "its instances on node n1",
		},
		"all fail alike, and one has most requests": {
			fault: func(w *workload) {
				w.streams = each(stream{perSecond: 2, takes: 20 * ms, errors: 0.2}, "web-1", "web-2", "web-3")
				w.streams[0].perSecond = 40
			},
			findings: []string{"requests_failing web"}, text: "times the usual one",
		},
		"two fail": {
			fault: func(w *workload) {
				w.streams[0].errors, w.streams[1].errors = 0.25, 0.25
			},
			findings: []string{"requests_failing web"}, place: client.PlaceOutside,
		},
		"commits are slow": {
			fault: func(w *workload) {
				allBecome(stream{perSecond: 4, takes: 20 * ms, commit: 5 * ms}, 0)(w)
				w.run(time.Minute)
				allBecome(stream{perSecond: 4, takes: 615 * ms, commit: 600 * ms}, 0)(w)
			},
			findings: []string{"requests_slow web"}, place: client.PlaceStorage, text: "the commits of its turns take",
		},
		"they queue at a key": {
			fault: func(w *workload) {
				allBecome(slow, 0)(w)
				w.reportAll(func(r *diagnosis.Report) { r.LongQueues = map[string]durablekeys.LongQueues{"web": {Keys: 1}} })
			},
			findings: []string{"requests_slow web"}, place: client.PlaceKey,
		},
	} {
		forSeeds(t, name, func(w *workload) {
			t := w.t
			tt.fault(w)
			w.run(time.Minute)
			first, v := w.expect(tt.findings...)[0], w.verdict("web")
			contains(t, first.Message, tt.text)
			if advises := strings.Contains(first.Hint, "add instances"); advises != tt.helps {
				t.Errorf("the hint is %q", first.Hint)
			}
			if v.Place != tt.place || v.CapacityHelps != tt.helps {
				t.Errorf("the verdict is %q, and capacity helps: %t; %s", v.Place, v.CapacityHelps, first.Message)
			}
			if result := w.diagnose(); !slices.Equal(result.SlowInstances["web"], tt.avoided) || len(result.FailingInstances) > 0 {
				t.Errorf("%v are to be avoided, and %v replaced", result.SlowInstances, result.FailingInstances)
			}

			w.run(15 * time.Minute)
			if later := w.expect(tt.findings...)[0]; first.Code != "requests_failing" && !later.Since.Equal(first.Since) {
				t.Errorf("its start moved from %s to %s", first.Since, later.Since)
			}

			w.streams, w.waiting, w.uses = allOfWeb(healthy), 0, nil
			w.run(time.Minute)
			w.expect()
		})
	}
}

func TestHealthyGroupsAreNotSlow(t *testing.T) {
	for name, change := range map[string]func(*workload){
		"a heavy tenant at all instances": func(w *workload) {
			w.streams = append(w.streams, allOfWeb(stream{perSecond: 3, takes: 5 * time.Second})...)
		},
		"a heavy tenant with most requests": func(w *workload) {
			w.streams = append(w.streams, allOfWeb(stream{perSecond: 30, takes: 2 * time.Second})...)
		},
		"a heavy tenant with half of the requests at night": func(w *workload) {
			w.streams = append(allOfWeb(stream{perSecond: 1.5, takes: 20 * ms}), allOfWeb(stream{perSecond: 1.5, takes: 5 * time.Second})...)
		},
		"a heavy tenant at one instance": func(w *workload) {
			w.streams = append(w.streams, stream{instance: "web-1", perSecond: 4, takes: 5 * time.Second})
		},
		"an instance has only that tenant": func(w *workload) {
			w.streams[0].takes = 5 * time.Second
			w.reportAll(func(r *diagnosis.Report) {
				r.Clients = map[string]witness.Seen{"web-1": {Served: []witness.Sighting{{Client: 7}, {Client: 8, Age: time.Hour}}}}
			})
		},
		"only the long polls remain at night": func(w *workload) {
			polls := allOfWeb(stream{perSecond: 2, takes: 25 * time.Second})
			w.streams = append(w.streams, polls...)
			w.run(time.Hour)
			w.streams = polls
		},
		"slower, but still quick":  allBecome(stream{perSecond: 4, takes: 60 * ms}, 0),
		"ten times the load":       allBecome(stream{perSecond: 40, takes: 25 * ms}, 0),
		"a few very slow requests": allBecome(stream{perSecond: 0.02, takes: 10 * time.Second}, 0),
		"a new instance warms up": func(w *workload) {
			w.Must(fsm.SetDesired{Group: "web", To: 4})
			w.streams = append(w.streams, stream{instance: w.launch("n1"), perSecond: 4, takes: 2 * time.Second})
			if codes := w.run(55 * time.Second); len(codes) > 0 {
				w.t.Errorf("it has %v", codes)
			}
			w.streams[3].takes = 20 * ms
		},
		"all instances warm up": func(w *workload) {
			for k, node := range w.entries {
				w.fail(w.streams[k].instance, "exit status 1")
				w.streams[k] = stream{instance: w.launch(node), perSecond: 4, takes: 2 * time.Second}
			}
			if codes := w.run(55 * time.Second); codes["requests_slow"] {
				w.t.Errorf("it has %v", codes)
			}
			for k := range w.streams {
				w.streams[k].takes = 20 * ms
			}
		},
		"one zone is far away": func(w *workload) {
			w.Must(fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: 1, Zone: "far", Drivers: []string{"process"}, API: "127.0.0.1:7700", Resources: fsm.Resources{CPU: 64, MemoryMiB: 1 << 20}}})
			w.streams[0].takes = 180 * ms
		},
	} {
		forSeeds(t, name, func(w *workload) {
			change(w)
			if codes := w.run(10 * time.Minute); codes["requests_slow"] || len(w.diagnose().SlowInstances) > 0 {
				w.t.Errorf("it has had %v", codes)
			}
		})
	}
}

func TestSlowNodeExplainsItsGroups(t *testing.T) {
	c := newShop(t)
	w := c.workload(1, each(healthy, "web-1", "web-2", "web-3", "app-1", "app-2", "app-3")...)
	w.run(time.Minute)

	c.Must(fsm.SetDesired{Group: "db", To: 2})
	c.Run("db", "db-2", "n3", fsmtest.Address, fsm.Healthy)
	w.streams[2].takes = 800 * ms
	w.run(time.Minute)
	w.expect("requests_slow web")

	w.streams[5].takes = 800 * ms
	w.run(time.Minute)
	found := w.expect("node_slow n3", "requests_slow app", "requests_slow web")
	contains(t, found[0].Message, "groups app, web take far longer than their peers; instance db-2 of group db started there just before")
	if v := w.verdict("web"); found[2].Cause.Code != "node_slow" || v.Place != client.PlaceNode || !slices.Equal(v.Instances, []string{"web-3"}) {
		t.Errorf("the cause is %+v, and the verdict %+v", found[2].Cause, v)
	}
}

func TestNodeIsNotSlowForTheLoadOfItsInstances(t *testing.T) {
	w := newShop(t).workload(1, each(healthy, "web-1", "web-2", "web-3", "app-1", "app-2", "app-3")...)
	w.run(time.Minute)
	for _, k := range []int{2, 5} {
		w.streams[k].perSecond, w.streams[k].takes = 16, 800*ms
	}

	w.run(time.Minute)
	w.expect("requests_slow app", "requests_slow web")
}

func TestSlownessAndLimitsAreNoProblemsOfVersions(t *testing.T) {
	w := newShop(t).workload(1, each(healthy, "web-1", "web-2", "web-3", "app-1", "app-2", "app-3")...)
	w.run(time.Minute)
	w.streams[2].takes, w.streams[5].takes = 800*ms, 800*ms
	w.uses = func(id string, _ int) []client.ResourceUse {
		return use(id, client.ResourceDescriptors, map[string]int{"web-3": 900}[id])
	}

	w.run(time.Minute)
	w.expect("node_slow n3", "requests_slow app", "requests_slow web", "instance_limit_near web")
	if problems := nodereport.ProblemsOfVersions(w.diagnose()); len(problems) > 0 {
		t.Errorf("a watch would act on %+v", problems)
	}
}

func TestSlowDependencyExplainsItsClients(t *testing.T) {
	c := newShop(t)
	w := c.workload(1, each(healthy, "db-1", "api-1", "api-2", "app-1", "app-2", "app-3")...)
	w.run(2 * time.Minute)
	for k := range w.streams {
		w.streams[k].takes = time.Second
	}

	w.run(time.Minute)
	found := w.expect("requests_slow api", "requests_slow app", "requests_slow db")
	contains(t, found[1].Message, "group api, on which it depends, is slow too")
	contains(t, found[2].Message, "in its only instance, or outside the group")
	want := client.ProblemRef{Code: "requests_slow", Name: "db"}
	if found[0].Cause != want || found[1].Cause != want {
		t.Errorf("the causes are %+v and %+v", found[0].Cause, found[1].Cause)
	}

	w.streams[3].errors, w.streams[4].errors, w.streams[5].errors = 0.2, 0.2, 0.2
	w.run(time.Minute)
	if p := w.findingWith("requests_failing"); p.Cause != want {
		t.Errorf("the errors of a client that gives up are %+v", p)
	}
}

func TestPastIsFrozenUntilADeployOrForADay(t *testing.T) {
	slowDown := func(t *testing.T) *workload {
		w := newCluster(t).workload(1, allOfWeb(healthy)...)
		w.run(2 * time.Minute)
		w.streams = allOfWeb(stream{perSecond: 4, takes: time.Second})
		w.run(10 * time.Minute)
		w.expect("requests_slow web")
		return w
	}

	t.Run("day", func(t *testing.T) {
		w := slowDown(t)
		w.in.Now = w.in.Now.Add(23 * time.Hour)
		w.run(45 * time.Minute)
		w.expect("requests_slow web")
		w.run(10 * time.Minute)
		w.expect()
	})
	t.Run("deploy", func(t *testing.T) {
		w := slowDown(t)
		w.BeginRollout("web")
		w.run(2 * time.Minute)
		if result := w.diagnose(); len(result.SlowSince) > 0 {
			t.Errorf("still slow: %v", result.SlowSince)
		}
	})
	t.Run("restarts", func(t *testing.T) {
		w := slowDown(t)
		w.pasts = map[string]diagnosis.Past{"n1": nil, "n2": nil, "n3": nil}
		w.run(diagnosis.Step)
		w.expect()
		if !w.diagnose().Unknown("requests_slow", "web") {
			t.Error("without a past, the finding has ended")
		}
	})
}

func TestGroupThatWasAlwaysOverloadedHasNoPast(t *testing.T) {
	w := newCluster(t).workload(1, allOfWeb(stream{perSecond: 4, takes: 3 * time.Second})...)
	w.waiting = 30
	w.run(10 * time.Minute)
	contains(t, w.expect("requests_waiting web")[0].Hint, "add instances")
}

func TestLimits(t *testing.T) {
	memory := func(first, others func(step int) int) func(string, int) []client.ResourceUse {
		return func(id string, step int) []client.ResourceUse {
			if id == "web-1" {
				return use(id, client.ResourceMemory, min(first(step), 1000))
			}
			return use(id, client.ResourceMemory, min(others(step), 1000))
		}
	}
	level := func(used int) func(int) int { return func(int) int { return used } }
	warmUp := func(step int) int { return min(100+20*step, 750) }

	for name, tt := range map[string]struct {
		uses func(string, int) []client.ResourceUse
		// after is when the finding must be there; 0 for never.
		after time.Duration
	}{
		"one leaks in minutes": {memory(func(step int) int { return 280 + 22*step }, level(280)), 80 * time.Second},
		"all leak in hours":    {memory(func(step int) int { return 500 + step/10 }, func(step int) int { return 500 + step/10 }), 255 * time.Minute},
		"descriptors leak":     {func(id string, step int) []client.ResourceUse { return use(id, client.ResourceDescriptors, 40+50*step) }, 70 * time.Second},
		"descriptors are used": {func(id string, _ int) []client.ResourceUse { return use(id, client.ResourceDescriptors, 850) }, diagnosis.Step},
		"a full, level heap":   {uses: memory(level(950), level(300))},
		"garbage":              {uses: memory(func(step int) int { return 600 + 100*(step%4) }, level(300))},
		"ever more garbage":    {uses: memory(func(step int) int { return 600 + 5*step*(step%3/2) }, level(300))},
		"all heaps warm up":    {uses: memory(warmUp, warmUp)},
		"busy CPUs":            {uses: func(id string, _ int) []client.ResourceUse { return use(id, client.ResourceCPU, 990) }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newCluster(t).workload(1)
			w.uses = tt.uses
			if tt.after > 0 {
				w.run(tt.after)
				found := w.expect("instance_limit_near web")[0]
				contains(t, found.Message, "instance web-1 on node n1 is running out of")
				if advisesStop := strings.Contains(found.Hint, "instance stop"); advisesStop != (name == "one leaks in minutes") {
					t.Errorf("the hint is %q", found.Hint)
				}
			} else if codes := w.run(20 * time.Minute); len(codes) > 0 {
				t.Errorf("it has had %v", codes)
			}

			if first := w.verdict("web").Resources[0]; first.Near != (tt.after > 0) {
				t.Errorf("the verdict disagrees with the status: %+v", first)
			}
		})
	}
}

func TestAFullResourceIsNearBesideASymptom(t *testing.T) {
	w := newCluster(t).workload(1, allOfWeb(healthy)...)
	w.uses = func(id string, _ int) []client.ResourceUse {
		return use(id, client.ResourceCPU, map[string]int{"web-1": 850}[id])
	}
	w.run(2 * time.Minute)
	w.streams[0].takes = time.Second
	w.run(time.Minute)

	if uses := w.verdict("web").Resources; !uses[0].Near || uses[1].Near {
		t.Errorf("only the first should be near its limit: %+v", uses)
	}
}

func TestNodeNearsALimit(t *testing.T) {
	c := newCluster(t)
	r := c.in.Reports["n2"]
	r.Resources = use("", client.ResourceDisk, 850)
	c.in.Reports["n2"] = r
	c.expect()

	r.Resources[0].FullInSeconds = 600
	contains(t, c.expect("node_limit_near n2")[0].Message, "85% of its disk space, and a steady rise will reach the limit in about 10m")
}

func TestDeployExplainsWhatBeginsWithIt(t *testing.T) {
	w := newCluster(t).workload(1, allOfWeb(healthy)...)
	w.run(2 * time.Minute)
	w.BeginRollout("web")
	w.streams = allOfWeb(stream{perSecond: 4, takes: time.Second})
	w.run(time.Minute)
	if v := w.verdict("web"); v.Place != client.PlaceDeploy || !strings.Contains(v.Hint, "paceline group rollback web") {
		t.Errorf("the verdict is %+v", v)
	}
}

func TestLateWorkWithSlowerHandlersGetsNoCapacity(t *testing.T) {
	c := newDurableCluster(t)
	row, past := diagnosis.StageRow("lots", durablekeys.KindAlarm, "program"), diagnosis.Past{}
	for takes, want := range []string{"add instances", "look for a slow dependency"} {
		c.send(func(node string, _ int) diagnosis.Sample {
			var m elapsed.Meter
			for range 10 {
				m.Observe(20*ms + time.Duration(takes)*time.Second)
			}
			s := diagnosis.Sample{End: c.in.Now.Unix(), Parts: map[string]diagnosis.Flow{row: {Requests: 10, Times: m.Take()}}}
			if node == "n1" {
				r := c.in.Reports[node]
				r.Usual = past.Observe(s, c.State(), nil)
				c.in.Reports[node] = r
			}
			return s
		})
		c.pass(time.Minute)
		c.reportWork("n2", durablekeys.KindAlarm, diagnosis.Work{Late: time.Minute})
		contains(t, c.findingsOfLots()["alarms_late"].Hint, want)
	}
}

func TestLoadThatWasServedWellExplainsNoQueue(t *testing.T) {
	w := newCluster(t).workload(1, allOfWeb(healthy)...)
	w.run(20 * time.Minute)
	w.streams = allOfWeb(stream{perSecond: 12, takes: 20 * ms})
	w.run(3 * time.Minute)

	allBecome(stream{perSecond: 12, takes: 3 * time.Second}, 30)(w)
	w.run(time.Minute)
	if v := w.verdict("web"); v.Place != client.PlaceOutside {
		t.Errorf("the verdict is %+v", v)
	}
}
