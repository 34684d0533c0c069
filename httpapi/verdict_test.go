package httpapi_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// holdShop makes the group shop, whose policy needs more than its maximum.
func (a *api) holdShop() {
	a.cluster.Must(
		fsm.PutTemplate{Template: fsm.Template{Name: "shop", Driver: "process", Command: fsm.SampleCommand}},
		fsm.PutGroup{Group: fsm.Group{Name: "shop", Template: "shop", MaxSize: 2, Desired: 2, Service: &fsm.Service{Hosts: []string{"shop.test"}}}},
		fsm.PutPolicy{Policy: fsm.Policy{Group: "shop", Name: "load", Type: fsm.PolicyTarget, Metric: "requests", Target: 10}},
	)

	s := a.cluster.State()
	g, _ := s.Groups.Get("shop")
	o := fsm.Observation{
		At: a.cluster.Now(), Interval: fsm.Duration(diagnosis.Step), Serving: 2, Readings: []fsm.Reading{{Metric: "requests", Value: 50, Total: 100}},
	}
	round := fsm.RecordRound{Term: fsmtest.Term, Revision: s.Revision()}
	round.Add("shop", new(policy.Decide(new(s.BasisOf(g)), &o)), "the load")
	a.cluster.Must(round)
}

// withShopTraffic reports half a minute of equal steps.
func withShopTraffic(step diagnosis.Flow) func(*httpapi.Config) {
	return func(c *httpapi.Config) {
		now := c.Cluster.Now
		c.Evidence = func(context.Context) diagnosis.Evidence {
			r := diagnosis.Report{At: now()}
			for ago := 30 * time.Second; ago >= 0; ago -= diagnosis.Step {
				end := now().Add(-ago).Truncate(diagnosis.Step).Unix()
				r.Samples = diagnosis.AppendSample(r.Samples, diagnosis.Sample{End: end, Groups: map[string]diagnosis.Flow{"shop": step}})
			}
			return diagnosis.Evidence{Reports: map[string]diagnosis.Report{"n1": r}}
		}
	}
}

func TestNoAdviceToGrowAgainstTheVerdict(t *testing.T) {
	for place, step := range map[string]diagnosis.Flow{
		"":                  {Requests: 500},
		client.PlaceStorage: {Requests: 500, Errors: 500, Causes: map[string]uint64{"storage_full": 500}},
	} {
		a := newAPI(t, withShopTraffic(step))
		a.holdShop()

		why := want[client.Why](t, a.do("GET", "/v1/groups/shop/why?verdict=true", ""), 200)
		if why.Verdict == nil || why.Verdict.Place != place || len(why.Verdict.Rows) == 0 {
			t.Fatalf("got %+v, want the place %q", why.Verdict, place)
		}

		status := want[client.GroupStatus](t, a.do("GET", "/v1/groups/shop/status", ""), 200)
		plain := want[fsm.Why](t, a.do("GET", "/v1/groups/shop/why", ""), 200)
		for _, text := range []string{strings.Join(why.Held, "; "), strings.Join(plain.Held, "; "), status.Explanation} {
			advisesGrowth := strings.Contains(text, "--max")
			if advisesGrowth != (place == "") || !strings.Contains(text, why.Verdict.Hint) {
				t.Errorf("with the place %q, the advice is %q", place, text)
			}
		}
	}
}

func TestWhyWithoutAVerdict(t *testing.T) {
	a := newAPI(t, withShopTraffic(diagnosis.Flow{Requests: 500}))
	a.holdShop()

	for _, path := range []string{"/v1/groups/shop/why", "/v1/groups/web/why?verdict=true"} {
		if why := want[client.Why](t, a.do("GET", path, ""), 200); why.Verdict != nil || why.Summary == "" {
			t.Errorf("%s returns %+v", path, why)
		}
	}
}

func TestPollingAGroupCostsNoDiagnosis(t *testing.T) {
	var diagnoses atomic.Int32
	a := newAPI(t, func(c *httpapi.Config) {
		c.Evidence = func(context.Context) diagnosis.Evidence {
			diagnoses.Add(1)
			return diagnosis.Evidence{}
		}
	})
	a.holdShop()

	for path, wanted := range map[string]int32{"web/why": 0, "web/status": 0, "web/why?verdict=true": 1, "shop/why?verdict=true": 1} {
		diagnoses.Store(0)
		want[map[string]any](t, a.do("GET", "/v1/groups/"+path, ""), 200)
		if got := diagnoses.Load(); got != wanted {
			t.Errorf("%s makes %d diagnoses, want %d", path, got, wanted)
		}
	}
}
