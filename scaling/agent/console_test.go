package agent_test

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

func TestTheExitCodeOfASignalIsThatOfAShell(t *testing.T) {
	for signal, want := range map[string]int{"KILL": 137, "TRAP": 133, "BUS": 135, "XFSZ": 153, "SYS": 159, "40": 168} {
		if got := agent.ExitCode(driver.Exit{Known: true, Signal: signal}); got == nil || *got != want {
			t.Errorf("%s: %v, want %d", signal, valueOrNil(got), want)
		}
	}
}

func valueOrNil(p *int) any {
	if p == nil {
		return nil
	}
	return *p
}

// obligingDriver has interactive runs that exit with 0 however they end.
type obligingDriver struct {
	driver.Consoles
	*fake.Driver
}

func (d obligingDriver) AttachConsole(id string) (driver.Session, error) {
	return obligingSession{driver: d.Driver, id: id}, nil
}

type obligingSession struct {
	driver.Session
	driver *fake.Driver
	id     string
}

func (s obligingSession) Wait(_, _ io.Writer) (driver.Exit, error) {
	_, err := s.driver.Wait(context.Background(), s.id)
	return driver.Exit{Known: true}, err
}

func TestAnInteractiveRunThatWasStoppedHasNoExitStatus(t *testing.T) {
	for name, stop := range map[string]func(w *world, before *fsm.State){
		"by a user": func(w *world, _ *fsm.State) { w.Must(fsm.StopRun{Group: "web", Run: 1}) },
		"by a restore": func(w *world, before *fsm.State) {
			for cmd := range before.RestoreCommands() {
				w.Must(cmd)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *fsm.Template) { t.Driver, t.Command = "process", "/web" }, func(w *world) {
				w.stop()
				w.driver = fake.New("process", fake.Hooks{})
				w.drivers = []driver.Driver{obligingDriver{Driver: w.driver}}
				w.start()

				before := w.State()
				w.Must(fsm.StartRun{Group: "web", Command: []string{"/import"}, Interactive: true},
					fsm.PlaceRun{Group: "web", Run: 1, Term: 1, ID: "r1", Node: "n1"})
				session, err := w.agent.Attach(w.t.Context(), "r1", driver.Console{})
				if err != nil {
					w.t.Fatal(err)
				}
				w.pass(time.Second)

				stop(w, before)
				if exit, err := session.Wait(io.Discard, io.Discard); err == nil {
					w.t.Errorf("got %+v", exit)
				}
			})
		})
	}
}
