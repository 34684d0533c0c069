package sim

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// launch is one start of an instance by a driver.
type launch struct {
	id, group, node string
	term            uint64
	// index is the index of the node's own state at the launch.
	index uint64
	at    time.Duration
}

// String describes the launch.
func (l launch) String() string {
	return fmt.Sprintf("instance %s of %s on %s at %s, state %d", l.id, l.group, l.node, l.at, l.index)
}

// launches records every launch on all machines. It also decides which instances
// fail their health checks.
type launches struct {
	w  *World
	mu sync.Mutex
	// first is the first launch of each instance.
	first     map[string]launch
	all       []launch
	unhealthy map[string]bool
}

// newLaunches returns an empty record.
func newLaunches(w *World) *launches {
	return &launches{w: w, first: map[string]launch{}, unhealthy: map[string]bool{}}
}

// record adds a launch, and checks that the instance was never launched before on
// any machine.
func (l *launches) record(n launch) {
	l.mu.Lock()
	before, twice := l.first[n.id]
	if !twice {
		l.first[n.id] = n
	}
	l.all = append(l.all, n)
	l.mu.Unlock()
	if twice {
		l.w.violate("launched once", "%s was launched before: %s", n, before)
	}
}

// list returns all launches so far.
func (l *launches) list() []launch {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]launch(nil), l.all...)
}

// checkHealth is the health check of every instance.
func (l *launches) checkHealth(_ context.Context, id string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.unhealthy[id] {
		return fsm.Errorf(fsm.Unavailable, "instance", id, "is unhealthy")
	}
	return nil
}

// setUnhealthy makes an instance fail its health checks, or pass them again.
func (l *launches) setUnhealthy(id string, unhealthy bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if unhealthy {
		l.unhealthy[id] = true
	} else {
		delete(l.unhealthy, id)
	}
}

// healAll makes all instances pass their health checks again.
func (l *launches) healAll() {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.unhealthy, func(string, bool) bool { return true })
}

// runningInstances maps the id of each instance that really runs to its machine.
func (w *World) runningInstances() map[string]string {
	out := map[string]string{}
	for _, m := range w.allMachines() {
		for _, st := range m.runningInstances() {
			out[st.ID] = m.name
		}
	}
	return out
}

// runningInstances lists the instances that really run on the machine.
func (m *machine) runningInstances() []driver.Status {
	list, err := m.driver.List(context.Background())
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(list, func(st driver.Status) bool { return st.Phase != driver.Running })
}
