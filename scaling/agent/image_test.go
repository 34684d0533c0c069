package agent_test

import (
	"context"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// imageDriver's instances declare a check, have two ports, and run as another user than they expect.
type imageDriver struct{ *fake.Driver }

func (d imageDriver) Start(ctx context.Context, s driver.Spec) (driver.Status, error) {
	st, err := d.Driver.Start(ctx, s)
	check := (&fsm.Template{HealthCheck: &fsm.HealthCheck{Type: fsm.CheckExec, Command: []string{"/own"}, Grace: fsm.Duration(90 * time.Second)}}).CheckOrDefault()
	st.Check, st.UserNote = &check, "it ran as nobody"
	st.Ports = &fsm.PublishedPorts{{Container: 22, Node: 20022}}
	return st, err
}

func TestTheCheckOfAnImageCountsUnlessTheTemplateHasOne(t *testing.T) {
	for grace, change := range map[string]func(*fsm.Template){"1m30s": func(t *fsm.Template) { t.HealthCheck = nil }, "30s": nil} {
		inBubble(t, change, func(w *world) {
			w.stop()
			w.drivers = []driver.Driver{imageDriver{w.driver}}
			w.start()

			w.setSick("sick", errSick)
			w.launch("sick", "well")
			w.pass(time.Second)
			w.want(t, "well", fsm.Running, fsm.Unknown) // Docker would not have checked it yet

			w.pass(2 * time.Minute)
			wantReason(t, w.want(t, "sick", fsm.Failed, fsm.Unknown), "did not become healthy within "+grace+": "+errSick.Error()+"; it ran as nobody")
			if got := w.want(t, "well", fsm.Running, fsm.Healthy).AddressOf(22); got != "127.0.0.1:20022" {
				t.Errorf("the second port is at %q", got)
			}
		})
	}
}
