package scaling

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/scaling/internal/outage"
)

// ReconcilerConfig configures a [Reconciler]. Zero fields mean the defaults.
type ReconcilerConfig struct {
	Limits Limits
	// Every is the time between two passes when nothing happens.
	Every time.Duration
	// Debounce is how long a pass waits for further events after the first.
	Debounce time.Duration
	// Retry is the pause after a proposal that failed.
	Retry time.Duration
	// NewID makes instance ids (ULIDs). It is required.
	NewID func() string
	// InFlight is how many requests an instance has: of those that a scale-in
	// may choose, the one with the fewest goes. Nil when nothing is known.
	InFlight func(instance string) float64
	// Witness confirms that an unhealthy instance fails before it is replaced;
	// nil believes its node. AskEvery is the least time between two questions
	// about an instance, and SuspectFor how long one that answers is kept.
	Witness    Witness
	AskEvery   time.Duration
	SuspectFor time.Duration
	// Proxies measure new versions; without them no canary or other rollout is judged.
	Proxies Proxies
	// Problems returns, by group, what a status reports now that a version may have caused, and the IDs of the instances that
	// are far slower than their peers, the slowest first; nil for nothing.
	Problems func(ctx context.Context) (problems map[string][]Problem, slowInstances map[string][]string)
	// ExpectsNode becomes [Planner.ExpectsNode].
	ExpectsNode func(s *fsm.State, group string) bool
	Log         *slog.Logger
	Metrics     *Metrics
}

// Reconciler keeps what runs equal to what is wanted. It runs on the leader.
//
//	start ─► full pass ─► wait ─► pass ─► wait ─► …
//	                       ▲ an event, the plan's own wake-up time,
//	                         the periodic tick, or a retry
//
// A pass reads one state, plans, and proposes. Events only wake it; nothing is
// carried from one pass to the next but the index that the state must have
// reached for its own last proposals to be visible, and what other nodes say
// about unhealthy instances and canaries.
type Reconciler struct {
	cfg      ReconcilerConfig
	cluster  Cluster
	nodes    Liveness
	suspects atomic.Pointer[suspects] // of the term that runs
	evidence atomic.Pointer[map[string]*Evidence]
	findings atomic.Pointer[map[string]canary.Finding]
	outages  atomic.Pointer[map[string]outage.Outage]
	problems atomic.Pointer[map[string][]Problem]
}

// NewReconciler returns a reconciler. nodes may be nil when nothing is known
// of the nodes beyond the state.
func NewReconciler(cfg ReconcilerConfig, cluster Cluster, nodes Liveness) *Reconciler {
	cfg.Every = orDefault(cfg.Every, 5*time.Second)
	cfg.Debounce = orDefault(cfg.Debounce, 10*time.Millisecond)
	cfg.Retry = orDefault(cfg.Retry, 500*time.Millisecond)
	cfg.AskEvery = orDefault(cfg.AskEvery, 30*time.Second)
	cfg.SuspectFor = orDefault(cfg.SuspectFor, 10*time.Minute)
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	if cfg.Metrics == nil {
		cfg.Metrics = unregistered()
	}
	return &Reconciler{cfg: cfg, cluster: cluster, nodes: nodes}
}

// Run reconciles until ctx ends, which gives nil, or until the log has moved
// on to a later term, which gives an error.
func (r *Reconciler) Run(ctx context.Context, term uint64) error {
	ctx, cancel := context.WithCancel(fsm.WithActor(ctx, loopReconciler))
	events := make(chan struct{}, 1)
	var watcher sync.WaitGroup
	watcher.Go(func() { r.watch(ctx, events) })
	watcher.Go(func() { r.gatherEvidence(ctx, events) })
	watcher.Go(func() { r.gatherFindings(ctx, events) })
	watcher.Go(func() { r.gatherProblems(ctx, term, events) })
	d := newSuspects(r.cfg, func() { notify(events) })
	r.suspects.Store(d)
	defer time.AfterFunc(reportTime, d.news).Stop()
	defer r.suspects.CompareAndSwap(d, nil)
	defer func() { cancel(); watcher.Wait(); d.wg.Wait() }()
	var seen uint64
	for {
		next, err := r.pass(ctx, term, d, &seen)
		if err != nil {
			return err
		}
		if !r.wait(ctx, events, next) {
			return nil
		}
	}
}

// wait returns true when it is time for a pass: after d, or after an event and
// the debounce. A fixed debounce bounds how long a stream of events can put a
// pass off. A pass plans every group, so the pause between two passes that events cause grows with the groups.
func (r *Reconciler) wait(ctx context.Context, events <-chan struct{}, d time.Duration) bool {
	pause := time.Duration(r.cluster.State().Groups.Len()) * pausePerGroup
	rested := time.Now().Add(min(pause, d))
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	case <-events:
	}
	return async.Sleep(ctx, max(r.cfg.Debounce, time.Until(rested)))
}

// pass makes one plan and carries it out. It returns how long to wait for the
// next one. seen is the index of the loop's own newest proposal.
func (r *Reconciler) pass(ctx context.Context, term uint64, d *suspects, seen *uint64) (time.Duration, error) {
	s := r.cluster.State()
	if err := superseded(s, term); err != nil {
		return 0, err
	}
	if s.Index() < *seen {
		// Planning now would propose the same once more.
		return r.cfg.Debounce, nil
	}
	began := time.Now()
	planner := Planner{
		Limits: r.cfg.Limits, Term: term, NewID: r.cfg.NewID, InFlight: r.cfg.InFlight, Spared: d.look(ctx, s, began),
		ExpectsNode: r.cfg.ExpectsNode,
	}
	if e := r.evidence.Load(); e != nil {
		planner.Evidence = *e
	}
	planner.Problems, planner.AwaitsProblems = r.currentProblems()
	planner.Findings = r.currentFindings(s)
	if outages := r.outages.Load(); outages != nil { // after the findings, so that it is no older than they are
		planner.outages = *outages
	}
	plan := r.plan(planner, s)
	r.cfg.Metrics.planned(&plan, time.Since(began))
	index, err := r.carryOut(ctx, &plan)
	*seen = max(*seen, index)
	switch {
	case err != nil:
		// Events do not cut this pause short: a proposal whose outcome is not
		// known gets the time to show in the state.
		async.Sleep(ctx, r.cfg.Retry)
		return 0, nil
	case plan.More:
		return 0, nil
	case plan.Wake.IsZero():
		return r.cfg.Every, nil
	}
	return max(0, min(r.cfg.Every, plan.Wake.Sub(r.cluster.Now()))), nil
}

// Spared names the unhealthy instances that are not replaced, and the node
// that they answer, or "" while they are being asked. It is empty where the
// reconciler does not run.
func (r *Reconciler) Spared() map[string]string {
	if d := r.suspects.Load(); d != nil {
		return d.current()
	}
	return nil
}

// plan makes a plan whose launches go to nodes that answer. The state calls a
// node ready for seconds after its death, and an instance that is placed there
// would wait all that time. Only the nodes that are to launch something are
// asked; when one of them is silent, all are, and the plan is made anew.
func (r *Reconciler) plan(p Planner, s *fsm.State) Plan {
	now := r.cluster.Now()
	plan := p.Plan(s, now)
	targets := plan.targets()
	if r.nodes == nil || len(r.silent(targets)) == 0 {
		return plan
	}
	var ready []string
	for name, n := range s.Nodes.All() {
		isStillNeeded := n.State == fsm.NodeStateDraining && (len(s.VolumesOn(name)) > 0 || slices.Contains(targets, name))
		if n.State == fsm.NodeStateReady || isStillNeeded {
			ready = append(ready, name)
		}
	}
	p.Avoid = r.silent(ready)
	return p.Plan(s, now)
}

// silent names those of the nodes that do not answer, and says so.
func (r *Reconciler) silent(nodes []string) map[string]string {
	answers := make([]bool, len(nodes))
	inParallel(len(nodes), parallelNodeChecks, func(k int) { answers[k] = r.nodes.Answers(nodes[k]) })
	silent := map[string]string{}
	for k, name := range nodes {
		if !answers[k] {
			silent[name] = "does not respond"
		}
	}
	return silent
}

// carryOut proposes the plan: the groups side by side, so that their proposals
// are committed together, the commands of a group in order. A group's first
// failure ends its part; the next pass plans it anew.
func (r *Reconciler) carryOut(ctx context.Context, plan *Plan) (uint64, error) {
	var busy []GroupPlan
	for _, g := range plan.Groups {
		if len(g.Commands) > 0 {
			busy = append(busy, g)
		}
	}
	indexes, errs := make([]uint64, len(busy)), make([]error, len(busy))
	inParallel(len(busy), parallelProposals, func(k int) {
		for _, c := range busy[k].Commands {
			res, err := r.cluster.Propose(ctx, c)
			if err != nil {
				errs[k] = err
				r.failed(ctx, busy[k].Group, c, err)
				return
			}
			indexes[k] = res.Index
			r.cfg.Metrics.carriedOut(c)
		}
	})
	if len(busy) == 0 {
		return 0, nil
	}
	return slices.Max(indexes), errors.Join(errs...)
}

func (r *Reconciler) failed(ctx context.Context, group string, c fsm.Command, err error) {
	if ctx.Err() != nil {
		return
	}
	if _, isProgress := c.(fsm.AdvanceRollout); isProgress && fsm.KindOf(err) == fsm.StaleRevision {
		r.cfg.Log.Debug("a node's report or a user has changed the rollout; will replan", "group", group)
		return
	}

	r.cfg.Metrics.failures.WithLabelValues(loopReconciler).Inc()
	r.cfg.Log.Warn("proposal failed; will replan", "group", group, "command", c.Name(), "error", err)
}

// watch turns relevant change sets into events. When it lags it says so by an
// event, since a pass reads the whole state anyway, and watches again.
func (r *Reconciler) watch(ctx context.Context, events chan<- struct{}) {
	for ctx.Err() == nil {
		for set, err := range r.cluster.Watch(ctx, r.cluster.State().Index()) {
			if err != nil || relevant(set) {
				notify(events)
			}
			if err != nil {
				break
			}
		}
		async.Sleep(ctx, r.cfg.Debounce)
	}
}

// relevant reports whether a change can call for a pass. Decisions, metric
// windows and activities are many and never do by themselves.
func relevant(set fsm.ChangeSet) bool {
	return set.Reset || slices.ContainsFunc(set.Changes, func(c fsm.Change) bool {
		switch c.Table {
		case fsm.TableGroups, fsm.TableInstances, fsm.TableNodes, fsm.TableRollouts, fsm.TableRuns, fsm.TableVolumeSets:
			return true
		}
		return false
	})
}

func notify(events chan<- struct{}) {
	select {
	case events <- struct{}{}:
	default: // one is waiting already
	}
}
