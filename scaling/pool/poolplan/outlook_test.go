package poolplan_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/pool/poolplan"
)

func TestOutlook(t *testing.T) {
	tiny := &fsm.NodePool{Name: "tiny", Max: 1, Resources: fsm.Resources{CPU: 0.5, MemoryMiB: 64}}

	// Each want begins the outlook of one instance of one core.
	for want, setUp := range map[string]func(*world){
		"":                                     func(w *world) { w.fixed("n", "") },
		"pool w can add nodes":                 func(w *world) { w.Pools = append(w.Pools, tiny) },
		"pool w is adding 1 node":              func(w *world) { w.Request("w", "") },
		"pool w is being deleted":              func(w *world) { w.pool.Deleting = true },
		"pool w would fit, but the pool is at": func(w *world) { w.pool.Max = 0 },
		"pool w would fit, but its provider":   func(w *world) { w.pool.Status.ProviderError = "secret" },
		"a node of pool w does not have":       func(w *world) { w.pool.Resources.CPU = 0.5; w.Request("w", "") },
	} {
		w := newWorld()
		setUp(w)
		w.web(1)
		w.Store()

		got, willGrow := poolplan.Outlook(w.State(), "web", w.Now)
		if willGrow != strings.Contains(want, " add") {
			t.Errorf("with %q, a pool will grow: %t", got, willGrow)
		}
		if !strings.HasPrefix(got, want) || (got == "") != (want == "") || strings.Contains(got, "secret") || strings.Contains(got, "tiny") {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
