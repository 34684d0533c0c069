package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/rpc"
)

// A voter is healthy if it is alive, its disk is neither full nor stalled, and it lacks no entry that the leader
// stored seconds ago. The status, the plan of the members and [members.proveQuorum] all ask [voterFacts.problem].

const (
	// lagSampleEvery is how often the leader notes where its log ends. A node lags if it lacks an entry of lagSamples
	// samples ago. Counting samples instead of time keeps a leader that was paused from blaming its followers.
	lagSampleEvery = time.Second
	lagSamples     = 5
	// lagReportFor is how long a node believes the leader's report, which is repeated every lagSamples samples.
	lagReportFor = 3 * lagSamples * lagSampleEvery
)

// The problems of a voter. Each follows the node's name in a sentence.
const (
	problemSilent      = "does not respond"
	problemDiskFull    = "has a full disk"
	problemDiskStalled = "has a stalled or failed disk"
	problemLags        = "lacks recent entries of the Raft log"
	problemNotApplying = "does not apply the Raft log"
	problemOutside     = "has not rejoined yet, or its disk has failed"
	problemLargeLost   = "does not respond to a large request; check the network's MTU"
)

// voterFacts is what a node knows about a voter, or about a node that is to become one.
type voterFacts struct {
	isAlive    bool
	lags       bool
	conditions []fsm.NodeCondition
}

// problem returns why the voter is not healthy, or "".
func (f voterFacts) problem() string {
	row := fsm.Node{Conditions: f.conditions}
	_, isFull := row.Condition(fsm.ConditionDiskFull)
	_, isStalled := row.Condition(fsm.ConditionDiskStalled)

	switch {
	case !f.isAlive:
		return problemSilent
	case isFull:
		return problemDiskFull
	case isStalled:
		return problemDiskStalled
	case f.lags:
		return problemLags
	case row.CannotAppend():
		return problemNotApplying
	}
	return ""
}

// lagReport names the voters that lag. Only the leader sees acknowledgements, so it sends the report to the others.
// The log could not carry it when writes have stopped.
type lagReport struct {
	Term   uint64   `json:"term"`
	Voters []string `json:"voters,omitempty"`
}

// callLagging passes the leader's report to a node.
var callLagging = rpc.Call[lagReport, rpc.None]{Name: methodLagging}

// voterHealth gathers the facts about the voters.
type voterHealth struct {
	*process
	raft  raftView
	peers caller

	mu sync.Mutex
	// due is, on the leader, the entry that all nodes should have by now.
	due notice
	// report is the newest one that this node has got, at reportedAt.
	report     lagReport
	reportedAt time.Time
}

// problemOf returns why a node is not healthy as a voter, or "". It asks nobody.
func (h *voterHealth) problemOf(name string) string {
	isSelf := name == h.cfg.Name
	row, _ := h.dir.get(name)
	facts := voterFacts{isAlive: row.status(isSelf, 2*h.cfg.Timing.PeerTimeout) == StatusAlive}

	node, isRegistered := h.replica.State().Nodes.Get(name)
	if isSelf && h.cfg.Conditions != nil {
		facts.conditions = h.cfg.Conditions()
	} else if isRegistered {
		facts.conditions = node.Conditions
	}

	if hasLeader(h.raft) { // without one, all are behind, and nobody can be marked as up
		isDown := isRegistered && node.State == fsm.NodeStateDown && node.Incarnation == row.Inc
		facts.isAlive = facts.isAlive && (isSelf || !isDown)
		facts.lags = h.lags(name)
	}
	return facts.problem()
}

// problemsOf returns the problems of those voters that have one, by name.
func (h *voterHealth) problemsOf(voters []string) map[string]string {
	problems := map[string]string{}
	for _, name := range voters {
		if problem := h.problemOf(name); problem != "" {
			problems[name] = problem
		}
	}
	return problems
}

// lags reports whether a node is known to lack an entry that the leader stored seconds ago.
func (h *voterHealth) lags(name string) bool {
	now := h.raft.status()
	h.mu.Lock()
	due, report, reportedAt := h.due, h.report, h.reportedAt
	h.mu.Unlock()

	if now.leads() {
		return due.term == now.term && due.index > 0 && !h.hasStored(name, due)
	}

	isReported := report.Term == now.term && time.Since(reportedAt) < lagReportFor && slices.Contains(report.Voters, name)
	if isReported || name != h.cfg.Name {
		return isReported
	}

	// The fault that keeps entries from this node may hold back the report too.
	asOf := h.replica.asOf()
	return !asOf.IsZero() && time.Since(asOf) > lagSamples*lagSampleEvery
}

// hasStored reports whether a node has stored the log of this leader up to an entry.
func (h *voterHealth) hasStored(name string, entry notice) bool {
	if name == h.cfg.Name {
		return h.raft.status().last >= entry.index
	}

	row, _ := h.dir.get(name)
	return row.acked.term == entry.term && row.acked.index >= entry.index
}

// run watches the followers whenever this node leads, also while its first entry is not committed.
func (h *voterHealth) run(ctx context.Context) {
	for ctx.Err() == nil {
		_, changed := h.raft.leader()
		if now := h.raft.status(); now.leads() {
			h.watchTerm(ctx, now.term)
		} else {
			waitChange(ctx, changed, 0)
		}
	}
}

// watchTerm samples the end of the log, and reports the voters that lag, while this node leads in a term.
func (h *voterHealth) watchTerm(ctx context.Context, term uint64) {
	var ends [lagSamples]uint64
	var reported []string

	for sample := 0; ctx.Err() == nil; sample = (sample + 1) % lagSamples {
		now := h.raft.status()
		if !now.leads() || now.term != term {
			return
		}

		h.mu.Lock()
		h.due = notice{term: term, index: ends[sample]}
		h.mu.Unlock()
		ends[sample] = now.last

		lagging := slices.DeleteFunc(h.raft.servers().voters(), func(name string) bool { return !h.lags(name) })
		isRepeatDue := len(lagging) > 0 && sample == 0
		if isRepeatDue || !slices.Equal(lagging, reported) {
			h.broadcast(ctx, lagReport{Term: term, Voters: lagging})
			reported = lagging
		}
		async.Sleep(ctx, lagSampleEvery)
	}
}

// broadcast sends a report to all other nodes, and does not wait for them.
func (h *voterHealth) broadcast(ctx context.Context, report lagReport) {
	send := sendWithin(h.peers, h.cfg.Timing.PeerTimeout)
	for _, name := range without(h.raft.servers().names(), h.cfg.Name) {
		h.wg.Go(func() {
			_, _ = callLagging.Ask(ctx, send, name, report) // the next report follows, or the last one expires
		})
	}
}

// serveLagging keeps the leader's report.
func (h *voterHealth) serveLagging(_ context.Context, report lagReport) (rpc.None, error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if report.Term >= h.raft.status().term {
		h.report, h.reportedAt = report, time.Now()
	}
	return rpc.None{}, nil
}
