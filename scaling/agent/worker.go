package agent

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/deploy/permit"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// firstLaunch is the incarnation of every instance here: a driver runs an
// instance once, and a new copy is a new instance.
const firstLaunch = 1

// view is an instance's row in a state of some term; row is nil when there is
// none.
type view struct {
	row  *fsm.Instance
	term uint64
}

// worker walks one instance through its life. It alone acts on the instance.
//
//	row        worker
//	planned    report starting, and wait until the state shows it: the claim
//	starting   Start; report running
//	running    check; report changes of health
//	draining   wait stop.grace, then for requests in flight; report stopping
//	stopping   Stop, with more time for an owner of shards; report stopped
//	ended or gone, and it still runs: Stop, report nothing
//	it ends by itself: report failed, or completed
type worker struct {
	agent *Agent
	id    string
	view  atomic.Pointer[view]
	wake  chan struct{}
	// driver has the instance, once it is launched or found. serving publishes
	// it while the instance is supervised.
	driver  driver.Driver
	serving atomic.Pointer[driver.Driver]
	// usage is what the instance used when it was last measured.
	usage atomic.Pointer[driver.Usage]
	// abandon ends the worker of a machine, which runs on; nil for other instances.
	abandon context.CancelFunc
	// checks is the instance's checker while there is one.
	checks atomic.Pointer[checker]
	// traffic runs the traffic check while the instance has one and is supervised.
	traffic atomic.Pointer[resultChecker]
	// flaps is whether the agent counts the instance as flapping.
	flaps bool
	// ports is set when the supervision of a container begins.
	ports *portWatcher
	// nodeFault is set if the instance has failed because of this node.
	nodeFault bool
	// exit is how the instance ended while this worker watched it; nil for an end that it only found. hasCompleted is set
	// once that exit is known to be final.
	exit         *driver.Exit
	hasCompleted bool
	// token is what the instance calls the API with; empty when it has its own.
	token       string
	artifactDir string // for the launch
	// linkVariables are the addresses of the linked services, for the launch.
	linkVariables map[string]string
	mounts        driver.Mounts // for the launch
	// binds are the files that it mounts, once they are here.
	binds []driver.Bind
	// knownTemplate serves the stop if the state no longer has the instance's template; it may be nil.
	knownTemplate atomic.Pointer[fsm.Template]
	// pauses are those of the instance's group, once the instance runs.
	pauses pauses
	// once is the run that the worker holds in the place of an instance, or nil. exitCode and notBegun go with its end.
	once     *fsm.Run
	exitCode *int
	notBegun bool
	// isOwnRun is set once this agent begins the run. The agent's mu guards it.
	isOwnRun bool
	// client is that of an interactive run. wasStopped is set before a run gets its stop signal.
	client     atomic.Pointer[runClient]
	wasStopped atomic.Bool
}

// show gives the worker its row of the present state.
func (w *worker) show(v *view) {
	w.view.Store(v)
	notify(w.wake)
}

func (w *worker) row() *fsm.Instance { return w.view.Load().row }

// wanted reports whether the row still asks for a running instance.
func (w *worker) wanted() bool {
	row := w.row()
	return row != nil && (row.State == fsm.Starting || row.State == fsm.Running)
}

// over reports whether nothing about the instance remains to be said.
func (w *worker) over() bool {
	row := w.row()
	return row == nil || row.State.Terminal()
}

// run lives through the instance's life on this node.
func (w *worker) run(ctx context.Context) {
	if st, ok := w.obtain(ctx); ok {
		w.keep(ctx, st)
	}
}

// obtain returns the instance's process: one that is there, or a new one.
func (w *worker) obtain(ctx context.Context) (driver.Status, bool) {
	row := w.row()
	d, st, err := w.agent.find(ctx, w.id)
	if d != nil && (row == nil || row.State != fsm.Planned) {
		w.driver, w.nodeFault = d, st.Phase == driver.Ended // it went with the node
		return st, true
	}
	switch {
	case w.over() || ctx.Err() != nil:
		return driver.Status{}, false
	case row.State == fsm.Planned:
		return w.claimAndStart(ctx)
	case err != nil: // it may run; the next pass looks again
		return driver.Status{}, false
	}
	// An earlier process of this node has claimed it, and nothing runs.
	w.nodeFault = true
	w.settle(ctx, w.endState(), "the process was gone when the node restarted")
	return driver.Status{}, false
}

// errNotWanted says that a claimed instance was given up before its launch.
var errNotWanted = errors.New("not launched yet")

// claimAndStart launches a planned instance.
func (w *worker) claimAndStart(ctx context.Context) (driver.Status, bool) {
	if !w.claim(ctx) {
		return driver.Status{}, false
	}
	w.notBegun = true
	st, err := w.launchWithClient(ctx)
	switch {
	case err == nil:
		return st, true
	case ctx.Err() != nil: // the next process of this node finds out
	case errors.Is(err, errNotWanted) && w.abandon != nil && w.wanted(): // another node has ordered the machine, and handed it back
		return machineOf(w.rowOrEmpty()), true
	case errors.Is(err, errNotWanted):
		w.settle(ctx, fsm.Stopped, err.Error())
	default:
		w.failLaunch(ctx, err)
	}
	return driver.Status{}, false
}

// claim reports the instance as starting and waits until the state shows it,
// so that one whose claim never came through, because it was replaced or the
// node was declared dead, is not launched at all.
func (w *worker) claim(ctx context.Context) bool {
	if w.once != nil && !w.admitRun(ctx) {
		return false
	}

	w.report(fsm.InstanceReport{State: fsm.Starting, TokenSHA256: w.makeToken()})
	for w.row() != nil && w.row().State == fsm.Planned {
		select {
		case <-w.wake:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// launch asks the driver to run the instance, when it is this one's turn.
func (w *worker) launch(ctx context.Context) (driver.Status, error) {
	row := w.row()
	if row == nil || row.State != fsm.Starting {
		return driver.Status{}, errNotWanted
	}
	t, err := w.agent.cfg.Cluster.State().TemplateAt(row.Template, row.Version)
	if err != nil {
		return driver.Status{}, err
	}
	d, ok := w.agent.drivers[t.Driver]
	if !ok {
		return driver.Status{}, fsm.Errorf(fsm.Unavailable, "driver", t.Driver, "is not available on node %s", w.agent.cfg.Node)
	}
	if w.agent.cfg.IsPublic && t.Driver != fsm.DriverWebhook { // it may have been placed before the node got that address
		return driver.Status{}, fsm.Errorf(fsm.Unavailable, "node", w.agent.cfg.Node, "would start it on a public address; it needs %s", permit.PrivateFlags)
	}

	select {
	case w.agent.starts[t.Driver] <- struct{}{}:
		defer func() { <-w.agent.starts[t.Driver] }()
	case <-ctx.Done():
		return driver.Status{}, ctx.Err()
	}
	if row = w.rowOrEmpty(); row.State != fsm.Starting {
		return driver.Status{}, errNotWanted
	}
	w.driver = d
	return w.start(ctx, row, t)
}

// ending is why the supervision of an instance is over.
type ending int

const (
	// cutShort: the agent stops, the instance runs on.
	cutShort ending = iota
	// exited: the instance ended by itself.
	exited
	// released: the row does not ask for it any more.
	released
	// sick: it never became healthy.
	sick
	// portTaken: another program listens on its port.
	portTaken
)

// keep holds the instance until its end, and brings that into the state.
func (w *worker) keep(ctx context.Context, st driver.Status) {
	w.rememberTemplate(st.Group)
	w.pauses = w.agent.pausesOf(st.Group, w.template())

	ctx, cancel := context.WithCancel(ctx)
	exit, done := w.watchExit(ctx)
	defer func() { cancel(); <-done }()
	if w.once != nil {
		w.finishRun(ctx, st, exit)
		return
	}
	why, reason := w.supervise(ctx, st, exit)
	switch why {
	case exited:
		w.settleExit(ctx, st, reason)
	case sick:
		reason = w.withUserNote(reason, st)
		w.report(fsm.InstanceReport{State: fsm.Running, Health: fsm.Unhealthy, Reason: reason})
		if _, ok := w.stop(ctx); ok {
			w.settle(ctx, fsm.Failed, reason)
		}
	case portTaken:
		w.yieldPort(ctx, st)
	case released:
		w.release(ctx, exit)
	}
}

// watchExit tells once that the instance has ended.
func (w *worker) watchExit(ctx context.Context) (<-chan driver.Status, <-chan struct{}) {
	exit, done := make(chan driver.Status, 1), make(chan struct{})
	go func() {
		defer close(done)
		for {
			st, err := w.driver.Wait(ctx, w.id)
			if err == nil || fsm.KindOf(err) == fsm.NotFound {
				exit <- st
				return
			}
			if !async.Sleep(ctx, retryBackoff.Max) {
				return
			}
		}
	}()
	return exit, done
}

// supervise reports that the instance runs, and its health, while the row
// wants it to run.
func (w *worker) supervise(ctx context.Context, st driver.Status, exit <-chan driver.Status) (ending, string) {
	if !w.wanted() {
		return released, ""
	}
	if st.Phase == driver.Ended {
		if !w.nodeFault { // it has ended during its launch
			w.exit = st.Exit
		}
		return exited, reasonOf(st)
	}
	check := w.checkOf(st)
	isPortTaken := w.portGuard(check)
	w.reportRunning(st, check)
	stopWatchingPorts := w.watchPorts(ctx, st)
	defer stopWatchingPorts()
	w.serving.Store(&w.driver)
	defer w.serving.Store(nil)
	stopResultChecks := w.startResultChecks(ctx, st)
	defer stopResultChecks()
	if check.Type == fsm.CheckNone {
		return w.watchUnchecked(ctx, isPortTaken, exit)
	}
	checks, stop := context.WithCancel(ctx)
	row := w.rowOrEmpty()
	c := newChecker(check, row, &w.agent.checks, w.probeOf(st, check))
	c.urgent = w.usesVolumes()
	c.isOfImage = check.Type == fsm.CheckExec && (st.Check != nil || w.template().ContainerOrDefault().ImageDefaults)
	if c.isOfImage {
		c.timing = w.timingOf(st)
	}
	c.mayWaive = w.mayWaive
	c.isPortTaken = isPortTaken
	c.overtime = w.overtime()
	c.overload = w.overloadOf(st, check)
	c.pauses = w.pauses
	w.checks.Store(c)
	w.flapping(c.damp.held)
	go c.run(checks)
	defer func() { w.checks.Store(nil); stop(); <-c.done; w.flapping(false) }()
	return w.watchOver(ctx, c, exit)
}

// watchOver is the loop of a running instance. c has only lostPort when
// nothing is checked.
func (w *worker) watchOver(ctx context.Context, c *checker, exit <-chan driver.Status) (ending, string) {
	reason := newReasonUpdates(c, w.rowOrEmpty())
	w.dateFiles(ctx)
	for {
		select {
		case <-ctx.Done():
			return cutShort, ""
		case st := <-exit:
			w.nodeFault = st.Exit != nil && st.Exit.NodeFault
			w.exit = st.Exit
			return exited, reasonOf(st)
		case <-w.wake:
			if !w.wanted() {
				return released, ""
			}
			w.dateFiles(ctx)
		case e := <-c.edges:
			e = w.withWaiver(e)
			w.reportPortsBefore(ctx, e)
			reason.changed(e)
			w.reportHealth(c, e)
		case <-reason.failures():
			w.updateReason(reason)
		case <-reason.paused:
			reason.paused = nil
		case <-c.expired:
			return sick, w.withListeners(neverHealthy(c), c.spec)
		case <-c.lostPort:
			return portTaken, ""
		}
	}
}

// release ends an instance that is not wanted: with notice when it drains, at
// once when its row has ended without it.
func (w *worker) release(ctx context.Context, exit <-chan driver.Status) {
	row := w.rowOrEmpty()
	why := "" // it was told to end, which tells a planned end from a crash
	if row.Reason != "" && (row.State == fsm.Draining || row.State == fsm.Stopping) {
		why = row.Reason + "; "
	}
	if row.State == fsm.Draining || row.State == fsm.Stopping {
		end := w.drain(ctx, exit)
		if end.exit != nil {
			w.settle(ctx, fsm.Stopped, why+"exited while draining: "+reasonOf(*end.exit))
			return
		}
		if ctx.Err() != nil {
			return
		}
		why += end.note
	}
	orphan := w.over()
	st, ok := w.stop(ctx)
	switch {
	case !ok:
	case orphan:
		w.agent.log.Info("stopped an instance that is no longer assigned to this node", "instance", w.id, "end", st.Reason())
	default:
		w.settle(ctx, fsm.Stopped, why+reasonOf(st))
	}
}

// settle reports how the instance ended, until the state shows it.
func (w *worker) settle(ctx context.Context, state fsm.InstanceState, reason string) {
	for !w.over() {
		w.report(fsm.InstanceReport{
			State: state, Reason: reason, NodeFault: w.nodeFault && state == fsm.Failed, ExitCode: w.exitCode, NotBegun: w.once != nil && w.notBegun,
			Completed: w.hasCompleted && state == fsm.Failed,
		})
		if !w.sleepUpTo(ctx, settleEvery, w.over) {
			return
		}
	}
}

// endState is how an instance that is over goes into the state: one that was
// told to end has stopped, whatever its exit status.
func (w *worker) endState() fsm.InstanceState {
	if row := w.row(); row != nil && (row.State == fsm.Draining || row.State == fsm.Stopping) {
		return fsm.Stopped
	}
	return fsm.Failed
}

func (w *worker) report(r fsm.InstanceReport) {
	r.ID = w.id
	w.agent.reports.add(r)
}

// reportRunning says where the instance runs, unless the state knows.
func (w *worker) reportRunning(st driver.Status, check fsm.HealthCheck) {
	row := w.rowOrEmpty()
	r := fsm.InstanceReport{State: fsm.Running, Address: st.Address, PublicAddress: st.PublicAddress, PID: st.PID, Ports: st.Ports, Incarnation: firstLaunch}
	if check.Type == fsm.CheckNone {
		r.Health = fsm.Healthy
	}
	same := row.State == fsm.Running && row.Address == st.Address && row.PID == st.PID && (row.Ports == nil) == (r.Ports == nil)
	if !same || (r.Health != "" && row.Health != r.Health) {
		w.report(r)
	}
}

// template is that of the row. An orphan has the one that was remembered, or an empty one with the defaults.
func (w *worker) template() *fsm.Template {
	if row := w.row(); row != nil {
		if t, err := w.agent.cfg.Cluster.State().TemplateAt(row.Template, row.Version); err == nil {
			return t
		}
	}
	return cmp.Or(w.knownTemplate.Load(), &fsm.Template{})
}

// rowOrEmpty is the row, or an empty one when it is gone.
func (w *worker) rowOrEmpty() *fsm.Instance {
	if row := w.row(); row != nil {
		return row
	}
	return &fsm.Instance{Health: fsm.Unknown}
}

// reasonOf says how an instance ended. Reasons are replicated, so they never quote its output.
func reasonOf(st driver.Status) string { return cmp.Or(st.Reason(), "the process no longer exists") }

// sleepUpTo waits until a condition on the row holds or the time is over, and
// reports whether ctx still lives.
func (w *worker) sleepUpTo(ctx context.Context, limit time.Duration, holds func() bool) bool {
	timer := after(limit)
	for !holds() {
		select {
		case <-w.wake:
		case <-timer:
			return true
		case <-ctx.Done():
			return false
		}
	}
	return true
}
