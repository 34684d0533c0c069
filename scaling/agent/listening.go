package agent

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	// A container's ports are read every portsEarlyEvery during the first portsEarlyTime, when most of them open, and
	// then every portsEvery.
	portsEarlyEvery = 500 * time.Millisecond
	portsEarlyTime  = time.Minute
	portsEvery      = 2 * time.Second
	// portsTimeout bounds a reading that has to ask the engine.
	portsTimeout = 5 * time.Second
	// An instance may send promptPortReports in a row, and earns one back in each portsSlowEvery. Passive FTP changes its
	// ports all the time, and each report is a write that wakes every node. A reading that keeps failing is as slow.
	promptPortReports = 20
	portsSlowEvery    = 10 * time.Second
)

// portWatcher keeps [fsm.Instance.Listening] of a running container up to date. See ADR 114.
type portWatcher struct {
	worker *worker
	lister driver.PortLister

	mu      sync.Mutex // held during a reading
	reports portReports
	// failures counts the readings in a row that have failed.
	failures int
}

// portReports paces the reports of one container's ports.
type portReports struct {
	last   fsm.Listening
	lastAt time.Time
	// refilledAt is when the container has all its prompt reports again.
	refilledAt time.Time
}

// isRepeat reports whether a list was sent a moment ago. The state may lag, or the cluster may have no leader.
func (r *portReports) isRepeat(found fsm.Listening, now time.Time) bool {
	return isSameListening(found, r.last) && now.Sub(r.lastAt) < portsSlowEvery
}

// record notes a report, and reports whether it has left no prompt one.
func (r *portReports) record(found fsm.Listening, now time.Time) (isSpent bool) {
	r.last, r.lastAt = found, now
	if r.refilledAt.Before(now) {
		r.refilledAt = now
	}

	r.refilledAt = r.refilledAt.Add(portsSlowEvery)
	return r.refilledAt.Sub(now) > (promptPortReports-1)*portsSlowEvery
}

func isSameListening(a, b fsm.Listening) bool {
	return slices.Equal(a.Ports, b.Ports) && a.Problem == b.Problem
}

// watchPorts reports the ports of a container until stop is called. Stop waits for the last report, because a later one
// would be merged into the report of the instance's end, and erase its cause.
func (w *worker) watchPorts(ctx context.Context, st driver.Status) (stop func()) {
	lister, canList := w.driver.(driver.PortLister)
	if !canList || st.Address == "" { // an isolated container has none
		return func() {}
	}

	ctx, cancel := context.WithCancel(ctx)
	w.ports = &portWatcher{worker: w, lister: lister}

	var running sync.WaitGroup
	running.Go(func() { w.ports.run(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// reportPortsBefore reports the ports ahead of an edge to healthy, or a dependent that starts at once finds them closed.
func (w *worker) reportPortsBefore(ctx context.Context, e edge) {
	if w.ports != nil && e.health == fsm.Healthy {
		w.ports.update(ctx)
	}
}

func (p *portWatcher) run(ctx context.Context) {
	for began := time.Now(); ctx.Err() == nil; {
		mustSlowDown := p.update(ctx)
		switch {
		case mustSlowDown:
			async.Sleep(ctx, portsSlowEvery)
		case time.Since(began) < portsEarlyTime:
			async.Sleep(ctx, portsEarlyEvery)
		default:
			async.Sleep(ctx, portsEvery)
		}
	}
}

// update reads the ports, and reports them if the state has others.
func (p *portWatcher) update(ctx context.Context) (mustSlowDown bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	row := p.worker.rowOrEmpty()
	stored := *cmp.Or(row.Listening, &fsm.Listening{})

	var found fsm.Listening
	if p.worker.agent.listsPorts(row.Group) {
		found = p.read(ctx, stored)
	}

	now := time.Now()
	if isSameListening(found, stored) || p.reports.isRepeat(found, now) || ctx.Err() != nil {
		return p.failures > 1
	}

	if found.Problem != "" && stored.Problem == "" {
		p.worker.agent.log.Warn("undeclared ports of a container may be closed; declare them with expose or container.ports",
			"instance", row.ID, "group", row.Group, "error", found.Problem)
	}
	p.worker.report(fsm.InstanceReport{Listening: &found})
	return p.reports.record(found, now)
}

// read returns what the state should have. A failure closes no port. It becomes a problem only if it happens twice in a
// row, because the container may just have exited.
func (p *portWatcher) read(ctx context.Context, stored fsm.Listening) fsm.Listening {
	ctx, cancel := context.WithTimeout(ctx, portsTimeout)
	defer cancel()

	ports, err := p.lister.ListeningPorts(ctx, p.worker.id)
	if err != nil {
		p.failures++
		if p.failures > 1 {
			stored.Problem = clip(err.Error(), maxReason)
		}
		return stored
	}

	p.failures = 0
	if len(ports) > fsm.MaxListeningPorts {
		problem := fmt.Sprintf("it listens on more than %d ports, and only the lowest are open", fsm.MaxListeningPorts)
		return fsm.Listening{Ports: ports[:fsm.MaxListeningPorts], Problem: problem}
	}
	return fsm.Listening{Ports: ports}
}

// listsPorts reports whether a group wants its ports listed. It is asked at each reading, so a change restarts nothing.
func (a *Agent) listsPorts(group string) bool {
	g, exists := a.cfg.Cluster.State().Groups.Get(group)
	return exists && g.AllPorts
}
