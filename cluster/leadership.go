package cluster

import (
	"cmp"
	"context"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// leaderJob is a task that runs only on the leader.
type leaderJob struct {
	name string
	run  func(ctx context.Context, term uint64) error
}

// raftLeader is Raft as leadership needs it.
type raftLeader interface {
	raftAppender
	elections() <-chan bool
	setLeaderTerm(term uint64) (former uint64)
	campaign(ctx context.Context)
	transfer(ctx context.Context, to string) error
}

// leadership runs the leader's tasks for exactly as long as this node leads.
//
//	follower ──elected──► settling ──own entry applied──► leading
//	    ▲                    │                               │
//	    └────────────────────┴──lost: context ends, jobs end─┘
//
// The tasks of one term end before those of the next begin. Reads and writes do not wait for that.
type leadership struct {
	*process
	raft  raftLeader
	peers caller
	jobs  []leaderJob
	// working is held while the tasks of a term run.
	working chan struct{}
}

func newLeadership(p *process, r raftLeader, peers caller) *leadership {
	return &leadership{process: p, raft: r, peers: peers, working: make(chan struct{}, 1)}
}

// WhileLeader registers a task that runs each time this node becomes the leader,
// after it has applied everything that earlier leaders committed, and once
// [Cluster.HasLevel] holds. The context ends with the leadership; term is for
// fencing. A task that fails or panics is repeated with growing pauses. Register
// tasks before [Cluster.Start].
func (l *leadership) WhileLeader(name string, run func(ctx context.Context, term uint64) error) {
	l.jobs = append(l.jobs, leaderJob{name, func(ctx context.Context, term uint64) error {
		if !l.replica.waitUntil(ctx, l.HasLevel) {
			return nil
		}
		return run(ctx, term)
	}})
}

// run starts and ends periods of leadership as Raft reports them, until ctx ends.
func (l *leadership) run(ctx context.Context) {
	idle := make(chan struct{})
	close(idle)
	end := func() {}
	var since time.Time
	leads := false
	for ctx.Err() == nil {
		led := leads
		leads = false
		select {
		case leads = <-l.raft.elections():
		case <-ctx.Done():
		}
		end()
		term := l.raft.setLeaderTerm(0)
		if term != 0 {
			l.replica.heard(notice{term: term, index: l.raft.status().commit}) // a leader's state is current until its term ends
		}
		switch {
		case leads:
			since = time.Now()
			end, idle = l.begin(ctx, idle)
		case ctx.Err() == nil && led:
			l.log.Info("leadership lost")
			// After a very short term the node would only lose it again, as with a full disk.
			if term != 0 && time.Since(since) >= steadyTerm {
				l.wg.Go(func() { l.standAgain(ctx, term) })
			}
		}
	}
}

// begin starts a period of leadership, after the one before has
// ended. end ends it; done closes when it has ended.
func (l *leadership) begin(ctx context.Context, before <-chan struct{}) (end func(), done chan struct{}) {
	ctx, end = context.WithCancel(ctx)
	done = make(chan struct{})
	l.wg.Go(func() {
		defer close(done)
		<-before
		l.lead(ctx)
	})
	return end, done
}

// lead runs one period of leadership.
func (l *leadership) lead(ctx context.Context) {
	l.met.changes.Inc()
	l.replica.clock.lead(true)
	defer l.replica.clock.lead(false)
	term, err := l.settleIn(ctx)
	if err != nil {
		l.log.Info("leadership lost before it was established", "error", err)
		return
	}
	l.raft.setLeaderTerm(term)
	l.transferred.gain(term)
	l.countTransfer()
	l.log.Info("leading", "term", term, "index", l.replica.position())
	l.wg.Go(func() { l.runRegistered(ctx, term) })
	l.runJobs(ctx, term, []leaderJob{{"advance cluster clock", l.keepTime}, {"announce commits", l.announceCommits}})
}

// runRegistered runs the tasks of [leadership.WhileLeader], once those of earlier terms have ended.
func (l *leadership) runRegistered(ctx context.Context, term uint64) {
	late := time.AfterFunc(lateTasksAfter, func() {
		l.log.Warn("leader tasks wait for a task of an earlier term; transfer leadership if this lasts", "term", term)
	})
	select {
	case l.working <- struct{}{}:
		defer func() { <-l.working }()
	case <-ctx.Done():
	}
	late.Stop()

	if ctx.Err() == nil {
		l.runJobs(ctx, term, l.jobs)
	}
}

// lateTasksAfter is how long the tasks of a term wait for earlier ones before that is logged.
const lateTasksAfter = 10 * time.Second

// runJobs runs tasks side by side, until all have ended.
func (l *leadership) runJobs(ctx context.Context, term uint64, list []leaderJob) {
	var jobs sync.WaitGroup
	for _, j := range list {
		jobs.Go(func() { l.keep(ctx, j, term) })
	}
	jobs.Wait()
}

// settleIn commits an entry of this term and waits until it is applied, and with
// it everything before. It returns the term. The entry is a command without
// effect. A Raft barrier would not do: the machine does not see barriers, so its
// position would stay behind the commit index that readers wait for.
func (l *leadership) settleIn(ctx context.Context) (uint64, error) {
	for wait := leaderBackoff.First; ; wait = leaderBackoff.Next(wait) {
		term := l.raft.status().term
		if err := l.awaitClocks(ctx, term); err != nil {
			return 0, err
		}

		l.replica.clock.adjust(l.clockQuorum(term))
		r, err := l.raft.append(ctx, l.firstEntry(term).Encode())
		leads := l.raft.status().state == raft.Leader
		if err == nil && r.Term == term && leads {
			return term, nil
		}
		if !leads || !async.Sleep(ctx, wait) {
			return 0, cmp.Or(err, ctx.Err(), peer.ErrNotLeader)
		}
	}
}

// awaitFirstEntry holds a request while this node is elected, but has not applied an entry of its term yet. If the
// request were refused, its sender would pause for longer than that entry takes.
func (p *process) awaitFirstEntry(ctx context.Context, r raftView) {
	if r.leaderTerm() != 0 {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, p.cfg.Timing.Heartbeat)
	defer cancel()
	for {
		_, changed := r.leader()
		isSettling := r.status().leads() && r.leaderTerm() == 0
		if !isSettling || !waitChange(ctx, changed, 0) {
			return
		}
	}
}

// firstEntry returns the first entry of a leader. It records who leads, once
// every member knows that command.
func (l *leadership) firstEntry(term uint64) *fsm.Entry {
	e := &fsm.Entry{Time: l.replica.Now()}
	if l.replica.State().Level() < fsm.LevelTruth {
		return e
	}
	if env, err := fsm.Seal(fsm.RecordLeader{Node: l.cfg.Name, Term: term}, "cluster", ""); err == nil {
		e.Commands = []fsm.Envelope{env}
	}
	return e
}

// keep repeats a task until it returns without error or leadership ends.
func (l *leadership) keep(ctx context.Context, j leaderJob, term uint64) {
	backoff := async.Backoff{First: retryWaitMax, Max: 50 * retryWaitMax}
	for wait := backoff.First; ; wait = backoff.Next(wait) {
		err := l.once(ctx, j, term)
		if err == nil || ctx.Err() != nil {
			return
		}
		l.log.Error("leader task failed; will retry", "job", j.name, "error", err, "pause", wait)
		if !async.Sleep(ctx, wait) {
			return
		}
	}
}

// once runs a task and turns a panic into an error.
func (l *leadership) once(ctx context.Context, j leaderJob, term uint64) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	return j.run(ctx, term)
}

// awaitClocks reads the members' clocks before the first entry of a term. A node that has known no leader since its
// start waits for a quorum of them for as long as it leads. Without the clocks, a new cluster may get a time that is too
// far ahead, and a restarted one would keep the time of its last entry, and accept tokens that have expired since.
// Only the first leader after a recovery goes on without them; see [leadership.clockQuorum].
func (l *leadership) awaitClocks(ctx context.Context, term uint64) error {
	if l.replica.clock.known.Load() && !l.replica.asOf().IsZero() {
		l.hearClocks(ctx, l.cfg.Timing.Heartbeat)
		return nil
	}

	for !l.hearClocks(ctx, l.cfg.Timing.PeerTimeout) && l.clockQuorum(term) > 1 {
		if !async.Sleep(ctx, leaderBackoff.First) {
			return ctx.Err()
		}
		l.log.Warn("the new leader accepts no writes until it has read the clocks of a quorum", "missing", l.unknownClocks(l.raft.servers().voters()))
	}
	return nil
}

// unknownClocks returns the other voters of whose clocks there is no recent reading.
func (l *leadership) unknownClocks(voters []string) []string {
	return slices.DeleteFunc(without(voters, l.cfg.Name), l.replica.clock.knows)
}

// hearClocks reads the voters' clocks until it knows a quorum of them, this node included, and reports whether it does.
func (l *leadership) hearClocks(ctx context.Context, patience time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	voters := l.raft.servers().voters()
	unknown := l.unknownClocks(voters)
	known, need := len(voters)-len(unknown), len(voters)/2+1
	if known >= need {
		return true
	}
	for answered := range askAll(ctx, &l.wg, unknown, func(node string) bool {
		for wait := leaderBackoff.First; ; wait = leaderBackoff.Next(wait) {
			// Answers that come after the quorum are used by the next adjustment.
			_, err := l.peers.ask(l.ctx, patience, node)
			if err == nil || !async.Sleep(ctx, wait) {
				return err == nil
			}
		}
	}) {
		if answered {
			known++
		}
		if known >= need {
			return true
		}
	}
	return false
}

// clockQuorum returns how many clocks must have been read before the time is adjusted. The first entry after a
// recovery does not wait for them: crons make up what is due after its time, so that must not be the old log's.
func (l *leadership) clockQuorum(term uint64) int {
	if term >= l.replica.State().Term()+fsm.RecoverTermJump {
		return 1
	}
	return len(l.raft.servers().voters())/2 + 1
}

// keepTime keeps the cluster's time near the members' clocks. It runs on the
// leader.
func (l *leadership) keepTime(ctx context.Context, term uint64) error {
	for {
		for range askAll(ctx, &l.wg, without(l.raft.servers().names(), l.cfg.Name), func(node string) bool {
			_, err := l.peers.ask(ctx, l.cfg.Timing.Heartbeat, node) // a silent one does not count
			return err == nil
		}) {
		}
		l.replica.clock.adjust(l.clockQuorum(term))
		if !async.Sleep(ctx, clockEvery) {
			return nil
		}
	}
}

// announceAfter is how long the leader waits for a further entry before it
// announces a commit. A further entry would carry the news itself.
const announceAfter = time.Millisecond

// announceCommits tells the followers about a commit when no further entry
// follows. Raft would tell them only with its next message, up to a commit
// timeout later, and their proxies would use outdated routes until then. It runs
// on the leader. A follower that misses the message hears about the commit from
// Raft, as do the non-voters of a large cluster.
func (l *leadership) announceCommits(ctx context.Context, term uint64) error {
	var calls sync.WaitGroup
	defer calls.Wait()
	var busy sync.Map // a node that does not answer is asked once at a time
	told := l.replica.position()
	for l.replica.waitUntil(ctx, func() bool { return l.replica.position() > told }) && async.Sleep(ctx, announceAfter) {
		if told = l.replica.position(); l.raft.status().last > told {
			continue // the next entry brings the news
		}
		word := append(notice{term: term, index: told}.encode(), l.cfg.Name...)
		all := l.raft.servers()
		for _, name := range without(all.names(), l.cfg.Name) {
			if all.isPaced(name) {
				continue
			}
			if _, is := busy.Swap(name, true); !is {
				calls.Go(func() {
					defer busy.Delete(name)
					_, _ = l.peers.call(ctx, l.cfg.Timing.Heartbeat, name, methodCommitted, word)
				})
			}
		}
	}
	return nil
}

// standAgain makes this node a candidate again after it gave up leadership in a
// term because its followers answered late. It waits until a quorum answers that
// the term has not changed. After a transfer that proves nothing: Raft steps down
// in its old term when the target rejects an append, before the others have voted.
func (l *leadership) standAgain(ctx context.Context, term uint64) {
	able := func() bool {
		s := l.raft.status()
		return s.state == raft.Follower && s.term == term && !s.isYielded && !s.stalled && !s.isWithdrawn() && l.replica.Halted() == nil
	}
	for !l.confirmTerm(ctx, l.peers, l.raft.servers().voters(), term, "") { // until Raft's own timer ends the wait
		if !able() || !async.Sleep(ctx, retryWaitMax) {
			return
		}
	}
	if able() && l.raft.servers().isVoter(l.cfg.Name) {
		l.log.Info("followers are reachable again; starting an election", "term", term)
		l.raft.campaign(ctx)
	}
}

// Leader returns the leader's name and its address for clients.
func (l *leadership) Leader() (name, apiAddr string, ok bool) {
	name, _ = l.raft.leader()
	row, _ := l.dir.get(name)
	return name, row.API, name != ""
}

// TransferLeadership hands leadership to the named voter or, with "", to one
// that is up to date. It returns nil only once that voter leads, and works on every node.
func (l *leadership) TransferLeadership(ctx context.Context, to string) error {
	leader, _ := l.raft.leader()
	if leader == "" {
		return errLeaderless()
	}
	_, err := l.peers.call(ctx, 0, leader, methodTransfer, []byte(to))
	return transferError(err)
}

func (l *leadership) serveTransfer(ctx context.Context, to []byte) ([]byte, error) {
	return nil, l.transferOnRequest(ctx, l.raft, l.peers, string(to))
}
