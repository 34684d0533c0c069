package sim

import (
	"context"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/fsm"
)

// checker checks the nodes against the cluster's committed log. It applies the
// log to a machine of its own, so it sees every state that the cluster has agreed
// on, however short-lived, and can compare each node with it.
type checker struct {
	w          *World
	journal    *Journal
	machine    *fsm.Machine
	invariants *invariants

	mu sync.Mutex
	// pos is the index up to which machine has applied the log.
	pos     uint64
	digests map[uint64]uint64
	// leaders is the node that led each term.
	leaders     map[uint64]string
	progress    map[string]progress
	gapReported bool
}

// progress is how far a process of a node has got.
type progress struct {
	epoch    int
	index    uint64
	verified uint64 // index of the last full verification
}

// newChecker returns a checker at the beginning of the log.
func newChecker(w *World) *checker {
	return &checker{
		w: w, journal: NewJournal(w.violate), machine: fsm.NewMachine(), invariants: newInvariants(w),
		digests: map[uint64]uint64{0: fsm.NewState().Digest()}, leaders: map[uint64]string{}, progress: map[string]progress{},
	}
}

// run checks all nodes at a fixed interval until ctx ends.
func (a *checker) run(ctx context.Context) {
	for pause(ctx, checkEvery) == nil {
		a.checkNodes()
	}
}

// checkRemaining checks the launches and the clients' operations, after the nodes
// have ended.
func (a *checker) checkRemaining() {
	a.mu.Lock()
	defer a.mu.Unlock()
	// The nodes have gone on after the last entry that was checked.
	known := slices.DeleteFunc(a.w.launches.list(), func(l launch) bool { return l.index > a.pos })
	a.invariants.checkLaunches(known)
	for _, op := range a.w.history.all() {
		a.invariants.checkOp(op)
	}
}

// checkNodes checks the leaders, the progress and the state of every running node
// once.
func (a *checker) checkNodes() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.checkLeaders()
	states := map[*machine]*fsm.State{}
	top := a.pos
	for _, m := range a.w.liveMachines() {
		c, epoch := m.process()
		if c == nil || c.Ready() != nil && c.State().Index() == 0 {
			continue
		}
		s := c.State()
		if !m.sameProcess(epoch) {
			continue
		}
		states[m] = s
		top = max(top, s.Index())
		a.checkProgress(m, epoch, s)
	}
	a.applyLog(top)
	for m, s := range states {
		a.checkState(m, s)
	}
}

// checkLeaders checks that each term has one leader (I1). Only a node's claim to
// lead itself counts. A candidate that is storing its vote for itself still hears
// the old leader's heartbeats, and names that leader together with the new term.
func (a *checker) checkLeaders() {
	for _, m := range a.w.liveMachines() {
		c, _ := m.process()
		if c == nil {
			continue
		}
		before := c.Status()
		after := c.Status()
		if before.Term != after.Term || before.Leader != m.name || after.Leader != m.name || before.Problem != "" {
			continue
		}
		was, known := a.leaders[before.Term]
		if known && was != m.name {
			a.w.violate("I1 one leader", "node %s leads term %d, which %s led", m.name, before.Term, was)
			continue
		}
		if !known {
			a.w.log.add("check", "term "+itoa(before.Term)+" is led by "+m.name)
		}
		a.leaders[before.Term] = m.name
	}
}

// checkProgress checks that the state of one process never goes back.
func (a *checker) checkProgress(m *machine, epoch int, s *fsm.State) {
	p := a.progress[m.name]
	if p.epoch == epoch && s.Index() < p.index {
		a.w.violate("state goes back", "node %s was at index %d and is at %d", m.name, p.index, s.Index())
	}
	if p.epoch != epoch {
		p = progress{epoch: epoch}
	}
	p.index = s.Index()
	a.progress[m.name] = p
}

// audited returns how many audit records the log's entries have produced.
func (a *checker) audited() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.invariants.audited
}

// state returns the newest committed state that has been checked.
func (a *checker) state() *fsm.State {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.machine.State()
}

// committedState returns the newest state that any running node has.
func (w *World) committedState() *fsm.State {
	w.checker.checkNodes()
	return w.checker.state()
}

// applyLog applies the committed log up to an index.
func (a *checker) applyLog(top uint64) {
	list, missing := a.journal.Commit(a.pos, top)
	if missing != 0 && !a.gapReported {
		a.gapReported = true
		a.w.violate("log gap", "a node has applied index %d, and no node has written index %d", top, missing)
	}
	for _, l := range list {
		if l.Type == raft.LogCommand {
			a.apply(l)
		}
		a.pos = l.Index
		a.digests[l.Index] = a.machine.State().Digest()
	}
}

// apply applies an entry of the log to the checker's own state machine, and records each
// invariant that this step violates.
func (a *checker) apply(l *raft.Log) {
	prev := a.machine.State()
	outcomes, err := a.machine.Apply([]fsm.LogEntry{{Index: l.Index, Term: l.Term, Data: l.Data}})
	if err != nil || len(outcomes) != 1 {
		a.w.violate("log", "the entry at index %d cannot be applied: %v", l.Index, err)
		return
	}
	entry, err := fsm.DecodeEntry(l.Data)
	if err != nil {
		a.w.violate("log", "the entry at index %d does not decode: %v", l.Index, err)
		return
	}
	a.invariants.checkEntry(prev, a.machine.State(), l.Term, entry, &outcomes[0])
}

// verifyEvery is the number of entries between two full verifications of a node's
// state. A full verification hashes every row.
const verifyEvery = 500

// checkState compares a node's state with the checker's at the same index (I2).
func (a *checker) checkState(m *machine, s *fsm.State) {
	want, known := a.digests[s.Index()]
	if known && s.Digest() != want {
		a.w.violate("I2 equal states", "node %s has digest %x at index %d, the log gives %x", m.name, s.Digest(), s.Index(), want)
	}
	p := a.progress[m.name]
	if s.Index() < p.verified+verifyEvery {
		return
	}
	p.verified = s.Index()
	a.progress[m.name] = p
	if !s.VerifyDigest() {
		a.w.violate("I2 equal states", "node %s has rows at index %d that do not match their digest", m.name, s.Index())
	}
}

// verifyAll checks every node once more, and verifies every row of its state.
func (a *checker) verifyAll() {
	a.mu.Lock()
	for name, p := range a.progress {
		p.verified = 0
		a.progress[name] = p
	}
	a.mu.Unlock()
	a.checkNodes()
}

// terms returns the number of terms that had a leader.
func (a *checker) terms() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.leaders)
}
