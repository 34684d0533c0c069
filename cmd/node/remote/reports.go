package remote

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/routing/history"
)

const (
	// reportTimeout bounds the call to one node.
	reportTimeout = 2 * time.Second
	// reportPatience is how long after the start of a round a diagnosis still waits for it.
	reportPatience = 500 * time.Millisecond
	// reportSteps is how many samples a diagnosis looks at.
	reportSteps = int64(diagnosis.Window / history.Length)
)

// ReportCluster is a [ClockCluster] that knows which nodes respond to gossip.
type ReportCluster interface {
	ClockCluster
	Alive(node string) (alive, known bool)
}

// Reports collects the reports of all nodes for a diagnosis.
//
// It asks only on demand, at most once per step however many callers there are, and only for the
// samples that it lacks. Callers do not wait for a node that is suspect or failed the last round.
type Reports struct {
	node    string
	cluster ReportCluster
	own     func() diagnosis.Report
	wall    func() time.Time
	rounds  chan *reportRound

	mu      sync.Mutex
	round   *reportRound // the newest
	reports map[string]diagnosis.Report
	// failedAt has the nodes whose last call has failed, with its end.
	failedAt map[string]time.Time
}

// reportRound is one call to every node.
type reportRound struct {
	last     int64 // the newest step that all nodes have recorded
	deadline time.Time
	ready    chan struct{} // closed when all nodes that are worth waiting for have responded
}

type reportRequest struct {
	// After and Last delimit the steps, as (After, Last].
	After int64 `json:"after"`
	Last  int64 `json:"last"`
}

// NewReports returns the client of a node. own returns that node's report, and must not block. wall is
// its machine's clock.
func NewReports(node string, c ReportCluster, own func() diagnosis.Report, wall func() time.Time) *Reports {
	return &Reports{
		node: node, cluster: c, own: own, wall: wall, rounds: make(chan *reportRound, 1),
		reports: map[string]diagnosis.Report{}, failedAt: map[string]time.Time{},
	}
}

// Serve responds with this node's report.
func (r *Reports) Serve() {
	callReport.Serve(r.cluster, func(_ context.Context, q reportRequest) (diagnosis.Report, error) {
		return q.trim(r.own()), nil
	})
}

// trim keeps the samples that were asked for.
func (q reportRequest) trim(report diagnosis.Report) diagnosis.Report {
	report.Samples = slices.DeleteFunc(slices.Clone(report.Samples), func(s diagnosis.Sample) bool {
		return stepOf(s) <= q.After || stepOf(s) > q.Last
	})
	return report
}

func stepOf(s diagnosis.Sample) int64 { return history.StepAt(time.Unix(s.End, 0)) }

// Run calls the nodes whenever [Reports.Recent] needs it, until ctx ends.
func (r *Reports) Run(ctx context.Context) {
	for {
		select {
		case round := <-r.rounds:
			r.collect(ctx, round)
		case <-ctx.Done():
			return
		}
	}
}

// Recent returns the latest report of each node that has responded. The caller must not change them.
func (r *Reports) Recent(ctx context.Context) map[string]diagnosis.Report {
	round := r.currentRound()

	ctx, cancel := context.WithDeadline(ctx, round.deadline)
	defer cancel()
	select {
	case <-round.ready:
	case <-ctx.Done():
	}

	asked := time.Now()
	own := reportRequest{Last: round.last}.trim(r.own())
	own.At = r.cluster.Now()
	own.Took = time.Since(asked)

	r.mu.Lock()
	defer r.mu.Unlock()
	reports := maps.Clone(r.reports)
	reports[r.node] = own
	return reports
}

// FailedAt returns the nodes whose last call has failed, with the time of that.
func (r *Reports) FailedAt() map[string]time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.failedAt)
}

// currentRound returns the round of this step, which it starts if there is none.
func (r *Reports) currentRound() *reportRound {
	last := history.StepAt(r.cluster.Now().Add(-trafficSettled))

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.round != nil && r.round.last == last {
		return r.round
	}

	r.round = &reportRound{last: last, deadline: time.Now().Add(reportPatience), ready: make(chan struct{})}
	select {
	case r.rounds <- r.round:
	default: // an earlier round has yet to start, and will do
	}
	return r.round
}

// collect runs one round: it calls every other node that is not down. It closes round.ready without waiting for
// nodes that gossip finds dead or that failed the previous round, but still stores their reports if they arrive.
func (r *Reports) collect(ctx context.Context, round *reportRound) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()

	state := r.cluster.State()
	isAsked := func(name string) bool {
		row, has := state.Nodes.Get(name)
		return has && name != r.node && row.State != fsm.NodeStateDown
	}

	r.mu.Lock()
	maps.DeleteFunc(r.reports, func(name string, _ diagnosis.Report) bool { return !isAsked(name) })
	maps.DeleteFunc(r.failedAt, func(name string, _ time.Time) bool { return !isAsked(name) })
	known, failedAt := maps.Clone(r.reports), maps.Clone(r.failedAt)
	r.mu.Unlock()

	var awaited, calls sync.WaitGroup
	for name := range state.Nodes.All() {
		if !isAsked(name) {
			continue
		}

		awaited.Add(1)
		stopWaiting := sync.OnceFunc(awaited.Done)
		calls.Go(func() {
			defer stopWaiting()
			r.update(ctx, name, known[name], round.last)
		})
		calls.Go(func() { // beside the call, because Alive takes seconds over a broken link
			if _, hasFailed := failedAt[name]; hasFailed || r.isDead(name) {
				stopWaiting()
			}
		})
	}

	awaited.Wait()
	close(round.ready)
	calls.Wait()
}

func (r *Reports) isDead(node string) bool {
	alive, isKnown := r.cluster.Alive(node)
	return isKnown && !alive
}

// update fetches a node's report. It asks only for the samples that the previous report lacks, and keeps the older ones.
func (r *Reports) update(ctx context.Context, node string, before diagnosis.Report, last int64) {
	q := reportRequest{After: last - reportSteps, Last: last}
	kept := q.trim(before).Samples
	if len(kept) > 0 {
		q.After = stepOf(kept[len(kept)-1])
	}

	asked, sent := time.Now(), r.wall()
	report, err := callReport.Ask(ctx, r.cluster.Call, node, q)
	report.CompareClock(sent, r.wall())
	report.At = r.cluster.Now()
	report.Took = time.Since(asked)
	report.Samples = append(kept, q.trim(report).Samples...)

	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.failedAt[node] = report.At
		return
	}
	delete(r.failedAt, node)
	r.reports[node] = report
}
