package agent_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

func TestRegistryLoginReachesOnlyTheDriver(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		specs := make(chan driver.Spec, 1)
		w.stop()
		w.drivers = append(w.drivers, fake.New(fsm.DriverDocker, fake.Hooks{Start: func(_ context.Context, s driver.Spec) error {
			specs <- s
			return fsm.Errorf(fsm.Invalid, "engine", "", "rejected %s", s.RegistryLogin)
		}}))
		w.start()

		w.giveSecret("ci:hunter2")
		w.Must(fsm.PutTemplate{Template: fsm.Template{Name: "app", Driver: fsm.DriverDocker, Image: "web:1", RegistrySecret: "pw"}},
			fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "app", MaxSize: 500}})
		w.launch("i1")
		w.pass(time.Second)

		s := <-specs
		if s.RegistryLogin != "ci:hunter2" || strings.Count(fmt.Sprint(s), "hunter2") != 1 || len(s.Files) > 0 {
			t.Errorf("the driver got %+v", s)
		}
		if row := w.want(t, "i1", fsm.Failed, fsm.Unknown); row.Reason != "engine: rejected [secret]" {
			t.Errorf("reason %q", row.Reason)
		}
	})
}
