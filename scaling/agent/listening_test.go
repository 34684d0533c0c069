package agent_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// listingDriver is a driver whose instances listen on the ports that a test sets.
type listingDriver struct {
	*fake.Driver
	mu    sync.Mutex
	ports []int
	err   error
}

func (d *listingDriver) ListeningPorts(context.Context, string) ([]int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.ports, d.err
}

func (d *listingDriver) set(err error, ports ...int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ports, d.err = ports, err
}

// withListing launches the instance i1 of a group with allPorts.
func (w *world) withListing() *listingDriver {
	d := &listingDriver{Driver: w.driver}
	w.stop()
	w.drivers = []driver.Driver{d}
	w.start()

	w.setAllPorts(true)
	w.Must(fsm.LaunchInstances{Group: "shop-db", Term: 1, Launches: []fsm.Launch{{ID: "i1", Node: node}}})
	return d
}

func (w *world) setAllPorts(isOn bool) {
	w.Must(fsm.PutGroup{Group: fsm.Group{Name: "shop-db", Template: "app", Project: "shop", MaxSize: 1, AllPorts: isOn}})
}

func (w *world) wantListening(problem string, ports ...int) {
	w.t.Helper()
	i := w.row(w.t, "i1")

	got := ""
	if i.Listening != nil {
		got = i.Listening.Problem
	}
	if !slices.Equal(i.ListeningPorts(), ports) || !strings.Contains(got, problem) || (got == "") != (problem == "") {
		w.t.Errorf("the instance has %+v, want the ports %v and the problem %q", i.Listening, ports, problem)
	}
}

func TestListeningPortsAreReported(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		d := w.withListing()
		w.pass(2 * time.Minute)
		w.wantListening("")

		d.set(nil, 80, 9000)
		w.pass(2 * time.Second)
		w.wantListening("", 80, 9000)

		d.set(errors.New("hidden"))
		w.pass(2 * time.Second)
		w.wantListening("", 80, 9000) // it may have exited
		w.pass(2 * time.Second)
		w.wantListening("hidden", 80, 9000)

		var many []int
		for port := range 200 {
			many = append(many, port+1)
		}
		d.set(nil, many...)
		w.pass(12 * time.Second)
		w.wantListening("more than 128", many[:128]...)

		w.setAllPorts(false)
		w.pass(2 * time.Second)
		w.wantListening("")
	})
}

func TestPortsAreListedBeforeAnInstanceIsHealthy(t *testing.T) {
	passesOnce := func(t *fsm.Template) { t.HealthCheck.Rise = 1 }
	inBubble(t, passesOnce, func(w *world) {
		w.setSick("i1", errors.New("starting"))
		d := w.withListing()
		w.pass(time.Second)

		w.setCheck(func(context.Context) error { d.set(nil, 5432); return nil }, nil)
		for range 2000 {
			w.pass(10 * time.Millisecond)
			if w.row(t, "i1").Serves() {
				break
			}
		}
		w.want(t, "i1", fsm.Running, fsm.Healthy)
		w.wantListening("", 5432)
	})
}

func TestChangingPortsAreReportedSlowly(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		d := w.withListing()
		w.pass(20 * time.Second)

		before := w.State().Index()
		for step := range 1000 { // 100 s
			d.set(nil, 30000+step)
			w.pass(100 * time.Millisecond)
		}
		if writes := w.State().Index() - before; writes < 25 || writes > 35 {
			t.Errorf("%d writes, want 20 and then one in 10 s", writes)
		}
	})
}
