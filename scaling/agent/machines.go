package agent

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	// listEvery is the time between two lists of the provisioner.
	listEvery = 2 * time.Second
	// bootTimeout is how long a machine may take to get its address.
	bootTimeout = 10 * time.Minute
	// orderPatience is how long a starting machine may be missing from the provisioner's list.
	orderPatience = time.Minute
	// machinePatience is how long a machine may be unknown to the provisioner, or to the state, before it is given up.
	machinePatience = 10 * time.Minute
	// maxOrphanStops is how many machines a sweep ends at once.
	maxOrphanStops = 8
)

// machines is the driver of a provisioner as workers see it. A machine belongs to the cluster, and this
// node may have lost it to another without knowing: only a row that has given the machine up ends it.
type machines struct {
	driver.Driver
	agent *Agent
	// unknown says since when running machines have had no row. Only sweep uses it.
	unknown map[string]time.Time
	// listed fires when there is a new latest.
	listed async.Signal
	latest atomic.Pointer[listing]
}

// listing is the provisioner's machines by id, or why they are not known.
type listing struct {
	machines map[string]driver.Status
	err      error
}

// row returns the row of a machine, or nil.
func (m *machines) row(id string) *fsm.Instance {
	s := m.agent.cfg.Cluster.State()
	if row, ok := s.Instances.Get(id); ok && s.IsMachine(row) {
		return row
	}
	return nil
}

// List implements [driver.Driver]: no machine runs on this node.
func (m *machines) List(context.Context) ([]driver.Status, error) { return nil, nil }

// Start implements [driver.Driver].
func (m *machines) Start(ctx context.Context, s driver.Spec) (driver.Status, error) {
	if m.row(s.ID) == nil {
		return driver.Status{}, fsm.Errorf(fsm.Unavailable, "driver", m.Name(), "cannot start instance %s, which this node's state does not have as a machine", s.ID)
	}
	return m.Driver.Start(ctx, s)
}

// Logs implements [driver.Driver], without a call for the instances of other drivers.
func (m *machines) Logs(ctx context.Context, id string, q driver.LogQuery) (driver.LogChunk, error) {
	if m.row(id) == nil {
		return driver.LogChunk{}, driver.Unknown(id)
	}
	return m.Driver.Logs(ctx, id, q)
}

// Stop implements [driver.Driver]. It does nothing while the row wants the machine: the worker then
// reports the failure, and stops the machine if that report counts.
func (m *machines) Stop(ctx context.Context, id string, s driver.StopSpec) (driver.Status, error) {
	if row := m.row(id); row == nil || row.State.Active() {
		return driver.Status{}, nil
	}
	return m.Driver.Stop(ctx, id, s)
}

// Wait implements [driver.Driver]. A provisioner that has lost its list must not end a fleet, so a
// missing machine is left to its health check. One without a check ends after machinePatience.
func (m *machines) Wait(ctx context.Context, id string) (driver.Status, error) {
	for seen := time.Now(); ; {
		st, err := m.poll(ctx, id)
		switch {
		case ctx.Err() != nil || st.Phase == driver.Ended:
			return st, ctx.Err()
		case fsm.KindOf(err) != fsm.NotFound:
			seen = time.Now()
		case time.Since(seen) >= machinePatience && m.agent.worker(id).checks.Load() == nil:
			return driver.Status{Exit: &driver.Exit{Note: "the provisioner does not list it"}}, nil
		}
	}
}

// poll waits for the next list, and returns a machine of it.
func (m *machines) poll(ctx context.Context, id string) (driver.Status, error) {
	select {
	case <-m.listed.Wait():
	case <-ctx.Done():
		return driver.Status{}, ctx.Err()
	}
	l := m.latest.Load()
	st, ok := l.machines[id]
	if l.err == nil && !ok {
		return st, driver.Unknown(id)
	}
	return st, l.err
}

// watch asks the provisioner for all workers at once, until ctx ends.
func (m *machines) watch(ctx context.Context) {
	for failing := false; async.Sleep(ctx, listEvery); {
		list, err := m.Driver.List(ctx)
		if err != nil && !failing && ctx.Err() == nil {
			m.agent.log.Warn("cannot list the driver's instances", "driver", m.Name(), "error", err)
		}
		failing = err != nil
		l := &listing{machines: map[string]driver.Status{}, err: err}
		for _, st := range list {
			l.machines[st.ID] = st
		}
		m.latest.Store(l)
		m.listed.Fire()
	}
}

// run is the life of a machine's worker. Only the worker that has claimed a row orders its machine.
func (m *machines) run(ctx context.Context, w *worker) {
	w.driver = m
	row, ok := w.row(), true
	st := machineOf(row)
	if row.State == fsm.Planned {
		st, ok = w.claimAndStart(ctx)
	}
	if ok && st.Address == "" {
		st, ok = m.awaitAddress(ctx, w)
	}
	if ok {
		w.keep(ctx, st)
	}
	if ctx.Err() == nil && w.row().State == fsm.Failed {
		w.stop(ctx) // also of a machine that was never listed: its start may still be on its way
	}
}

// machineOf returns a machine as its row describes it.
func machineOf(row *fsm.Instance) driver.Status {
	return driver.Status{ID: row.ID, Phase: driver.Running, Address: row.Address, PublicAddress: row.PublicAddress}
}

// awaitAddress waits until a machine has booted, has ended, or is not wanted. Otherwise it reports the failure and returns false.
func (m *machines) awaitAddress(ctx context.Context, w *worker) (driver.Status, bool) {
	began := time.Now()
	for seen := began; ; {
		st, err := m.poll(ctx, w.id)
		if fsm.KindOf(err) != fsm.NotFound {
			seen = time.Now()
		}
		switch {
		case ctx.Err() != nil:
		case st.Address != "" || st.Phase == driver.Ended || !w.wanted():
			return st, true
		case time.Since(seen) >= orderPatience:
			w.nodeFault = true
			w.settle(ctx, fsm.Failed, "the provisioner does not list its machine")
		case time.Since(began) >= bootTimeout:
			w.nodeFault = err != nil // or the provisioner works, and the version does not boot
			w.settle(ctx, fsm.Failed, fmt.Sprintf("the provisioner returned no usable private address within %s", bootTimeout))
		default:
			continue
		}
		return st, false
	}
}

// sweep ends the machines of ended and missing rows, whichever node has ordered them. A row is older
// than its machine, so a strong read after the list has every row that still exists.
func (m *machines) sweep(ctx context.Context) {
	l := m.latest.Load()
	if l == nil || len(l.machines) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, orderPatience)
	defer cancel()
	s, err := m.agent.cfg.StrongState(ctx)
	if err != nil {
		return
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	slots, before := make(chan struct{}, maxOrphanStops), m.unknown
	m.unknown = map[string]time.Time{}
	for id, st := range l.machines {
		row, has := s.Instances.Get(id)
		due := has && row.State.Terminal() && st.Phase == driver.Running
		if !has { // after a restore it may still serve, while its replacement boots
			m.unknown[id] = cmp.Or(before[id], time.Now())
			due = st.Phase == driver.Ended || time.Since(m.unknown[id]) >= machinePatience
		}
		if due && ctx.Err() == nil {
			slots <- struct{}{}
			wg.Go(func() { m.discard(ctx, st); <-slots })
		}
	}
}

// discard stops a running machine, and removes an ended one.
func (m *machines) discard(ctx context.Context, st driver.Status) {
	var err error
	if st.Phase == driver.Ended {
		err = m.Remove(ctx, st.ID)
	} else {
		m.agent.log.Info("terminating a machine that belongs to no group", "instance", st.ID)
		_, err = m.Driver.Stop(ctx, st.ID, stopSpec(&fsm.Template{}, st.Term))
	}
	if err != nil && fsm.KindOf(err) != fsm.NotFound {
		m.agent.log.Warn("cannot stop instance", "instance", st.ID, "error", err)
	}
}

// begin starts the loops, which end with ctx.
func (m *machines) begin(ctx context.Context) {
	m.agent.wg.Go(func() { m.watch(ctx) })
	m.agent.wg.Go(func() {
		for async.Sleep(ctx, m.agent.cfg.SweepEvery) {
			m.sweep(ctx)
		}
	})
}
