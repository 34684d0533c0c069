package agent

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// The limits of the agent, and how patient it is.
const (
	// defaultStarts is how many instances are launched at once.
	defaultStarts = 8
	// maxChecks is how many health checks run at once.
	maxChecks = 64
	// maxQuestions is how many instances are asked at once for the leader.
	maxQuestions = 64
	// shortageLasts is how long a shortage is reported after the last check that it has prevented.
	shortageLasts = 5 * time.Second
	// maxBatch is how many reports one command carries.
	maxBatch = 256
	// maxReason is the most bytes of a reason that the state keeps.
	maxReason = 256
	// proposeTimeout bounds one attempt to report.
	proposeTimeout = 10 * time.Second
	// passPause keeps full passes apart when the watch ends again and again.
	passPause = 20 * time.Millisecond
	// drainAtLeast is the least time between the end of new requests for an
	// instance of a service and its signal: the time in which the proxies of
	// all nodes hear of it, and requests under way end.
	drainAtLeast = time.Second
	// drainLook is how often a draining instance's sessions, requests and shards are looked at.
	drainLook = 250 * time.Millisecond
	// settleEvery is how often an end is reported again that the state does
	// not show.
	settleEvery = 5 * time.Second
	// readTimeout bounds the decryption of an instance's secrets.
	readTimeout = 2 * time.Second
)

// retryBackoff is the pause between two attempts.
var retryBackoff = async.Backoff{First: 100 * time.Millisecond, Max: 2 * time.Second}

// Config is what an agent is told.
type Config struct {
	// Node and Incarnation are those of this process's RegisterNode. The agent
	// does nothing until the state shows that registration: an older state may
	// be a replay, or belong to a cluster that has not formed yet.
	Node        string
	Incarnation uint64
	Cluster     fsm.Cluster
	Drivers     []driver.Driver
	// IsPublic says that instances would listen on a public address. The agent then starts none, but keeps those that run.
	IsPublic bool
	// Secrets opens those of templates; without it instances that have some are not started.
	Secrets Secrets
	// SecretsDir keeps the encrypted secrets of each launch, to mask its output. Without it,
	// [Agent.Output] withholds the output of instances that have secrets.
	SecretsDir string
	// Artifacts fetches those of templates; without it instances that have one are not started.
	Artifacts Artifacts
	// Proxies reports the requests in flight; without it a drain waits only for its grace.
	Proxies Proxies
	// Activity returns what the proxies have seen of a node's instances, by ID; without it every check that times out fails.
	Activity func(ctx context.Context, node string) map[string]Activity
	// SeemsAlive judges another node without asking it; without it a repeated claim to serve a set always waits.
	SeemsAlive func(node string) bool
	// InternalPorts serves the links of templates; without it instances that have some are not started.
	InternalPorts InternalPorts
	// KeysPort is the one among them at which instances reach their durable keys.
	KeysPort int
	// Volumes keeps those of groups; without it instances that mount one are not started.
	Volumes Volumes
	// Metrics takes what is measured of the running instances: "cpu" in
	// percent of the template's cores (of one core when it names none), and
	// "memory" in percent of its memory (of the node's when it names none).
	// It may be nil, and must not block.
	Metrics func(group, instance, metric string, value float64)
	Logger  *slog.Logger
	// StrongState reads a state with all that is committed. The driver webhook needs it.
	StrongState func(context.Context) (*fsm.State, error)
	// Registerer takes the agent's own series; nil for none.
	Registerer prometheus.Registerer
	// MaxStarts is how many instances each driver launches at once; 8 by default.
	MaxStarts int
	// SampleEvery is how often instances are measured; 2 s by default.
	SampleEvery time.Duration
	// SweepEvery is how often everything is compared; 10 s by default.
	SweepEvery time.Duration
}

// Agent is the loop of one node. See [New].
type Agent struct {
	cfg     Config
	log     *slog.Logger
	drivers map[string]driver.Driver
	prober  *prober
	reports *reporter
	starts  map[string]chan struct{} // by driver, so that a slow one holds up no other
	met     *metrics
	checks  checkLog
	// requests serves the workers that wait for requests in flight.
	requests *requestWatcher
	// machines is the driver webhook, or nil.
	machines *machines

	// registered and cluster are of the newest state that shows this process's
	// registration. Only Run uses them.
	registered uint64
	cluster    string

	wg      sync.WaitGroup
	mu      sync.Mutex
	workers map[string]*worker
	// runsHeld is closed when runs may begin again; nil while they may.
	runsHeld chan struct{}
}

// New returns an agent that does nothing until it is Run.
func New(cfg Config) *Agent {
	if cfg.MaxStarts <= 0 {
		cfg.MaxStarts = defaultStarts
	}
	if cfg.SampleEvery <= 0 {
		cfg.SampleEvery = 2 * time.Second
	}
	if cfg.SweepEvery <= 0 {
		cfg.SweepEvery = 10 * time.Second
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Metrics == nil {
		cfg.Metrics = func(string, string, string, float64) {}
	}
	a := &Agent{
		cfg: cfg, log: cfg.Logger.With("part", "agent"), drivers: map[string]driver.Driver{},
		prober: newProber(), starts: map[string]chan struct{}{}, met: newMetrics(cfg.Registerer), workers: map[string]*worker{},
		checks: checkLog{results: map[string][]CheckResult{}},
	}
	for _, d := range cfg.Drivers {
		if d.Name() == fsm.DriverWebhook {
			a.machines = &machines{Driver: d, agent: a}
			d = a.machines
		}
		a.drivers[d.Name()], a.starts[d.Name()] = d, make(chan struct{}, cfg.MaxStarts)
	}
	if cfg.Registerer != nil {
		cfg.Registerer.MustRegister(a)
	}
	a.requests = newRequestWatcher(cfg.Cluster, cfg.Proxies)
	a.reports = newReporter(cfg.Cluster, cfg.Node, cfg.Incarnation, a.log)
	return a
}

// Run works until ctx ends. The instances run on: stopping a node is not
// leaving the cluster, and the next Run adopts them.
func (a *Agent) Run(ctx context.Context) error {
	defer a.prober.close()
	defer a.wg.Wait()
	a.wg.Go(func() { a.reports.run(ctx) })
	a.wg.Go(func() { a.measure(ctx) })
	a.wg.Go(func() { a.requests.run(ctx) })
	if a.machines != nil {
		a.machines.begin(ctx)
	}
	for ctx.Err() == nil {
		s := a.cfg.Cluster.State()
		a.pass(ctx, s)
		a.follow(ctx, s.Index())
		async.Sleep(ctx, passPause)
	}
	return ctx.Err()
}

// trusted reports whether a state may be acted on: it shows that this very
// process has registered, so it is newer than all that earlier processes of
// this node have done. Once that was seen, a later state of the same cluster
// in which the node is missing is trusted too: the node was removed, and what
// it runs is replaced elsewhere.
func (a *Agent) trusted(s *fsm.State) bool {
	n, ok := s.Nodes.Get(a.cfg.Node)
	if ok {
		if n.Incarnation != a.cfg.Incarnation {
			return false
		}
		a.registered, a.cluster = s.Index(), s.ClusterID()
		return true
	}
	return a.registered > 0 && s.Index() > a.registered && s.ClusterID() == a.cluster
}

// pass compares everything: what the state places here, and what runs here.
func (a *Agent) pass(ctx context.Context, s *fsm.State) {
	if !a.trusted(s) {
		return
	}
	a.reconcileVolumes()
	a.checks.prune(s)
	a.pruneSecrets(s)
	for id, row := range s.Instances.All() {
		if row.Node == a.cfg.Node && !row.State.Terminal() {
			a.tell(ctx, s, id, row)
		}
	}
	for _, r := range s.Runs.All() {
		if !r.State.Terminal() {
			a.tellRun(ctx, s, r)
		}
	}
	for _, id := range a.known() {
		a.tell(ctx, s, id, a.rowOf(s, id))
	}
	for _, d := range a.drivers {
		list, err := d.List(ctx)
		if err != nil {
			a.log.Warn("cannot list the driver's instances", "driver", d.Name(), "error", err)
			continue
		}
		for _, st := range list {
			a.compare(ctx, s, d, st)
		}
	}
}

// compare looks at what a driver has: orphans are ended, and what has ended
// and been forgotten is removed.
func (a *Agent) compare(ctx context.Context, s *fsm.State, d driver.Driver, st driver.Status) {
	row := a.rowOf(s, st.ID)
	switch {
	case st.Phase == driver.Running:
		a.tell(ctx, s, st.ID, row)
	case row == nil && a.worker(st.ID) == nil:
		if err := d.Remove(ctx, st.ID); err != nil {
			a.log.Warn("cannot remove a terminated instance", "instance", st.ID, "error", err)
		}
	}
}

// rowOf is the row of an instance if it is one of this node, or nil.
func (a *Agent) rowOf(s *fsm.State, id string) *fsm.Instance {
	row, err := s.InstanceOrRun(id)
	if err != nil || row.Node != a.cfg.Node {
		return nil
	}
	return row
}

// follow acts on changes after an index, until it is time for a full pass.
func (a *Agent) follow(run context.Context, from uint64) {
	ctx, cancel := context.WithTimeout(run, a.cfg.SweepEvery)
	defer cancel()
	for changes, err := range a.cfg.Cluster.Watch(ctx, from) {
		if err != nil || changes.Reset || a.apply(run, changes) {
			return
		}
	}
}

// apply acts on one set of changes, and reports whether a full pass is needed.
func (a *Agent) apply(ctx context.Context, changes fsm.ChangeSet) (again bool) {
	s := a.cfg.Cluster.State()
	if s.Index() < changes.Index {
		return true
	}
	if slices.ContainsFunc(changes.Changes, func(c fsm.Change) bool { return a.concernsVolumes(s, c) }) {
		a.reconcileVolumes()
	}
	for _, c := range changes.Changes {
		switch {
		case c.Table == fsm.TableNodes && c.Key == a.cfg.Node, isRedated(c):
			again = true
		case c.Table == fsm.TableInstances && a.concerns(c) && a.trusted(s):
			a.tell(ctx, s, c.Key, a.rowOf(s, c.Key))
		case c.Table == fsm.TableRuns && a.trusted(s):
			a.tellRun(ctx, s, c.Old())
			a.tellRun(ctx, s, c.New())
		}
	}
	return again
}

// concerns reports whether a changed row is of an instance of this node.
func (a *Agent) concerns(c fsm.Change) bool {
	for _, v := range []any{c.New(), c.Old()} {
		if row, ok := v.(*fsm.Instance); ok && row != nil && row.Node == a.cfg.Node {
			return true
		}
	}
	return false
}

// tell gives an instance's worker the row of a state, and makes the worker
// when there is something to do. ctx is that of Run: the worker lives in it.
func (a *Agent) tell(ctx context.Context, s *fsm.State, id string, row *fsm.Instance) {
	v := &view{row: row, term: s.Term()}
	w := a.worker(id)
	if w != nil && w.abandon != nil && row == nil {
		w.abandon()
		return
	}
	if w != nil {
		w.show(v)
		return
	}
	if (row == nil || row.State.Terminal()) && !a.runsHere(ctx, id) {
		return
	}
	if isMachine := row != nil && s.IsMachine(row); !isMachine || a.machines != nil { // or it waits for a node with the driver
		a.spawn(ctx, id, v, isMachine, s.RunByInstance(id))
	}
}

func (a *Agent) spawn(ctx context.Context, id string, v *view, isMachine bool, once *fsm.Run) {
	w := &worker{agent: a, id: id, once: once, wake: make(chan struct{}, 1)}
	w.view.Store(v)
	if isMachine {
		ctx, w.abandon = context.WithCancel(ctx)
	}
	a.mu.Lock()
	a.workers[id] = w
	a.mu.Unlock()
	a.wg.Go(func() {
		defer a.drop(w)
		if isMachine {
			defer w.abandon()
			a.machines.run(ctx, w)
			return
		}
		w.run(ctx)
	})
}

func (a *Agent) drop(w *worker) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.workers[w.id] == w {
		delete(a.workers, w.id)
	}
}

func (a *Agent) worker(id string) *worker {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.workers[id]
}

// known lists the instances that have a worker.
func (a *Agent) known() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Collect(maps.Keys(a.workers))
}

// find returns the driver that has an instance, and its status there. The driver is nil if
// none has it. An error means that one of them cannot tell.
func (a *Agent) find(ctx context.Context, id string) (driver.Driver, driver.Status, error) {
	var problems []error
	for _, d := range a.drivers {
		st, ok, err := driver.Find(ctx, d, id)
		if ok {
			return d, st, nil
		}
		problems = append(problems, err)
	}
	return nil, driver.Status{}, errors.Join(problems...)
}

func (a *Agent) runsHere(ctx context.Context, id string) bool {
	_, st, _ := a.find(ctx, id)
	return st.Phase == driver.Running
}

// IsGone reports whether an instance of this node certainly does not run. It needs no state that can be trusted.
func (a *Agent) IsGone(ctx context.Context, id string) bool {
	_, st, err := a.find(ctx, id)
	return err == nil && st.Phase != driver.Running
}

// Heartbeat takes what an instance of this node says about itself: nil that it
// can serve, or an error that says why not. It returns how long that counts.
func (a *Agent) Heartbeat(ctx context.Context, id string, failure error) (time.Duration, error) {
	row, err := a.cfg.Cluster.State().Instances.Lookup(id)
	if err != nil {
		return 0, err
	}
	if row.State.Terminal() {
		return 0, fsm.Errorf(fsm.Conflict, "instance", id, "is %s and does not accept heartbeats", row.State)
	}
	t, err := a.cfg.Cluster.State().TemplateAt(row.Template, row.Version)
	if err != nil {
		return 0, err
	}
	if check := t.CheckOrDefault(); check.Type != fsm.CheckTTL && t.TrafficCheckOrDefault().Type != fsm.CheckTTL {
		return 0, fsm.Errorf(fsm.Conflict, "instance", id, "has a health check of type %q, which does not accept heartbeats", check.Type).
			WithHint("to use heartbeats, set the healthCheck of template %s to {\"type\": \"ttl\"}", t.Name)
	}
	if w := a.worker(id); w != nil {
		if ttl, isTaken := w.beat(ctx, heartbeatError(failure)); isTaken {
			a.met.heartbeats.Inc()
			return ttl, nil
		}
	}
	return 0, fsm.Errorf(fsm.Unavailable, "instance", id, "is %s and is not being health-checked", row.State).
		WithHint("send the next heartbeat when it is due")
}

// Ask makes one http, tcp or grpc check from this node, of an instance of any
// node at its address, and says what is wrong with it. The error wraps [driver.ErrNotChecked] if this node could not make the check.
func (a *Agent) Ask(ctx context.Context, address string, c fsm.HealthCheck) error {
	return a.ask(ctx, address, c, c.Type == fsm.CheckTCP && isContainerAt(a.cfg.Cluster.State(), address))
}

// AskThrough is [Agent.Ask] for an instance whose address is valid only on its own node. dial connects to it.
func (a *Agent) AskThrough(ctx context.Context, dial func(context.Context) (net.Conn, error), i *fsm.Instance, c fsm.HealthCheck) error {
	return a.ask(context.WithValue(ctx, dialKey{}, dial), i.Address, c, isContainer(a.cfg.Cluster.State(), i))
}

func (a *Agent) ask(ctx context.Context, address string, c fsm.HealthCheck, proxied bool) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout.Std())
	defer cancel()
	_, err := a.prober.inTurn(ctx, a.prober.questions, func(ctx context.Context) (int, error) { return a.prober.ask(ctx, address, c, proxied) })
	return err
}

// Shortage returns the lack of descriptors, memory or the like that has just kept a check from running, or nil.
func (a *Agent) Shortage() error {
	seen := a.prober.shortage.Load()
	if seen == nil || time.Since(seen.at) > shortageLasts {
		return nil
	}
	return seen.cause
}

// isContainerAt reports whether the running instance at an address is a container.
func isContainerAt(s *fsm.State, address string) bool {
	for _, i := range s.Instances.All() {
		if s.DirectAddress(i) == address && i.State == fsm.Running {
			return isContainer(s, i)
		}
	}
	return false
}

func isContainer(s *fsm.State, i *fsm.Instance) bool {
	t, err := s.TemplateAt(i.Template, i.Version)
	return err == nil && t.Driver == fsm.DriverDocker
}
