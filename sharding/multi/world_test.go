package multi_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/multi"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const nodes = 4

var keys = []string{"a", "b", "c"}

// world is four nodes with the copies of one shard, the real state machine, all messages under way, and what clients were
// told.
type world struct {
	r       *rand.Rand
	machine *fsm.Machine
	states  []*fsm.State
	nodes   [nodes]*node
	net     []parcel
	clock   int64
	process uint64
	stores  int
	// best is the latest write of each key that a client was told of, and floor the one that all copies had after a rest.
	best, floor map[string]replica.Entry
	deleted     map[string]replica.Number // the latest deletion of each key, whether a client was told or not
	// lost is set when a disk was lost, or a store given up: what only that had is gone.
	lost         bool
	isDamaged    bool // a disk has lost writes since the last rest
	acknowledged []written
	damages      bool // disks are reverted, and lose their last writes
	over         bool
	keys         []string // that clients use
	moves        bool     // the shard moves often
	quiet        bool     // clients pause, so that deletions can be forgotten
	err          error
	talks        bool
	trace        []string
	counts       struct{ writes, forgotten, joins, crashes, cleaned, reverts, repairs int }
}

// node is a process with its disk.
type node struct {
	name    string
	up      bool
	away    bool // it has been down for so long that nobody waits for it
	view    int  // its own state: a place in world.states
	store   uint64
	id      string
	opened  uint64
	first   int // the notes before this one were dropped
	notes   [][]byte
	synced  int
	copy    *multi.Copy
	skew    int64 // of its clock
	waiting []written
	members []multi.Member // as it has last seen them
	// image is the disk at an earlier moment of this process; nil for none. Notes from tail on can be lost without a trace.
	image *image
	tail  int
}

// parcel is a message, or a command for the cluster.
type parcel struct {
	to      int
	raw     []byte
	command fsm.Command
}

func (n *node) end() int { return n.first + len(n.notes) }

// Note implements [multi.Journal].
func (n *node) Note(shard replica.ID, ch multi.Change) uint64 {
	n.notes = append(n.notes, multi.AppendNote(nil, shard, ch))
	return uint64(n.end())
}

func newWorld(seed uint64, talks bool) *world {
	w := &world{r: rand.New(rand.NewPCG(seed, 3)), machine: fsm.NewMachine(), best: map[string]replica.Entry{}, floor: map[string]replica.Entry{}, deleted: map[string]replica.Number{}, talks: talks}
	w.keys, w.moves = keys[:1+w.r.IntN(len(keys))], w.r.IntN(2) == 0
	w.do(fsm.InitCluster{ID: "c"})
	w.do(fsm.RaiseLevel{To: fsm.NewestLevel})
	w.do(fsm.RecordLeader{Node: "n0", Term: 1})
	for i := range w.nodes {
		w.nodes[i] = &node{name: fmt.Sprint("n", i), skew: w.r.Int64N(20)}
		w.start(i)
	}
	w.do(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "k", Strategy: fsm.ByRange, Replicas: 1 + w.r.IntN(3), Replication: fsm.Multi}})
	w.plan()
	for i := range w.nodes {
		w.see(i, len(w.states)-1)
	}
	return w
}

func (w *world) say(f string, a ...any) {
	if w.talks {
		w.trace = append(w.trace, fmt.Sprintf(f, a...))
	}
}

func (w *world) fail(f string, a ...any) {
	if w.err == nil {
		w.err = fmt.Errorf(f, a...)
		w.say("FAILS: %v", w.err)
	}
}

func (w *world) state() *fsm.State { return w.machine.State() }

func (w *world) row() fsm.Replicas {
	r, _ := w.state().ReplicasAt("k", 0)
	return r
}

// do has a command applied.
func (w *world) do(cmd fsm.Command) error {
	env, err := fsm.Seal(cmd, "test", "")
	if err != nil {
		panic(err)
	}
	w.clock++
	s := w.state()
	e := fsm.Entry{Time: time.UnixMilli(w.clock), Commands: []fsm.Envelope{env}}
	out, err := w.machine.Apply([]fsm.LogEntry{{Index: s.Index() + 1, Term: 1, Data: e.Encode()}})
	if err != nil {
		panic(err)
	}
	w.states = append(w.states, w.state())
	return out[0].Errs[0]
}

// plan says where the shard should be.
func (w *world) plan() {
	k, _ := w.state().Keyspaces.Get("k")
	p := fsm.ReplicaPlan{Version: w.row().Version}
	for _, i := range w.r.Perm(nodes)[:k.Replicas] {
		p.Target = append(p.Target, w.nodes[i].name)
	}
	if w.do(fsm.PlanReplicas{Term: 1, Keyspace: "k", Plans: []fsm.ReplicaPlan{p}}) == nil {
		w.say("the shard should be on %v", p.Target)
	}
}

func (w *world) sync(i int) {
	n := w.nodes[i]
	n.synced = n.end()
	n.copy.Synced(uint64(n.synced))
	for _, e := range n.waiting {
		w.expect(e.Entry)
	}
	w.acknowledged = append(w.acknowledged, n.waiting...)
	n.waiting = nil
}

// expect notes a write that a client can rely on.
func (w *world) expect(e replica.Entry) {
	if e.Number > w.best[e.Key].Number {
		w.best[e.Key] = e
	}
}

// load makes the copy that a node's disk holds.
func (w *world) load(n *node) {
	n.copy = multi.New(replica.ID{}, n, replica.Limits{Entries: 1, Bytes: math.MaxInt, Kept: 300})
	for _, note := range n.notes {
		if err := multi.ReadNotes(note, func(_ replica.ID, ch multi.Change) error { n.copy.Replay(ch); return nil }); err != nil {
			w.fail("%s cannot replay its log: %v", n.name, err)
		}
	}
}

// members returns the stores of the shard as a state has them.
func (w *world) members(s *fsm.State) (list []multi.Member) {
	row, _ := s.ReplicasAt("k", 0)
	for _, name := range row.Target {
		if st, has := s.StoreOn(name); has {
			list = append(list, multi.Member{Store: st.Number, Since: st.Since, Target: true})
		}
	}
	for _, number := range row.InSync {
		for _, st := range s.Stores.All() {
			if st.Number == number && !slices.ContainsFunc(list, func(m multi.Member) bool { return m.Store == number }) {
				at := slices.IndexFunc(w.nodes[:], func(n *node) bool { return n.name == st.Node })
				list = append(list, multi.Member{Store: number, Since: st.Since, Lost: at < 0 || w.nodes[at].away})
			}
		}
	}
	return list
}

func (w *world) see(i, at int) {
	n, s := w.nodes[i], w.states[at]
	n.view = at
	if row, has := s.ReplicasAt("k", 0); has {
		n.members = w.members(s)
		n.copy.SetTime(w.now(n))
		n.copy.See(row, n.store, n.members, s.Revision())
	}
}

// crash ends a process. Some of its notes that are not on the disk survive.
func (w *world) crash(i, survive int) {
	n := w.nodes[i]
	n.notes = slices.Clip(n.notes[:min(n.synced-n.first+survive, len(n.notes))])
	n.up, n.waiting, n.synced = false, nil, n.end()
	w.counts.crashes++
	w.say("%s crashes", n.name)
}

// start begins a process.
func (w *world) start(i int) {
	n := w.nodes[i]
	w.process++
	_ = w.do(fsm.RegisterNode{Node: fsm.Node{Name: n.name, Incarnation: w.process}})
	if n.id == "" {
		w.stores++
		n.id, n.opened = fmt.Sprint("s", w.stores), 0
	}
	_ = w.do(fsm.AttachStore{Node: n.name, Incarnation: w.process, Store: n.id, Opened: n.opened, Process: w.process})
	st, _ := w.state().StoreOn(n.name)
	n.up, n.away, n.store, n.opened = true, false, st.Number, w.process
	n.image, n.tail = nil, n.end()
	w.load(n)
	w.say("%s starts with store %d", n.name, n.store)
	w.see(i, len(w.states)-1)
}

func (w *world) nodeOf(store uint64) int {
	return slices.IndexFunc(w.nodes[:], func(n *node) bool { return n.store == store && n.id != "" })
}

// check holds after each step: every copy that answers reads has what all had after the last rest.
func (w *world) check() {
	for _, n := range w.nodes {
		w.checkReports(n)
		if w.isDamaged {
			continue // until they have exchanged their writes
		}
		if !n.up || !n.copy.Serves() || !slices.Contains(w.row().InSync, n.store) {
			continue
		}
		for key, f := range w.floor {
			if e := n.copy.Newest(key); e == nil && !f.Deleted && w.deleted[key] < f.Number || e != nil && e.Number < f.Number {
				w.fail("%s answers with %v for %s, and all had %v", n.name, e, key, f)
			}
		}
	}
}
