package scaling

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/internal/capacity"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
)

const (
	// claimTimeout is how long a node may leave an instance or a run planned.
	claimTimeout = 30 * time.Second
	// watchLaunchesEvery is the time between two looks at what is planned.
	watchLaunchesEvery = 2 * time.Second
)

// LaunchWatcher cancels the launches that their node does not begin, so that the reconciler places them
// again. It runs on the leader. It times them from its own first look, because no node can claim a launch
// while there is no leader.
type LaunchWatcher struct {
	cluster Cluster
	log     *slog.Logger
}

// NewLaunchWatcher returns a launch watcher.
func NewLaunchWatcher(cluster Cluster, log *slog.Logger) *LaunchWatcher {
	return &LaunchWatcher{cluster: cluster, log: log}
}

// Run watches until ctx ends, which gives nil, or until the log has moved on to a later term, which gives an error.
func (w *LaunchWatcher) Run(ctx context.Context, term uint64) error {
	ctx = fsm.WithActor(ctx, "launch watcher")
	var firstSeen map[string]time.Time
	for async.Sleep(ctx, watchLaunchesEvery) {
		s := w.cluster.State()
		if err := superseded(s, term); err != nil {
			return err
		}

		var overdue map[string][]string
		overdue, firstSeen = overdueLaunches(s, firstSeen, time.Now())
		for cause, ids := range overdue {
			w.cancel(ctx, ids, cause, term)
		}
	}
	return nil
}

func (w *LaunchWatcher) cancel(ctx context.Context, ids []string, cause string, term uint64) {
	for chunk := range slices.Chunk(ids, instance.PerCommand) {
		_, err := w.cluster.Propose(ctx, fsm.CancelLaunches{Instances: chunk, Cause: cause, Term: term})
		if err != nil && ctx.Err() == nil {
			w.log.Warn("cannot cancel launches; will retry", "reason", cause, "error", err)
		}
	}
}

// overdueLaunches returns the IDs of the launches to cancel, by cause, and when each planned one was first seen.
// One on a node that has since got a condition does not wait for the timeout.
func overdueLaunches(s *fsm.State, before map[string]time.Time, now time.Time) (overdue map[string][]string, firstSeen map[string]time.Time) {
	overdue, firstSeen = map[string][]string{}, map[string]time.Time{}
	templates := capacity.NewTemplates(s)
	look := func(id, node string, release fsm.Release) {
		n, known := s.Nodes.Get(node)
		t := templates.Template(release)
		if !known || t == nil || t.Driver == fsm.DriverWebhook { // a machine is handed to another node instead
			return
		}

		since, seen := before[id]
		if !seen {
			since = now
		}
		firstSeen[id] = since

		cause := fmt.Sprintf("node %s did not begin the launch within %s", node, claimTimeout)
		if c, has := n.LaunchObstacle(t.Driver); has {
			cause = fmt.Sprintf("node %s %s", node, capacity.ConditionText(c))
		} else if now.Sub(since) < claimTimeout {
			return
		}
		overdue[cause] = append(overdue[cause], id)
	}

	for id, i := range s.Instances.All() {
		if i.State == fsm.Planned {
			look(id, i.Node, i.Release())
		}
	}
	for _, r := range s.Runs.All() {
		if r.State == fsm.RunPlanned {
			look(r.Instance, r.Node, r.Release)
		}
	}
	return overdue, firstSeen
}
