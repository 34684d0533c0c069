package remote_test

import (
	"context"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/routing/portstream"
)

// AskThrough passes if the dial does.
func (local) AskThrough(ctx context.Context, dial func(context.Context) (net.Conn, error), _ *fsm.Instance, _ fsm.HealthCheck) error {
	_, err := dial(ctx)
	return err
}

// dialResult is a node that responds to each dial with an error, or nil.
type dialResult struct{ err error }

func (d dialResult) Dial(context.Context, string, string, string, time.Duration) (net.Conn, error) {
	return nil, d.err
}

func TestAWitnessChecksAnInstanceWithTurnsThroughItsNode(t *testing.T) {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	i := &fsm.Instance{ID: "bank-1", Node: "n2", Address: "127.0.0.1:20001", Turns: true}

	for name, tt := range map[string]struct {
		dial      error
		port      int
		by        string
		hasFailed bool
	}{
		"it accepts":             {by: "n1"},
		"it refuses":             {dial: syscall.ECONNREFUSED, by: "n1", hasFailed: true},
		"the link is broken":     {dial: portstream.ErrLink},
		"a check of other ports": {port: 9000},
	} {
		witness := remote.NewWitness("n1", &wire{state: c.State()}, local{}, dialResult{tt.dial}, func() string { return "10.0.0.1" })
		by, err := witness.Ask(t.Context(), i, fsm.HealthCheck{Type: fsm.CheckTCP, Port: tt.port})
		if by != tt.by || (err != nil) != tt.hasFailed {
			t.Errorf("%s: got %v by %q", name, err, by)
		}
	}
}
