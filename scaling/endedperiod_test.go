package scaling_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// schedule is a policy of group web whose period covers the first two hours of virtual time.
func schedule(name string, floor int, ceiling *int, mode fsm.PolicyMode) fsm.PutPolicy {
	return fsm.PutPolicy{Policy: fsm.Policy{Group: "web", Name: name, Type: fsm.PolicySchedule, Mode: mode,
		Schedule: &fsm.Schedule{Cron: "0 0 * * *", Duration: fsm.Duration(2 * time.Hour), Floor: floor, Ceiling: ceiling}}}
}

// sizesThrough returns the sizes of a group that begins with 2 instances. The autoscaler runs for a minute after each
// step, and at last until the periods are over. It also returns the cause of the last change.
func sizesThrough(t *testing.T, steps [][]fsm.Command) (sizes, cause string) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster()
		c.must(t, node("n1", "a", 16), template("app", 0), group("web", 2, 0, 9))
		c.must(t, fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)})) // plans need a key
		loops(t, c.autoscaler(t, scaling.AutoscalerConfig{}, fixed(func() ([]scaling.MetricSample, error) { return nil, nil }), 1))

		var list []int
		noteAfter := func(d time.Duration) {
			elapse(d)
			web, _ := c.State().Groups.Get("web")
			list = append(list, web.Desired)
		}
		elapse(time.Second)
		for _, step := range steps {
			c.must(t, step...)
			noteAfter(time.Minute)
		}
		noteAfter(2 * time.Hour)

		sizes = fmt.Sprint(list)
		for _, a := range c.State().Activities.Prefix("web/") {
			cause = a.Cause
		}
		for _, d := range c.State().Decisions.Prefix("web/") {
			if d.Record == nil { // a change by a user
				continue
			}
			if _, same := policy.Replay(d.Record); !same {
				t.Errorf("the replay of decision %d differs", d.ID)
			}
		}
		if m, _ := c.State().Memories.Get("web"); m.Last.EndedPeriod.Policy != "" {
			t.Errorf("the group still has %+v", m.Last.EndedPeriod)
		}
	})
	return sizes, cause
}

func TestChangingAScheduleEndsItsPeriod(t *testing.T) {
	tier.Require(t, tier.CI)
	type step = []fsm.Command
	night, day := schedule("p", 0, new(0), ""), schedule("p", 6, nil, "")
	remove := fsm.DeletePolicy{Group: "web", Policy: "p"}
	scale := func(to int) fsm.Command { return fsm.SetDesired{Group: "web", To: to} }
	file := func(size int, keepsSize bool, policies ...fsm.PutPolicy) fsm.Command {
		web := group("web", size, 0, 9)
		web.KeepDesired = keepsSize
		return fsm.ApplyDescriptions{Groups: []fsm.PutGroup{web}, Policies: policies, Delete: []fsm.Ref{{Kind: fsm.KindPolicy, Name: "web/p"}}}
	}
	suspend := func(policy string) fsm.Command {
		return fsm.SuspendScaling{Group: "web", Policy: policy, Reason: "a test"}
	}

	for name, k := range map[string]struct {
		steps []step
		want  string
	}{
		"the clock":               {[]step{{night}}, "[0 2]"},
		"a deleted ceiling":       {[]step{{night}, {remove}}, "[0 2 2]"},
		"a deleted floor":         {[]step{{day}, {remove}}, "[6 2 2]"},
		"off":                     {[]step{{night}, {schedule("p", 0, new(0), fsm.ModeOff)}}, "[0 2 2]"},
		"shadow":                  {[]step{{day}, {schedule("p", 6, nil, fsm.ModeShadow)}}, "[6 2 2]"},
		"another type":            {[]step{{night}, {tracking("web", "p", fsm.PolicyTarget, "cpu")}}, "[0 2 2]"},
		"a higher ceiling":        {[]step{{night}, {schedule("p", 0, new(1), "")}}, "[0 1 2]"},
		"a ceiling above the old": {[]step{{night}, {schedule("p", 0, new(5), "")}}, "[0 2 2]"},
		"a file":                  {[]step{{night}, {file(0, true)}}, "[0 2 2]"},
		"a file renames it":       {[]step{{day}, {file(0, true, schedule("q", 6, nil, ""))}}, "[6 6 2]"},
		"a file's own size":       {[]step{{night}, {file(4, false)}}, "[0 4 4]"},
		"a file's present size":   {[]step{{night}, {file(0, false)}}, "[0 0 0]"},
		"a size set before":       {[]step{{day}, {scale(8)}, {remove}}, "[6 8 8 8]"},
		"the floor's size set":    {[]step{{day}, {scale(6)}, {remove}}, "[6 6 6 6]"},
		"the ceiling's size set":  {[]step{{night}, {scale(0)}}, "[0 0 0]"},
		"a size set just before":  {[]step{{night}, {scale(1), remove}}, "[0 1 1]"},
		"a size set just after":   {[]step{{night}, {remove, scale(0)}}, "[0 0 0]"},
		"a request just after":    {[]step{{night}, {remove, fsm.WakeGroup{Group: "web"}}}, "[0 2 2]"},
		"a size set while off":    {[]step{{night}, {schedule("p", 0, new(0), fsm.ModeOff)}, {scale(0)}, {remove}}, "[0 2 0 0 0]"},
		"a size while suspended":  {[]step{{night}, {suspend("p")}, {scale(1)}, {remove}}, "[0 0 1 1 1]"},
		"another schedule":        {[]step{{day, schedule("q", 4, nil, "")}, {remove}}, "[6 4 2]"},
		"a suspended group":       {[]step{{night}, {suspend(""), remove}, {fsm.ResumeScaling{Group: "web"}}}, "[0 0 2 2]"},
	} {
		if got, cause := sizesThrough(t, k.steps); got != k.want {
			t.Errorf("%s: the sizes are %s, want %s; the last cause is %q", name, got, k.want, cause)
		}
	}

	deletion := []step{{night}, {remove}}
	_, cause := sizesThrough(t, deletion)
	if !strings.HasSuffix(cause, "from 0 to 2: p was changed or deleted, and the size before its period was 2") {
		t.Errorf("the cause is %q", cause)
	}
}
