package scaling_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/policy"
)

func TestWhyNamesMisplacedInstances(t *testing.T) {
	for _, update := range []fsm.Update{{}, noSurge} {
		w := newWorld(t, 1, update)
		blocked := func() string {
			e, err := scaling.Explain(w.State(), "web", w.Now(), scaling.DefaultLimits(), nil)
			if err != nil {
				t.Fatal(err)
			}

			why := fsm.Why{Group: "web", Desired: 1}
			policy.ExplainActual(&why, e.Actual(), w.Now())
			return strings.Join(why.Blocked, "\n")
		}

		w.change(func(g *fsm.Group) { g.NodeLabels = map[string]string{"disk": "ssd"} })
		w.runChecked(5*time.Second, func() {})
		got := blocked()
		if !strings.Contains(got, "1 instance cannot leave nodes that lack the group's node labels") || !strings.Contains(got, "disk=ssd") {
			t.Errorf("without a matching node, the group is blocked by %q", got)
		}

		w.must(t, labelled("n4", "ssd"))
		got = blocked()
		if got != "" {
			t.Errorf("with a matching node, the group is blocked by %q", got)
		}
	}
}
