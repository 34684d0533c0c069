package agent_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// healthcheckDriver's instances have an image with a HEALTHCHECK.
type healthcheckDriver struct {
	*fake.Driver
	interval time.Duration
	start    fsm.DockerChecks
}

func (d healthcheckDriver) withCheck(st driver.Status) driver.Status {
	st.Check = &fsm.HealthCheck{
		Type: fsm.CheckExec, Command: []string{"/own"}, Rise: 1, Fall: 3,
		Interval: fsm.Duration(d.interval), Timeout: fsm.Duration(time.Second), Grace: fsm.Duration(30 * time.Second),
	}
	st.CheckStart = d.start
	return st
}

func (d healthcheckDriver) Start(ctx context.Context, s driver.Spec) (driver.Status, error) {
	st, err := d.Driver.Start(ctx, s)
	return d.withCheck(st), err
}

func (d healthcheckDriver) List(ctx context.Context) ([]driver.Status, error) {
	list, err := d.Driver.List(ctx)
	for k, st := range list {
		list[k] = d.withCheck(st)
	}
	return list, err
}

// withImageCheck runs a test whose template has no check of its own.
func withImageCheck(t *testing.T, d healthcheckDriver, checks *fsm.DockerChecks, test func(*world)) {
	inBubble(t, func(t *fsm.Template) { t.HealthCheck = nil }, func(w *world) {
		w.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "app", MaxSize: 500, DockerChecks: checks}})
		d.Driver = w.driver
		w.useDriver(d)
		test(w)
	})
}

func TestTheFirstCheckComesWhenDockerWouldMakeIt(t *testing.T) {
	const second, minute = fsm.Duration(time.Second), fsm.Duration(time.Minute)
	for name, c := range map[string]struct {
		interval time.Duration
		image    fsm.DockerChecks
		group    *fsm.DockerChecks
		first    time.Duration
	}{
		"without dockerChecks":      {30 * time.Second, fsm.DockerChecks{}, nil, 5 * time.Second},
		"after one interval":        {30 * time.Second, fsm.DockerChecks{}, &fsm.DockerChecks{}, 30 * time.Second},
		"after a minute at most":    {time.Hour, fsm.DockerChecks{}, &fsm.DockerChecks{}, time.Minute},
		"the image's start period":  {30 * time.Second, fsm.DockerChecks{StartPeriod: minute}, &fsm.DockerChecks{}, 5 * time.Second},
		"the file's start interval": {30 * time.Second, fsm.DockerChecks{StartPeriod: minute, StartInterval: 9 * second}, &fsm.DockerChecks{StartInterval: 2 * second}, 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withImageCheck(t, healthcheckDriver{interval: c.interval, start: c.image}, c.group, func(w *world) {
				w.launch("i1")
				w.pass(c.first - 600*time.Millisecond)
				w.want(t, "i1", fsm.Running, fsm.Unknown)
				w.pass(1200 * time.Millisecond)
				w.want(t, "i1", fsm.Running, fsm.Healthy)
			})
		})
	}
}

func (w *world) wantWaived(id string, want bool) {
	w.t.Helper()
	if row := w.want(w.t, id, fsm.Running, fsm.Healthy); row.IsWaived() != want {
		w.t.Errorf("%s is waived: %t (%s)", id, row.IsWaived(), row.Reason)
	}
}

func TestASlowFirstStartGetsItsTime(t *testing.T) {
	for startPeriod, takes := range map[time.Duration]time.Duration{0: 290 * time.Second, 10 * time.Minute: 9 * time.Minute} {
		withImageCheck(t, healthcheckDriver{interval: time.Second}, &fsm.DockerChecks{StartPeriod: fsm.Duration(startPeriod)}, func(w *world) {
			w.setSick("i1", errSick)
			w.launch("i1")
			w.pass(takes)
			w.want(t, "i1", fsm.Running, fsm.Unknown)

			w.setSick("i1", nil)
			w.pass(6 * time.Second)
			w.wantWaived("i1", false)
		})
	}
}

func TestAnInheritedCheckIsWaived(t *testing.T) {
	withImageCheck(t, healthcheckDriver{interval: 10 * time.Second}, &fsm.DockerChecks{}, func(w *world) {
		w.setSick("i1", errSick)
		w.launch("i1")
		w.pass(6 * time.Minute)
		w.wantWaived("i1", true)
		wantReason(t, w.row(t, "i1"), "health check waived: "+errSick.Error())

		before := w.State().Index()
		w.pass(time.Hour)
		if n := w.State().Index() - before; n != 0 {
			t.Errorf("%d entries were written while nothing changed", n)
		}

		// A pass ends the waiver, also after a restart of the node.
		w.shutDown()
		w.comeBack()
		w.pass(time.Second)
		w.setSick("i1", nil)
		w.pass(time.Minute)
		w.wantWaived("i1", false)

		// Beside an instance that passes, one that fails is broken.
		w.setSick("i2", errSick)
		w.launch("i2")
		w.pass(6 * time.Minute)
		w.want(t, "i2", fsm.Failed, fsm.Unknown)

		// An instance that begins to fail is replaced, but its replacement is not.
		w.setSick("i1", errSick)
		w.pass(time.Minute)
		w.want(t, "i1", fsm.Running, fsm.Unhealthy)
		w.Must(fsm.StopInstances{Instances: []string{"i1"}})
		w.launch("i3")
		w.pass(time.Minute)
		w.wantWaived("i3", false)
		w.setSick("i3", errSick)
		w.pass(time.Minute)
		w.wantWaived("i3", true)
	})
}

func TestTheTemplatesCheckIsNeverWaived(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "app", MaxSize: 1, DockerChecks: &fsm.DockerChecks{}}})
		w.setSick("i1", errSick)
		w.launch("i1")
		w.pass(time.Minute)
		w.want(t, "i1", fsm.Failed, fsm.Unknown)
	})
}

func TestWhichPortsTheDefaultCheckTries(t *testing.T) {
	main, ssh := fsm.Listener{Port: 81, Protocol: fsm.ProtocolTCP}, fsm.Listener{Port: 222, Protocol: fsm.ProtocolTCP, TargetPort: 22}
	for name, c := range map[string]struct {
		service fsm.Service
		want    []int
	}{
		"published ports": {fsm.Service{Listeners: []fsm.Listener{main, ssh}}, []int{80, 22}},
		"a site":          {fsm.Service{Hosts: []string{"a.example"}, Listeners: []fsm.Listener{{}, ssh}}, []int{80}},
		"an HTTP port":    {fsm.Service{Listeners: []fsm.Listener{{Port: 81, Protocol: fsm.ProtocolHTTP}, ssh}}, []int{80}},
	} {
		if got := agent.CheckedPorts(&c.service, 80); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestOneOpenPortPassesTheDefaultCheck(t *testing.T) {
	results, tries := []error{errSick, nil}, []int{0, 0}
	port := func(k int) func(context.Context) (int, error) {
		return func(context.Context) (int, error) {
			tries[k]++
			return 0, results[k]
		}
	}
	check := agent.AnyOf(port(0), port(1))

	for range 3 {
		if _, err := check(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if tries[0] != 1 {
		t.Errorf("the closed port was tried %d times", tries[0])
	}

	results[1] = errSick
	if _, err := check(t.Context()); !errors.Is(err, errSick) {
		t.Errorf("with both ports closed: %v", err)
	}
}
