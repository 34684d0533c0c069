package acme

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// clusterTimeout bounds one write, and one use of the vault.
const clusterTimeout = 10 * time.Second

// Cluster is what a [Loop] needs of the cluster.
type Cluster interface {
	State() *fsm.State
	Now() time.Time
	Propose(ctx context.Context, c fsm.Command) (fsm.Result, error)
	SealSecret(ctx context.Context, name string, value []byte) (fsm.PutSecret, error)
	OpenSecret(ctx context.Context, s *fsm.Secret) ([]byte, error)
}

// Nodes asks the nodes what they really answer.
type Nodes interface {
	// Lacking returns the nodes that have the listener for a challenge, but do not answer it yet or did not respond.
	Lacking(ctx context.Context, host string, challenge fsm.Challenge) []string
}

// Timing has the timers of a [Loop]. The zero value has the defaults.
type Timing struct {
	// Plan is the interval at which the loop looks for changes of the state.
	Plan time.Duration
	// Poll is the first pause between two questions to the CA, which then doubles, and the longest between two to the nodes.
	Poll time.Duration
	// Nodes bounds the wait for the nodes to answer a challenge.
	Nodes time.Duration
	// Request bounds one request to the CA.
	Request time.Duration
	// Task bounds all requests of one task.
	Task time.Duration
	// Turn bounds how long one new order keeps the next from being placed.
	Turn time.Duration
}

func (t Timing) withDefaults() Timing {
	return Timing{
		Plan:    cmp.Or(t.Plan, 500*time.Millisecond),
		Poll:    cmp.Or(t.Poll, 250*time.Millisecond),
		Nodes:   cmp.Or(t.Nodes, 10*time.Second),
		Request: cmp.Or(t.Request, 20*time.Second),
		Task:    cmp.Or(t.Task, 3*time.Minute),
		Turn:    cmp.Or(t.Turn, 3*time.Second),
	}
}

// Loop is the leader's task. It has no default directory and no default transport, so it contacts only what it is given.
type Loop struct {
	Cluster Cluster
	Nodes   Nodes
	// Transport is [InternetTransport] or [LoopbackTransport].
	Transport *http.Transport
	// UserAgent names the program to the CA.
	UserAgent string
	Timing    Timing
	Metrics   *Metrics
	Log       *slog.Logger
}

// leadership is a [Loop] during one term. Workers use only the fields up to done.
type leadership struct {
	*Loop
	term   uint64
	timing Timing
	// turn is held from a request for a new order until its commit, so that a crash loses at most one order.
	turn chan struct{}
	done chan outcome

	facts    Facts
	setbacks map[string]int // failures of the cluster in a row, by the task's key
	keys     dataKeys
	ca       *ca // nil without settings
}

// outcome is how a task has ended.
type outcome struct {
	task Task
	// checkAt is when to check the host again; zero leaves that as it is.
	checkAt time.Time
	// err is why the task could not record its result. Failures of the CA are results.
	err error
}

// ca is the client for one revision of the settings.
type ca struct {
	*acme.Client
	settings *fsm.ACMESettings
	// outdated ends when the settings change, and with it the tasks that use them.
	outdated context.Context
	outdate  context.CancelFunc
}

// Run works until ctx ends. Without a service with HTTPS and without ACME settings it writes nothing.
func (l *Loop) Run(ctx context.Context, term uint64) error {
	if l.Transport == nil {
		return errors.New("the ACME loop has no transport")
	}

	lead := &leadership{
		Loop: l, term: term, timing: l.Timing.withDefaults(), turn: make(chan struct{}, 1), done: make(chan outcome), setbacks: map[string]int{},
		facts: Facts{Running: map[string]Kind{}, HeldUntil: map[string]time.Time{}, CheckAt: map[string]time.Time{}},
	}
	defer lead.stop()
	ctx, cancel := context.WithCancel(fsm.WithActor(ctx, "certificates"))
	defer cancel()

	tick := time.NewTicker(lead.timing.Plan)
	defer tick.Stop()
	for ctx.Err() == nil {
		s := l.Cluster.State()
		if err := lead.startTasks(ctx, s); err != nil && ctx.Err() == nil {
			return err
		}
		lead.awaitNextPlan(ctx, s, tick.C)
	}
	return nil
}

// A plan reads all hosts. While the state does not change, the next one waits for a tick per hostsPerTick of them.
const (
	hostsPerTick = 100
	maxIdleTicks = 20
)

// awaitNextPlan returns when a task has ended, or at a tick when the last plan's state has changed or grown old.
func (l *leadership) awaitNextPlan(ctx context.Context, planned *fsm.State, ticks <-chan time.Time) {
	for range min(1+planned.Certificates.Len()/hostsPerTick, maxIdleTicks) {
		select {
		case o := <-l.done:
			l.finish(ctx, o)
			l.finishOthers(ctx)
			return
		case <-ctx.Done():
			return
		case <-ticks:
		}

		if l.Cluster.State().Revision() != planned.Revision() {
			break
		}
	}
	l.forgetOldFacts()
}

// stop waits for the workers, whose context has ended.
func (l *leadership) stop() {
	for range len(l.facts.Running) {
		<-l.done
	}
	l.useSettings(nil)
}

func (l *leadership) startTasks(ctx context.Context, s *fsm.State) error {
	if err := l.keys.update(ctx, l.Loop, s); err != nil {
		return err
	}

	settings, _ := s.ACME()
	l.useSettings(settings)
	l.facts.Now = l.Cluster.Now()
	l.facts.Unreadable = l.keys.unreadable

	for _, task := range Plan(s, l.facts) {
		l.facts.Running[task.Key()] = task.Kind
		w := &worker{leadership: l, ca: l.ca, state: s, task: task, row: rowOf(s, task.Host)}
		go func() {
			err := w.run(ctx)
			l.done <- outcome{task: task, checkAt: w.checkAt, err: err}
		}()
	}
	return nil
}

// useSettings replaces the client if the settings, which may be nil, have changed.
func (l *leadership) useSettings(settings *fsm.ACMESettings) {
	if l.ca != nil && (settings == nil || settings.Revision != l.ca.settings.Revision) {
		l.ca.outdate()
		l.ca.HTTPClient.CloseIdleConnections()
		l.ca = nil
	}
	if l.ca != nil || settings == nil {
		return
	}

	// The client gets no logger: it would log the CA's text unfiltered. It polls only briefly, at a fixed rate.
	l.ca = &ca{settings: settings, Client: &acme.Client{
		Directory: settings.Directory, UserAgent: l.UserAgent, PollInterval: l.timing.Poll, PollTimeout: 4 * l.timing.Poll,
		HTTPClient: &http.Client{Transport: newCATransport(l.Transport, settings, l.Cluster.Now), Timeout: l.timing.Request},
	}}
	l.ca.outdated, l.ca.outdate = context.WithCancel(context.Background())
}

func (l *leadership) finish(ctx context.Context, o outcome) {
	key := o.task.Key()
	delete(l.facts.Running, key)
	if !o.checkAt.IsZero() {
		l.facts.CheckAt[key] = o.checkAt
	}
	if o.err == nil {
		delete(l.setbacks, key)
		return
	}

	l.setbacks[key]++
	backoff := async.Backoff{First: l.timing.Plan, Max: maxOutageDelay}
	l.facts.HeldUntil[key] = l.Cluster.Now().Add(backoff.Nth(l.setbacks[key]))

	// One refused command is ordinary: a user has changed the host or the settings meanwhile.
	if l.setbacks[key] > 1 && ctx.Err() == nil {
		l.Log.Warn("cannot record the state of a certificate", "task", o.task.Kind, "host", o.task.Host, "error", plainText(o.err.Error()))
	}
}

// finishOthers collects the tasks that have ended as well, so that one plan follows them all.
func (l *leadership) finishOthers(ctx context.Context) {
	for {
		select {
		case o := <-l.done:
			l.finish(ctx, o)
		default:
			return
		}
	}
}

// forgetOldFacts keeps the maps from growing with every host that there has ever been.
func (l *leadership) forgetOldFacts() {
	now := l.Cluster.Now()
	maps.DeleteFunc(l.facts.CheckAt, func(_ string, at time.Time) bool { return at.Before(now) })

	for key, until := range l.facts.HeldUntil {
		if now.Sub(until) > maxOutageDelay {
			delete(l.facts.HeldUntil, key)
			delete(l.setbacks, key)
		}
	}
}
