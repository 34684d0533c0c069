package httpapi_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// evaluate records one evaluation of a group with two instances, which get 200 requests a second.
func (s *statusCase) evaluate(group string) {
	g, _ := s.cluster.State().Groups.Get(group)
	b := s.cluster.State().BasisOf(g)
	e := policy.Decide(&b, &fsm.Observation{
		At: s.now, Interval: fsm.Duration(5 * time.Second), Serving: 2, Readings: []fsm.Reading{{Metric: "requests", Value: 100, Total: 200}},
	})

	round := fsm.RecordRound{Term: fsmtest.Term, Revision: s.cluster.State().Revision()}
	round.Add(group, &e, "")
	s.cluster.Must(round)
}

func TestScalingNamesWhatWillOverrideIt(t *testing.T) {
	const suspend, limit = "; to hold the size: paceline autoscaler suspend api --for 1h --reason REASON", "; to hold the size: paceline group update api --max 0"
	load := fsm.Policy{Name: "load", Type: fsm.PolicyTarget, Metric: "requests", Target: 150}
	shadow := fsm.Policy{Name: "trial", Type: fsm.PolicyTarget, Metric: "requests", Target: 150, Mode: fsm.ModeShadow}
	busy := fsm.Policy{Name: "busy", Metric: "cpu", Operator: fsm.Greater, Threshold: 70, Direction: fsm.Up, Adjustment: 1}
	floor := func(name, cron string) fsm.Policy {
		return fsm.Policy{Name: name, Type: fsm.PolicySchedule, Schedule: &fsm.Schedule{Cron: cron, Duration: fsm.Duration(2 * time.Hour), Floor: 4}}
	}
	day, night := floor("day", "0 11 * * *"), floor("night", "0 1 * * *")

	for name, tc := range map[string]struct {
		policies              []fsm.Policy
		isRouted, isSuspended bool
		size                  int
		want                  string
	}{
		"no policy":                     {size: 5},
		"below the need":                {policies: []fsm.Policy{load}, size: 0, want: "policy load will override this size, because it last asked for 2" + suspend},
		"above the need":                {policies: []fsm.Policy{busy, load}, size: 5, want: "policy load will override this size, because it last asked for 2" + suspend},
		"at the need":                   {policies: []fsm.Policy{load}, size: 2, want: "policy load may override this size" + suspend},
		"suspended":                     {policies: []fsm.Policy{load}, isSuspended: true, size: 5},
		"in shadow":                     {policies: []fsm.Policy{shadow}, size: 5},
		"below a floor":                 {policies: []fsm.Policy{day, load}, size: 3, want: "policy day will override this size, because it last asked for 4" + suspend},
		"above a floor":                 {policies: []fsm.Policy{day}, size: 5},
		"a step and a later floor":      {policies: []fsm.Policy{busy, night}, size: 3, want: "policies busy, night may override this size" + suspend},
		"a step that has nowhere to go": {policies: []fsm.Policy{busy}, size: 9},
		"zero with a route":             {policies: []fsm.Policy{load}, isRouted: true, size: 0, want: "policy load will override this size, because it last asked for 2" + limit},
		"zero with a route, suspended":  {policies: []fsm.Policy{load}, isRouted: true, isSuspended: true, size: 0, want: "the next request will wake the group" + limit},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStatusCase(t)
			g := fsm.Group{Name: "api", Template: "web", MaxSize: 9, Desired: 2}
			if tc.isRouted {
				g.Service = &fsm.Service{Hosts: []string{"api.test"}}
			}
			s.cluster.Must(fsm.PutGroup{Group: g})
			for _, p := range tc.policies {
				p.Group = "api"
				s.cluster.Must(fsm.PutPolicy{Policy: p})
			}
			if len(tc.policies) > 0 {
				s.evaluate("api")
			}
			if tc.isSuspended {
				want[fsm.Suspension](t, s.do("PUT", "/v1/groups/api/suspension", `{"reason":"test"}`), 200)
			}

			expect := func(method, path, body, warning string) {
				t.Helper()
				w := s.do(method, path, body)
				want[fsm.Group](t, w, 200)
				if got := w.Header().Get(client.HeaderWarning); got != warning {
					t.Errorf("%s %s:\ngot  %q\nwant %q", method, body, got, warning)
				}
			}
			size := fmt.Sprintf(`{"desired":%d}`, tc.size)
			expect("POST", "/v1/groups/api/scale", size, tc.want)
			expect("PATCH", "/v1/groups/api", size, tc.want)
			expect("PATCH", "/v1/groups/api", `{"priority":1}`, "")
		})
	}
}

func TestProtectedWorkerLearnsThatItIsAwaited(t *testing.T) {
	s := newStatusCase(t)
	s.group("jobs", 2)
	renew := func(id, awaitedBy string) {
		t.Helper()
		got := want[client.ProtectedInstance](t, s.do("PUT", "/v1/instances/"+id+"/protection", `{"for":"1h"}`), 200)
		if got.AwaitedBy != awaitedBy || got.Protection == nil {
			t.Errorf("%s is awaited by %q, want %q; its protection is %v", id, got.AwaitedBy, awaitedBy, got.Protection)
		}
	}

	renew("jobs-0", "")
	s.cluster.Must(fsm.SetDesired{Group: "jobs", To: 1})
	renew("jobs-0", "") // the other instance can go
	renew("jobs-1", client.AwaitedByScaleIn)

	s.cluster.Must(fsm.SetDesired{Group: "jobs", To: 2}, fsm.ProtectInstance{Instance: "jobs-1"}, fsm.RestartGroup{Group: "jobs"})
	renew("jobs-0", "") // it has no replacement yet
	waiting := fsm.RolloutProgress{State: fsm.RolloutRunning, Waiting: "instance jobs-0 is protected until noon"}
	s.cluster.Must(fsm.AdvanceRollout{Group: "jobs", Term: fsmtest.Term, Revision: fsm.AnyRevision, RolloutProgress: waiting})
	renew("jobs-0", client.AwaitedByRollout)

	groups := s.read().Groups
	if !slices.ContainsFunc(groups, func(g client.GroupSummary) bool {
		return strings.HasSuffix(g.Explanation, ", waiting for protected instance jobs-0")
	}) {
		t.Errorf("the status has %+v", groups)
	}
}
