package remote_test

import (
	"context"
	"reflect"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// namedCounts is a proxy that takes its response from the ID of an instance.
type namedCounts struct{}

func (namedCounts) InFlight(instance string) (requests int, routed bool) {
	if instance == "busy" {
		return 1, false
	}
	return 0, instance == "routed"
}

func TestInFlight(t *testing.T) {
	c := fsmtest.New()
	c.Node(fsm.Node{Name: "n2"})
	c.Group("web", nil)
	all := []string{"idle", "busy", "routed", "running", "unknown"}
	for _, id := range all[:4] {
		c.Run("web", id, "n2", "192.0.2.2:20001", fsm.Healthy)
	}
	c.Must(fsm.StopInstances{Instances: all[:3]})

	w := &wire{state: c.State(), handlers: map[string]remote.Handler{}}
	want := func(what string, responses map[string][]string) {
		t.Helper()
		if got := remote.NewInFlight(w).Busy(t.Context(), all); !reflect.DeepEqual(got, responses) {
			t.Errorf("%s: got %v, want %v", what, got, responses)
		}
	}
	fails := func(err error) {
		w.Handle("in-flight", func(context.Context, []byte) ([]byte, error) { return nil, err })
	}

	remote.NewInFlight(w).Serve(namedCounts{})
	want("a node with a proxy", map[string][]string{"n2": all[1:]})

	remote.NewInFlight(w).Serve(nil)
	want("a node without one", map[string][]string{"n2": {}})

	fails(fsm.Errorf(fsm.Unavailable, "node", "n2", "is unreachable"))
	want("an unreachable node", map[string][]string{})
}
