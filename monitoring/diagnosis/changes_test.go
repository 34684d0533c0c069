package diagnosis_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func TestInstancesThatLackDifferentResourcesShareNoCause(t *testing.T) {
	forSeeds(t, "descriptors and CPU", func(w *workload) {
		allBecome(stream{perSecond: 4, takes: 3 * time.Second}, 0)(w)
		w.uses = func(id string, _ int) []client.ResourceUse {
			if id == "web-3" {
				return use(id, client.ResourceCPU, 950)
			}
			return use(id, client.ResourceDescriptors, 950)
		}

		w.run(time.Minute)
		if v := w.verdict("web"); v.Symptom == "" || v.CapacityHelps || strings.Contains(v.Cause, "CPU") {
			w.t.Errorf("the verdict is %+v", v)
		}
	})
}

func TestQueueOnBusyNodesKeepsTheHintOfItsVerdict(t *testing.T) {
	forSeeds(t, "CPU", func(w *workload) {
		allBecome(stream{perSecond: 3, takes: 5 * time.Second}, 15)(w)
		w.reportAll(func(r *diagnosis.Report) {
			r.Machine = &diagnosis.Machine{Pressure: map[string]time.Time{"cpu_pressure": w.in.Now}}
		})

		w.run(time.Minute)
		p := w.findingWith("requests_waiting")
		contains(w.t, p.Cause.Code, "cpu_pressure")
		contains(w.t, p.Hint, "or add a node")
	})
}

func TestSlowGroupsThatNeedEachOtherDoNotBlameEachOther(t *testing.T) {
	for lead, want := range map[time.Duration]string{0: client.PlaceOutside, 30 * time.Second: client.PlaceDependency} {
		c := newCluster(t)
		c.putLinked("pong")
		c.putLinked("ping", "pong")
		row, _ := c.State().Groups.Get("pong")
		pong := *row
		pong.StartAfter = []fsm.Dependency{{Group: "ping"}}
		c.Must(fsm.PutGroup{Group: pong})
		c.runOn("ping", "n1")
		c.runOn("pong", "n2")
		w := c.workload(1, each(stream{perSecond: 20, takes: 20 * ms}, "ping-1", "pong-1")...)
		w.run(10 * time.Minute)

		w.streams[0].takes = time.Second
		w.run(lead)
		w.streams[1].takes = time.Second
		w.run(time.Minute)
		if first, second := w.verdict("ping"), w.verdict("pong"); first.Place != client.PlaceOutside || second.Place != want {
			t.Errorf("with a lead of %s, the causes are %q and %q", lead, first.Cause, second.Cause)
		}
	}
}
