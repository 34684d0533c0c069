package remote_test

import (
	"context"
	"maps"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// fixedDemand is a proxy at which the same arrives every second.
type fixedDemand struct{}

func (fixedDemand) LatestDemand(visit func(group string, arriving, waiting float64)) {
	visit("web", 10.5, 3)
	visit("api", 2, 0)
}

func TestCollectDemand(t *testing.T) {
	c := fsmtest.New()
	c.Node(fsm.Node{Name: "n1"})
	c.Node(fsm.Node{Name: "n2"})
	w := &wire{state: c.State(), handlers: map[string]remote.Handler{}}
	samples := remote.NewSamples(unrecorded{w})
	want := func(what string, sums map[string]fsm.Burst) {
		t.Helper()
		if got := samples.CollectDemand(t.Context()); !maps.Equal(got, sums) {
			t.Errorf("%s: got %v, want %v", what, got, sums)
		}
	}

	samples.ServeDemand(fixedDemand{})
	want("two proxies", map[string]fsm.Burst{"web": {Requests: 21, Waiting: 6}, "api": {Requests: 4}})

	samples.ServeDemand(nil)
	want("no proxy", nil)

	w.Handle("demand", func(context.Context, []byte) ([]byte, error) { return []byte("{}"), nil })
	want("a malformed response", nil)
}

// unrecorded is a wire that several nodes can be called on at once.
type unrecorded struct{ *wire }

func (u unrecorded) Call(ctx context.Context, _, method string, request []byte) ([]byte, error) {
	return u.handlers[method](ctx, request)
}
