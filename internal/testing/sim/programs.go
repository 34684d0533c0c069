package sim

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// programs is what the instances of repairedGroup really do. A slow one completes requests, and no check in time.
type programs struct {
	mu   sync.Mutex
	byID map[string]program
}

type program struct {
	failure Failure
	// servesFrom is when it has begun to serve without a break, or will.
	servesFrom time.Time
}

func (p program) completesRequests() bool { return p.failure == Works || p.failure == Slow }

// launch notes the start of an instance.
func (p *programs) launch(s driver.Spec) {
	if s.Group != repairedGroup().Name {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.byID[s.ID] = program{failure: Works, servesFrom: time.Now().Add(startUpTime)}
}

func (p *programs) set(id string, failure Failure) {
	p.mu.Lock()
	defer p.mu.Unlock()

	row := p.byID[id]
	if !row.completesRequests() {
		row.servesFrom = time.Now()
	}
	row.failure = failure
	p.byID[id] = row
}

func (p *programs) get(id string) (row program, exists bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	row, exists = p.byID[id]
	return row, exists
}

func (p *programs) hasServedFor(id string, d time.Duration) bool {
	row, _ := p.get(id)
	return row.completesRequests() && time.Since(row.servesFrom) >= d
}

// checkHealth is the exec check of all instances.
func (w *World) checkHealth(ctx context.Context, id string) error {
	row, exists := w.programs.get(id)
	switch {
	case !exists:
		return w.launches.checkHealth(ctx, id)
	case row.failure != Works:
		<-ctx.Done()
		return ctx.Err()
	case time.Now().Before(row.servesFrom):
		return errors.New("it is starting")
	}
	return nil
}

// activity stands in for the proxies.
func (m *machine) activity(context.Context, string) map[string]agent.Activity {
	if m.w.opt.Bug == BugUnseenRequests {
		return nil
	}

	seen := map[string]agent.Activity{}
	for _, st := range m.runningInstances() {
		if m.w.programs.hasServedFor(st.ID, 0) || m.w.opt.Bug == BugImaginedRequests {
			seen[st.ID] = agent.Activity{CompletedAt: time.Now(), InUse: true}
		}
	}
	return seen
}

// Ask implements [scaling.Witness] by a connection to the instance's port, which the kernel accepts for as long as the process exists.
func (m *machine) Ask(ctx context.Context, i *fsm.Instance, c fsm.HealthCheck) (by string, err error) {
	all := m.w.allMachines()
	k := slices.IndexFunc(all, func(host *machine) bool { return host.name == i.Node })
	if k < 0 {
		return "", nil
	}

	host := all[k]
	isCut := m.w.net.Path(m.addr(), host.addr()).CutStreams || m.w.net.Path(host.addr(), m.addr()).CutStreams
	if isCut && !host.isAgentFrozen.Load() {
		_ = pause(ctx, c.Timeout.Std())
		return m.name, errors.New("timed out")
	}
	if !slices.ContainsFunc(host.runningInstances(), func(st driver.Status) bool { return st.ID == i.ID }) {
		return m.name, errors.New("connection refused")
	}
	return m.name, nil
}
