package cluster

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
)

// Other is another node, as a [World] shows it.
type Other struct {
	Err             error // of every request
	Inc, Term, Last uint64
	Leader          string
	SeesNoLeader    bool
	Differs         bool // its digest is not that of this node
	Old             bool // it announces no feature level
	Outside         bool
	Asked           func() // runs at each request
	serve           peer.Handler
}

// World is what the parts of node n1 see of Raft, the disk, the other nodes and each other.
// Raft's configuration has the voters n1, n2 and n3.
type World struct {
	Leader     string
	Term, Last uint64
	Stuck      time.Duration
	Others     map[string]*Other
	NoLog      bool
	Damaged    bool
	NonVoter   bool   // n1 is one
	Voter4     bool   // n4 is a fourth voter
	Founded    bool   // a join peer has said so
	Fails      string // the order that fails: "save", "vote" or "read"
	Reply      batchReply
	// Commit answers an attempt to have a batch committed.
	Commit func(ctx context.Context, leader string, id fsm.BatchID) error
	// Transfer answers a leadership transfer in Raft's words; with nil, n2 takes over.
	Transfer func() error
}

// Fake implements the interfaces that parts take, and records their orders.
type Fake struct {
	Storage
	p      *process
	state  raftState
	events chan bool
	cut    chan struct{}

	mu     sync.Mutex
	world  World
	orders []string
}

// WithFake runs a test in virtual time, with n2 as the leader of term 5.
func WithFake(t *testing.T, test func(*testing.T, *Fake)) {
	synctest.Test(t, func(t *testing.T) {
		f := &Fake{events: make(chan bool, 8), cut: make(chan struct{})}
		f.world = World{Leader: "n2", Term: 5, Last: 10, Others: map[string]*Other{"n2": {Inc: 1, Term: 5, Last: 10}, "n3": {Inc: 1, Term: 5, Last: 10}}}
		var err error
		f.p, err = newProcess(Config{Name: "n1", Incarnation: 1, Storage: f, PeerAddr: "127.0.0.1:1", GossipAddr: "127.0.0.1:2", BootstrapExpect: 3, Join: []string{"127.0.0.1:3"}})
		if err != nil {
			t.Fatal(err)
		}
		f.p.self.on(started)
		defer f.p.wg.Wait()
		defer f.p.cancel()
		test(t, f)
	})
}

// Set changes the world, and lets the parts react.
func (f *Fake) Set(change func(*World)) {
	led := f.now().Leader == "n1"
	f.Change(change)
	w := f.now()
	for name, o := range w.Others {
		i := peerInfo{Name: name, Peer: name + ":1", Inc: 1, Level: fsm.NewestLevel}
		if o.Old {
			i.Level = 0
		}
		f.p.dir.learn(i)
		f.p.dir.mark(name, 1, StatusAlive)
	}
	switch {
	case w.Damaged:
		f.p.self.on(logDamaged)
	case w.NoLog:
		f.p.self.on(logEmpty)
	default:
		f.p.self.on(logComplete)
	}
	if leads := w.Leader == "n1"; leads != led {
		f.events <- leads
	}
	f.state.moved.Fire()
	synctest.Wait()
}

// Orders lets time pass, and returns the orders since the last call.
func (f *Fake) Orders(after time.Duration) string {
	synctest.Sleep(after)
	f.mu.Lock()
	defer f.mu.Unlock()
	defer func() { f.orders = nil }()
	return strings.Join(f.orders, ", ")
}

// Order records an order.
func (f *Fake) Order(format string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.orders = append(f.orders, fmt.Sprintf(format, args...))
}

// Change changes the world while a part runs.
func (f *Fake) Change(change func(*World)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(&f.world)
}

// Depose ends the term in which the node was ready to lead.
func (f *Fake) Depose() { f.state.ready.Store(0) }

// Settle says that the leader has applied an entry of its term.
func (f *Fake) Settle() { f.setLeaderTerm(f.now().Term) }

// FollowerTimeout returns how long this node waits for n2, before it has a log or a state.
func (f *Fake) FollowerTimeout(joins *Growth) time.Duration {
	f.state.setSuccessor("n2")
	c := &consensus{
		process: f.p, raftState: &f.state, files: &raftFiles{logs: &logStore{}}, trans: &raftTransport{}, pacer: &pacer{node: f.p, raft: &f.state},
	}
	return c.wantedTimers(&joins.growth).heartbeat
}

// Stall has the node's disk stall.
func (f *Fake) Stall() { f.state.successor.Store(new(string)) }

// MeetPeerThatRemembers is the handshake of a peer that remembers this node's acknowledgements up to an index.
func (c *Cluster) MeetPeerThatRemembers(index uint64) (isHeard bool) {
	s := &raftStream{process: c.process, raft: c.consensus}
	return s.hears(peer.Hello{From: "other", Held: index})
}

// Identity says what the next start will know.
func (f *Fake) Identity() (abstains, setAside bool) {
	return f.p.self.identity().Abstains, f.p.self.identity().SetAside
}

// BreakStream ends the idle stream to the leader.
func (f *Fake) BreakStream() { f.cut <- struct{}{} }

// Role says what the node's role lets it do.
func (f *Fake) Role() (hears, votes, isConfirmed bool) {
	r := f.p.self.role()
	return r.hears(), r.votes(), r.isConfirmed()
}

func (f *Fake) run(loops ...func(context.Context)) {
	for _, loop := range loops {
		f.p.wg.Go(func() { loop(f.p.ctx) })
	}
	synctest.Wait()
}

// RunFailover runs that part.
func (f *Fake) RunFailover() {
	part := newFailover(f.p, f, f)
	f.run(part.watchLeader, part.watchDisk)
}

// RunLeadership runs that part with a job.
func (f *Fake) RunLeadership(job func(context.Context, uint64) error) {
	part := newLeadership(f.p, f, f)
	part.WhileLeader("job", job)
	f.run(part.run)
}

// RunTransfers runs the leadership, and returns its side of a request for a transfer.
func (f *Fake) RunTransfers() (transfer func(to string) error) {
	part := newLeadership(f.p, f, f)
	f.run(part.run)
	return func(to string) error {
		_, err := part.serveTransfer(f.p.ctx, []byte(to))
		return err
	}
}

// HasYielded reports whether this node has begun a transfer in a term or a later one.
func (c *Cluster) HasYielded(term uint64) bool { return c.consensus.yielded.Load() >= term }

// SteadyTerm is how long a term must last for its leader to stand again.
const SteadyTerm = steadyTerm

// RunAdmission runs that part.
func (f *Fake) RunAdmission() { f.run(newAdmission(f.p, f, f, f).seek) }

// RunHealer runs that part, with a state of one entry.
func (f *Fake) RunHealer() (halted func() error) {
	part := newHealer(f.p, f, f, nobody{})
	part.applier.apply([]*raft.Log{{Index: 1, Term: 1, Data: (&fsm.Entry{Time: time.Now()}).Encode()}})
	f.p.self.now.Store(int32(roleMember))
	f.run(part.watchDigests)
	return f.p.replica.Halted
}

// RunWrites runs that part.
func (f *Fake) RunWrites() (w writer, applied func(fsm.Outcome), stop func()) {
	part := newWrites(f.p, f, f, f, f.Reads())
	f.run(part.run, part.run)
	return part, func(o fsm.Outcome) { part.settle(&o, nil) }, part.close
}

// Reads returns that part.
func (f *Fake) Reads() strongReader {
	f.state.ready.Store(f.now().Term)
	part := newReads(f.p, f, f, f)
	f.now().Others["n1"] = &Other{serve: part.serveReadIndex}
	return part
}

// AskReadIndex asks this node for a read index, as a process that says which term it is at.
func (f *Fake) AskReadIndex(name string, inc, term uint64) error {
	ctx := peer.WithCaller(f.p.ctx, peer.Hello{From: name, Inc: inc})
	_, err := f.call(ctx, 0, "n1", methodReadIndex, binary.AppendUvarint(nil, term))
	return err
}

// Members returns that part.
func (f *Fake) Members() (remove func(name string) error, admit func(name string, inc uint64) error) {
	f.state.ready.Store(f.now().Term)
	part := newMembers(f.p, f, f, f, f)
	return func(name string) error { return part.removeChecked(f.p.ctx, methodLeave, name) }, func(name string, inc uint64) error {
		_, err := part.serveAdmit(f.p.ctx, peerInfo{Name: name, Inc: inc})
		return err
	}
}

// Confirm makes the node a member.
func (f *Fake) Confirm() { f.p.self.on(confirmed) }

// Leave has the members remove this node.
func (f *Fake) Leave() error { return newMembers(f.p, f, f, f, f).leave(f.p.ctx) }

// Founding returns that part: its own attempt, and its answers to another asker.
func (f *Fake) Founding() (try func() string, promise, begin func(asker string, names ...string) error) {
	part := newFounding(f.p, f, f, f, f)
	ask := func(serve peer.Handler) func(string, ...string) error {
		return func(asker string, names ...string) error {
			set := founders{Expect: len(names), Asker: asker, Inc: 1}
			for _, name := range names {
				set.Members = append(set.Members, peerInfo{Name: name})
			}
			req, _ := json.Marshal(set)
			_, err := serve(f.p.ctx, req)
			return err
		}
	}
	return func() string { return part.tryBootstrap(f.p.ctx) }, ask(callPrepare.Handler(part.servePrepare)), ask(callBootstrap.Handler(part.serveBootstrap))
}

func (f *Fake) fails(order string) error {
	if f.now().Fails == order {
		return errStopped()
	}
	return nil
}

func (f *Fake) now() World {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.world
}

func (f *Fake) other(name string) Other {
	f.mu.Lock()
	o := *f.world.Others[name]
	f.mu.Unlock()
	if o.Asked != nil {
		o.Asked()
	}
	return o
}

// Raft.

func (f *Fake) leader() (string, <-chan struct{}) {
	changed := f.state.moved.Wait()
	return f.now().Leader, changed
}

func (f *Fake) status() raftStatus {
	w := f.now()
	s := raftStatus{started: true, commit: w.Last, last: w.Last, term: w.Term, stalled: f.state.successor.Load() != nil}
	s.isYielded = f.state.yielded.Load() == w.Term
	if w.Leader == "n1" {
		s.state = raft.Leader
	}
	return s
}

func (f *Fake) servers() servers {
	if f.now().NoLog {
		return nil
	}
	all := servers{{ID: "n1"}, {ID: "n2"}, {ID: "n3"}}
	if f.now().Voter4 {
		all = append(all, raft.Server{ID: "n4"})
	}
	if f.now().NonVoter {
		all[0].Suffrage = raft.Nonvoter
	}
	for i, s := range all {
		addr, _ := f.p.dir.addr(string(s.ID))
		all[i].Address = raft.ServerAddress(addr)
	}
	return all
}

func (f *Fake) stall(stalled bool) {
	f.Order("stall %t", stalled)
	if f.state.successor.Store(nil); stalled {
		f.state.successor.Store(new(string))
	}
}

func (f *Fake) setSuccessor(name string) {
	if was := f.state.successor.Swap(&name); *was != name {
		f.Order("successor %s", name)
	}
}

func (f *Fake) reconfigure(_ context.Context, change raft.ConfigurationChangeCommand, name, _ string) (uint64, error) {
	f.Order("%s %s", change, name)
	return 11, nil
}

func (f *Fake) voteFor(_ context.Context, leader string, term uint64) error {
	f.Order("vote for %s in %d while voting is %t", leader, term, f.p.self.role().votes())
	return f.fails("vote")
}

func (f *Fake) append(context.Context, []byte) (batchReply, error) {
	w := f.now()
	f.Change(func(w *World) { w.Last++ })
	for name, o := range w.Others {
		if o.Err == nil && !o.Outside {
			f.p.dir.acknowledged(name, w.Term, w.Last+1, 0)
		}
	}
	return batchReply{Term: w.Term}, nil
}

func (*Fake) lastEntry() logEnd { return logEnd{} }

func (f *Fake) leaderTerm() uint64               { return f.state.ready.Load() }
func (f *Fake) setLeaderTerm(term uint64) uint64 { return f.state.setLeaderTerm(term) }
func (f *Fake) elections() <-chan bool           { return f.events }
func (f *Fake) patience() time.Duration          { return time.Minute }
func (f *Fake) stuckFor() time.Duration          { return f.now().Stuck }
func (f *Fake) refusals() (int64, bool)          { return 0, false }
func (f *Fake) campaign(context.Context)         { f.Order("campaign") }
func (f *Fake) resign(context.Context)           { f.Order("resign") }
func (f *Fake) shortenLog(index uint64)          { f.Order("shorten to %d", index) }
func (f *Fake) tellToCampaign(name string) error {
	f.Order("tell %s", name)
	if answer := f.now().Transfer; answer != nil {
		return answer()
	}
	return nil
}

func (f *Fake) transfer(context.Context, string) error {
	f.Order("transfer")
	f.state.yielded.Store(f.now().Term)
	if answer := f.now().Transfer; answer != nil {
		return transferError(answer())
	}
	f.Change(func(w *World) { w.Leader = "n2" })
	return nil
}

func (f *Fake) bootstrap(first servers) error { f.Order("found %s", first.names()); return nil }

// The other nodes.

func (f *Fake) call(ctx context.Context, _ time.Duration, node, method string, req []byte) ([]byte, error) {
	o := f.other(node)
	switch {
	case o.serve != nil:
		return o.serve(ctx, req)
	case o.Err != nil:
		return nil, o.Err
	case method == methodReadIndex:
		f.Order("read index at term %v", req)
		return notice{term: o.Term, index: o.Last}.encode(), nil
	case method == methodTerm:
		return binary.AppendUvarint(nil, o.Term), nil
	case method == methodStatus:
		return json.Marshal(progress{Unreachable: o.SeesNoLeader})
	case method == methodAdmit:
		return notice{term: o.Term, index: o.Last}.encode(), nil
	case method == methodDigest && o.Differs:
		return binary.BigEndian.AppendUint64(nil, ^f.p.replica.State().Digest()), nil
	case method == methodDigest:
		return binary.BigEndian.AppendUint64(nil, f.p.replica.State().Digest()), nil
	}
	return nil, nil
}

func (f *Fake) CallFiles(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	return f.call(ctx, 0, node, method, req)
}

func (f *Fake) ask(_ context.Context, _ time.Duration, node string) (progress, error) {
	o := f.other(node)
	return progress{Last: o.Last, Term: o.Term, Leader: o.Leader, Outside: o.Outside}, o.Err
}

func (f *Fake) probe(_ context.Context, _ time.Duration, node string) (peer.Hello, error) {
	o := f.other(node)
	return peer.Hello{Inc: o.Inc}, o.Err
}

func (f *Fake) hold(ctx context.Context, _ string) (uint64, error) {
	waitChange(ctx, f.cut, 0)
	return 1, ctx.Err()
}

func (f *Fake) fetchState(context.Context, string) (*fsm.State, error) {
	f.Order("fetch while halted is %t", f.p.replica.Halted() != nil)
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, o := range f.world.Others {
		o.Differs = false
	}
	return f.p.replica.State(), nil
}

// The disk and the other parts.

func (f *Fake) commit(ctx context.Context, leader string, id fsm.BatchID, _ []fsm.Envelope) (batchReply, error) {
	f.Order("batch %d to %s", id.Seq, leader)
	reply := f.now().Reply
	reply.Index = 11
	return reply, f.now().Commit(ctx, leader, id)
}

func (f *Fake) Propose(_ context.Context, cmd fsm.Command) (fsm.Result, error) {
	f.Order("propose %T", cmd)
	return fsm.Result{}, nil
}

func (f *Fake) ReadIdentity() ([]byte, error)                   { return nil, nil }
func (f *Fake) WriteIdentity([]byte) error                      { f.Order("save"); return f.fails("save") }
func (f *Fake) StrongState(context.Context) (*fsm.State, error) { return nil, f.fails("read") }
func (f *Fake) catchUp(_ context.Context, n notice) error       { f.Order("reach %d", n.index); return nil }
func (f *Fake) Closed() bool                                    { return true }
func (f *Fake) renewKey(context.Context, string, bool) error    { f.Order("renew"); return nil }
func (f *Fake) askIn(context.Context) error                     { return nil }
func (f *Fake) knowsCluster() bool                              { return f.now().Founded }
func (f *Fake) closeCluster(context.Context) error              { return nil }

// RoleSteps is the table of a role's changes.
var RoleSteps = roleSteps

// Rights says what a role may do.
func (r role) Rights() (hears, votes, isConfirmed bool) { return r.hears(), r.votes(), r.isConfirmed() }

// The events that the rules for roles name.
const (
	LogDamaged, LogComplete, Promises = logDamaged, logComplete, promises
	Admitted, Confirms, Distrusted    = admitted, confirmed, distrusted
)

func (*Fake) setAside(bool) {}
