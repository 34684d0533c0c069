package agent_test

import (
	"context"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// stopRecorder is a driver that passes on how it is asked to stop instances.
type stopRecorder struct {
	driver.Driver
	specs chan driver.StopSpec
}

func (d stopRecorder) Stop(ctx context.Context, id string, s driver.StopSpec) (driver.Status, error) {
	d.specs <- s
	return d.Driver.Stop(ctx, id, s)
}

func TestTheDriverGetsTheStopRuleOfTheTemplate(t *testing.T) {
	const timeout = 10 * time.Second
	for name, c := range map[string]struct {
		rule *fsm.Stop
		want driver.StopSpec
	}{
		"no rule":    {nil, driver.StopSpec{Signal: "TERM", Timeout: timeout, SignalIsDefault: true}},
		"signal all": {&fsm.Stop{SignalAll: true}, driver.StopSpec{Signal: "TERM", Timeout: timeout, SignalIsDefault: true, SignalAll: true}},
		"TERM":       {&fsm.Stop{Signal: "TERM"}, driver.StopSpec{Signal: "TERM", Timeout: timeout}},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *fsm.Template) { t.Stop = c.rule }, func(w *world) {
				recorder := stopRecorder{w.driver, make(chan driver.StopSpec, 1)}
				w.stop()
				w.drivers = []driver.Driver{recorder}
				w.start()

				w.launchAndWait("i1")
				w.Must(fsm.StopInstances{Instances: []string{"i1"}})

				got := <-recorder.specs
				got.Term = 0
				if got != c.want {
					w.t.Errorf("got %+v, want %+v", got, c.want)
				}
			})
		})
	}
}
