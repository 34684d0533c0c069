package volumes_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/volumes"
)

// pauseState is what a faultyDriver knows of pauses.
type pauseState struct {
	isPaused              bool
	pauseFail, resumeFail error
}

func (p pauseState) checkError() error {
	if p.isPaused {
		return errors.New("timed out")
	}
	return nil
}

func (d *faultyDriver) PauseVolumeUsers(context.Context, string, []driver.Volume, time.Time) (resume func() error, err error) {
	d.set(func() {
		err = d.pause.pauseFail
		d.pause.isPaused = err == nil
	})
	return func() (err error) {
		d.set(func() { d.pause.isPaused, err = false, d.pause.resumeFail })
		return err
	}, err
}

func (w *world) isPaused() (is bool) {
	w.driver.set(func() { is = w.driver.pause.isPaused })
	return is
}

func (w *world) pause(limit time.Duration) (resume func() error) {
	w.t.Helper()
	resume, err := w.manager.Pause(w.t.Context(), "db", limit)
	must(w.t, err)
	return resume
}

func (w *world) launchChecked(id string, check fsm.HealthCheck) {
	t := template("2")
	t.Template.HealthCheck = &check
	w.Must(t, fsm.PutGroup{Group: fsm.Group{Name: "db", Template: "db", Version: 2, MaxSize: 1, Service: &fsm.Service{}}})
	w.launch(id)
	w.pass(time.Second)
}

func (w *world) wantHealth(id string, want fsm.Health) {
	w.t.Helper()
	w.want(id, fsm.Running, "")
	if row, _ := w.State().Instances.Get(id); row.Health != want {
		w.t.Fatalf("%s is %s (%s), want %s", id, row.Health, row.Reason, want)
	}
}

func TestAPauseEnds(t *testing.T) {
	errBroken := errors.New("process 7 ran")
	for name, c := range map[string]struct {
		meanwhile func(*world)
		says      string
	}{
		"when it is resumed":      {func(w *world) { w.pass(4 * time.Second) }, ""},
		"at its limit":            {func(w *world) { w.pass(5 * time.Second) }, "reached its limit of 5s"},
		"with its node":           {(*world).restart, "shutting down"},
		"without a single moment": {func(w *world) { w.driver.set(func() { w.driver.pause.resumeFail = errBroken }) }, "process 7 ran"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.launch("a")
				resume := w.pause(5 * time.Second)
				if !w.isPaused() {
					t.Fatal("nothing was paused")
				}

				c.meanwhile(w)
				isEndedByItself := name == "at its limit" || name == "with its node"
				if w.isPaused() == isEndedByItself {
					t.Errorf("paused before resume: %t", w.isPaused())
				}

				for range 2 {
					err := resume()
					if (err == nil) != (c.says == "") || (err != nil && !strings.Contains(err.Error(), c.says)) {
						t.Errorf("got %v, want %q", err, c.says)
					}
					if errors.Is(err, volumes.ErrPauseExpired) != (name == "at its limit") {
						t.Errorf("wrong kind: %v", err)
					}
				}
				if w.isPaused() {
					t.Error("it stays paused")
				}
				_ = w.pause(time.Second)() // all locks are free
			})
		})
	}
}

func TestAPauseThatCannotBeginHoldsNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("a")
		w.driver.set(func() { w.driver.pause.pauseFail = errors.New("no freezer") })
		if _, err := w.manager.Pause(t.Context(), "db", time.Hour); err == nil {
			t.Fatal("it was paused")
		}

		w.end("a")
		w.pass(time.Second)
		w.launch("b")
		w.want("b", fsm.Running, "")
	})
}

func TestALaunchWaitsForThePause(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		resume := w.pause(time.Minute)
		w.launch("a")
		w.pass(30 * time.Second)
		w.wantNoLaunch("a")

		must(t, resume())
		w.pass(time.Second)
		w.want("a", fsm.Running, "")
	})
}

func TestAStopAndAPauseWaitForEachOther(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("slow")
		resume := w.pause(time.Hour)
		w.end("slow")
		w.pass(5 * time.Minute)
		must(t, resume())

		w.pass(30 * time.Second)
		w.want("slow", fsm.Stopping, "") // it still has half of its timeout

		if _, err := w.manager.Pause(t.Context(), "db", time.Second); err == nil {
			t.Error("a pause began during the stop, or has held up launches until its end")
		}
		w.pass(5 * time.Second)
		must(t, w.pause(time.Second)())
		w.pass(time.Second)
		w.want("slow", fsm.Stopped, "")
	})
}

func TestAConsoleWaitsForThePause(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("a")
		w.pause(time.Minute)

		_, err := w.agent.Exec(t.Context(), "a", []string{"sh"}, driver.Console{})
		if err == nil || !strings.Contains(err.Error(), "paused: false") {
			t.Errorf("got %v", err)
		}
	})
}

func (d *faultyDriver) ExecConsole(context.Context, string, driver.ConsoleExec) (_ driver.Session, err error) {
	d.set(func() { err = fsm.Errorf(fsm.Unavailable, "", "", "paused: %t", d.pause.isPaused) })
	return nil, err
}

func (*faultyDriver) AttachConsole(string) (driver.Session, error) { return nil, errors.ErrUnsupported }

func TestAPauseCostsNoHealthCheck(t *testing.T) {
	const second = fsm.Duration(time.Second)
	probed := fsm.HealthCheck{Type: fsm.CheckExec, Command: []string{"/check"}, Interval: second, Timeout: second, Rise: 1, Fall: 1, Grace: 10 * second}
	beating := fsm.HealthCheck{Type: fsm.CheckTTL, TTL: 5 * second, Rise: 1, Fall: 1, Grace: 10 * second}

	for name, check := range map[string]fsm.HealthCheck{"exec": probed, "ttl": beating} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				setFailure := func(err error) { w.driver.set(func() { w.driver.checkFail = err }) }
				pauseForAMinute := func() {
					resume := w.pause(time.Hour)
					w.pass(time.Minute)
					must(t, resume())
					w.pass(2 * time.Second)
				}

				setFailure(errors.New("starting"))
				w.launchChecked("a", check)
				pauseForAMinute()
				w.wantHealth("a", fsm.Unknown)

				setFailure(nil)
				_, _ = w.agent.Heartbeat(t.Context(), "a", nil) // refused for the other type
				w.pass(time.Second)
				healthy, _ := w.State().Instances.Get("a")
				pauseForAMinute()
				w.wantHealth("a", fsm.Healthy)
				if now, _ := w.State().Instances.Get("a"); now.Revision != healthy.Revision {
					t.Errorf("the row has changed: %+v", now)
				}

				setFailure(errors.New("broken"))
				w.pass(3 * time.Second)
				w.wantHealth("a", fsm.Unhealthy)
			})
		})
	}
}
