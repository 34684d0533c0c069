package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	// attachTimeout is how long an interactive run waits for its client.
	attachTimeout = 30 * time.Second
	// attachLook is how often a client looks whether its run still has a worker.
	attachLook = 20 * time.Millisecond
)

// Exec starts a command inside an instance of this node. The caller closes the session.
func (a *Agent) Exec(ctx context.Context, id string, argv []string, c driver.Console) (driver.Session, error) {
	s := a.cfg.Cluster.State()
	row := a.rowOf(s, id)
	if row == nil {
		return nil, driver.Unknown(id)
	}
	if err := s.CheckExec(row); err != nil { // a move may have frozen since the client was admitted
		return nil, err
	}

	t, err := s.TemplateAt(row.Template, row.Version)
	if err != nil {
		return nil, err
	}
	d, err := a.consolesOf(t)
	if err != nil {
		return nil, err
	}

	_, release := a.pausesOf(row.Group, t).prevent(ctx)
	defer release()
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	describe := func(ctx context.Context) (driver.Spec, error) { return a.describeAgain(ctx, row, t) }
	return d.ExecConsole(ctx, id, driver.ConsoleExec{Console: c, Argv: argv, InCopy: s.IsCopy(row.Group), Spec: describe})
}

func (a *Agent) consolesOf(t *fsm.Template) (driver.Consoles, error) {
	d, can := a.drivers[t.Driver].(driver.Consoles)
	if !can {
		return nil, fsm.Errorf(fsm.Unavailable, "driver", t.Driver, "has no console on node %s", a.cfg.Node)
	}
	return d, nil
}

// describeAgain returns the spec of a running instance with its variables, links and secrets. Its token is not kept anywhere.
func (a *Agent) describeAgain(ctx context.Context, row *fsm.Instance, t *fsm.Template) (driver.Spec, error) {
	w := &worker{agent: a, id: row.ID}
	w.view.Store(&view{row: row})

	if (len(t.Links) > 0 || w.hasDurableKeys(t)) && a.cfg.InternalPorts != nil {
		host, err := a.cfg.InternalPorts.Host(ctx, t)
		if err != nil {
			return driver.Spec{}, err
		}
		if w.linkVariables, err = w.linksAt(ctx, t, host); err != nil {
			return driver.Spec{}, err
		}
	}

	spec := w.withLinks(driver.SpecOf(row, t))
	a.addExtraEnvironment(&spec)
	_, _, err := w.openSecrets(ctx, &spec, t)
	return w.withoutProxyForKeys(spec), err
}

// runClient is the client of an interactive run.
type runClient struct {
	console driver.Console
	// ctx ends when the client is gone.
	ctx context.Context
	// started hands over the outcome of the launch.
	started chan launchedRun
}

type launchedRun struct {
	session driver.Session
	err     error
}

// Attach connects the one client of an interactive run of this node, which starts its command. The caller closes the session.
func (a *Agent) Attach(ctx context.Context, id string, c driver.Console) (driver.Session, error) {
	w, err := a.awaitWorker(ctx, id)
	if err != nil {
		return nil, err
	}

	client := &runClient{console: c, ctx: ctx, started: make(chan launchedRun)}
	if !w.isInteractive() || !w.client.CompareAndSwap(nil, client) {
		return nil, errNoClient(id)
	}
	notify(w.wake)

	for a.worker(id) == w {
		select {
		case launched := <-client.started:
			return launched.session, launched.err
		case <-after(time.Second):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return nil, errNoClient(id)
}

func errNoClient(id string) error {
	return fsm.Errorf(fsm.Conflict, "instance", id, "no longer accepts a client").WithHint("start another run")
}

// awaitWorker returns the worker of a run, which the agent makes soon after the state has placed it.
func (a *Agent) awaitWorker(ctx context.Context, id string) (*worker, error) {
	for {
		if w := a.worker(id); w != nil {
			return w, nil
		}
		if row := a.rowOf(a.cfg.Cluster.State(), id); row == nil || row.State.Terminal() {
			return nil, errNoClient(id)
		}
		if !async.Sleep(ctx, attachLook) {
			return nil, ctx.Err()
		}
	}
}

func (w *worker) isInteractive() bool { return w.once != nil && w.once.Interactive }

// console returns how the worker's run is connected to its client; nil for other runs and for instances.
func (w *worker) console() *driver.Console {
	if client := w.client.Load(); client != nil {
		return &client.console
	}
	return nil
}

// launchWithClient is fetchAndLaunch, for an interactive run only while its client is there.
func (w *worker) launchWithClient(ctx context.Context) (driver.Status, error) {
	if !w.isInteractive() {
		return w.fetchAndLaunch(ctx)
	}

	client, err := w.awaitClient(ctx)
	if err != nil {
		return driver.Status{}, err
	}
	st, session, err := w.launchFor(ctx, client)

	select {
	case client.started <- launchedRun{session, err}:
		return st, err
	case <-client.ctx.Done():
	case <-ctx.Done():
	}

	if err != nil {
		return st, fsm.Errorf(fsm.Conflict, "", "", "its client disconnected before the command started")
	}
	session.Close()
	return st, nil
}

func (w *worker) awaitClient(ctx context.Context) (*runClient, error) {
	w.sleepUpTo(ctx, attachTimeout, func() bool { return w.client.Load() != nil || !w.wanted() })

	nobody := &runClient{ctx: context.Background()}
	switch {
	case !w.client.CompareAndSwap(nil, nobody):
		return w.client.Load(), nil
	case !w.wanted():
		return nil, errNotWanted
	}
	return nil, fsm.Errorf(fsm.Conflict, "", "", "no client attached within %s", attachTimeout)
}

func (w *worker) launchFor(ctx context.Context, client *runClient) (driver.Status, driver.Session, error) {
	d, err := w.agent.consolesOf(w.template())
	if err != nil {
		return driver.Status{}, nil, err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(client.ctx, cancel)()

	st, err := w.fetchAndLaunch(ctx)
	if err != nil {
		return st, nil, err
	}
	session, err := d.AttachConsole(w.id)
	if err != nil {
		return st, nil, errors.Join(err, w.kill(ctx))
	}
	return st, runSession{session, w}, nil
}

// runSession is the session of an interactive run.
type runSession struct {
	driver.Session
	worker *worker
}

// Wait reports no status for a run that was told to stop: many programs respond to a signal with 0, finished or not.
func (s runSession) Wait(stdout, stderr io.Writer) (driver.Exit, error) {
	exit, err := s.Session.Wait(stdout, stderr)
	if err != nil || !s.worker.wasStopped.Load() {
		return exit, err
	}

	r := s.worker.agent.cfg.Cluster.State().RunByInstance(s.worker.id)
	if r == nil {
		return exit, errors.New("the run was stopped, because it no longer exists in the cluster")
	}
	return exit, fmt.Errorf("%s was stopped: %s", r.Title(), r.Reason)
}

// killIfAbandoned kills an interactive run that an earlier process of this node has started: its client is gone.
func (w *worker) killIfAbandoned(ctx context.Context, st driver.Status) {
	if !w.isInteractive() || !st.Adopted {
		return
	}
	for w.kill(ctx) != nil && async.Sleep(ctx, retryBackoff.Max) {
		w.agent.log.Warn("cannot kill an interactive run whose client is gone", "instance", w.id)
	}
}

func (w *worker) kill(ctx context.Context) error {
	term := max(w.view.Load().term, w.rowOrEmpty().Term)
	_, err := w.driver.Stop(ctx, w.id, driver.StopSpec{Term: term, Signal: "KILL", Timeout: time.Minute})
	if fsm.KindOf(err) == fsm.NotFound {
		return nil
	}
	return err
}

// consoleNote begins the reason of an interactive run that was killed because it had no client any more.
func (w *worker) consoleNote(st driver.Status) string {
	client := w.client.Load()
	isKilled := st.Exit == nil || !st.Exit.Known || st.Exit.Signal == "KILL"
	switch {
	case !w.isInteractive() || !isKilled:
		return ""
	case st.Adopted:
		return "its node restarted; "
	case client != nil && client.ctx.Err() != nil:
		return "its console was closed; "
	}
	return ""
}

// ExitCode is the status that a shell would show for an end; nil if that says nothing about the command.
func ExitCode(e driver.Exit) *int { return exitCode(&e) }
