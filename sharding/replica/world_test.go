package replica_test

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const (
	nodes   = 4
	cluster = nodes // as the receiver of a command
)

// keys are in four shards once each of the first sixteenth of the slots has been split twice. Other shards have none.
var keys = func() (list []string) {
	for n := 0; len(list) < 4; n++ {
		if key := fmt.Sprint("k", n); int(sharding.Slot(key))/(fsm.HashSlots/mostShards) == len(list) {
			list = append(list, key)
		}
	}
	return list
}()

// A world begins with so many shards, or twice as many, and splits them until there are mostShards.
const (
	leastShards = 16
	mostShards  = 64
)

// world is four nodes with the replicas of a keyspace, the real state machine, all messages under
// way, and what clients were told. One step after the other happens to it.
type world struct {
	min     int
	term    uint64
	machine *fsm.Machine
	states  []*fsm.State
	begun   int // the state in which the walk began
	nodes   [nodes]*node
	net     []parcel
	clock   int
	process uint64
	stores  int
	lost    []string // the stores whose disk is gone
	liar    string   // the store whose disk has lost synced notes, if any
	ghosts  map[written]*ghost
	told    map[string]*ghost
	over    bool
	err     error
	trace   []string
	counts  struct{ writes, reads, joins, deleted, crashes, splits, outranked, blamed int }
	stale   staleCounts
	rowsOf  map[*fsm.State][]fsm.Replicas // a cache, because every step reads the rows
}

// node is a process with its disk.
type node struct {
	inMemory
	name     string
	up, slow bool
	wasDown  bool // it retains the tables that rows leave out
	view     int  // its own state: a place in world.states
	store    uint64
	disk     disk
	synced   int // up to here a crash leaves the notes
	backup   *disk
	replicas map[replica.ID]*replica.Replica
	held     uint64 // the revision of a state by which it held the writes to all that it leads, and had committed them
	reads    []request
	writes   []request
}

// disk is what a crash leaves. Its notes are never changed; those before first were dropped.
type disk struct {
	id     string
	opened uint64
	first  int
	notes  []note
	firm   int // the notes before this one are never lost: the store finds out by itself if they are
}

func (d *disk) end() int { return d.first + len(d.notes) }

// segment is how many notes are dropped together.
const segment = 4

type note struct {
	shard replica.ID
	raw   []byte
}

// parcel is a message, or a command for the cluster.
type parcel struct {
	from, to int
	raw      []byte
	command  fsm.Command
}

// written names an entry.
type written struct {
	key    string
	number replica.Number
}

// ghost is the history of a key as the leader that wrote an entry had it.
type ghost struct {
	number  replica.Number
	key     string
	deleted bool
	forgot  bool // a replica has forgotten this deletion
	depth   int
	prev    *ghost
	with    *ghost // what was written together with it; itself if nothing was
}

func (g *ghost) age() int {
	if g == nil {
		return 0
	}
	return g.depth
}

// at returns the part of the history that has a depth.
func (g *ghost) at(depth int) *ghost {
	for g.age() > depth {
		g = g.prev
	}
	return g
}

func (g *ghost) String() string {
	switch {
	case g == nil:
		return "nothing"
	case g.deleted:
		return fmt.Sprintf("%s deleted at %d.%d", g.key, g.number>>24, g.number&0xffffff)
	}
	return fmt.Sprintf("%s at %d.%d", g.key, g.number>>24, g.number&0xffffff)
}

// request is a client's.
type request struct {
	shard int
	epoch uint64
	ghost *ghost
	floor *ghost // what clients had been told before
	done  chan bool
	read  bool
}

// setup is where a walk begins.
type setup struct{ min, replicas, shards int }

func newWorld(u setup) *world {
	w := &world{min: u.min, term: 1, machine: fsm.NewMachine(), ghosts: map[written]*ghost{}, told: map[string]*ghost{}, rowsOf: map[*fsm.State][]fsm.Replicas{}}
	w.do(fsm.InitCluster{ID: "c"})
	w.do(fsm.RaiseLevel{To: fsm.NewestLevel})
	w.do(fsm.RecordLeader{Node: "n0", Term: w.term})
	for i := range w.nodes {
		w.nodes[i] = &node{name: fmt.Sprintf("n%d", i)}
		w.start(i)
	}
	w.do(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "k", Shards: leastShards * u.shards, Replicas: u.replicas, MinInSync: u.min}})
	for s := range u.shards {
		plan := fsm.ReplicaPlan{Shard: s}
		for c := range u.replicas {
			plan.Target = append(plan.Target, w.nodes[(s+c)%nodes].name)
		}
		w.do(fsm.PlanReplicas{Term: w.term, Keyspace: "k", Plans: []fsm.ReplicaPlan{plan}})
	}
	w.begun = len(w.states) - 1
	for i := range w.nodes {
		w.see(i, w.begun)
	}
	return w
}

func (w *world) say(f string, a ...any) { w.trace = append(w.trace, fmt.Sprintf(f, a...)) }

func (w *world) fail(f string, a ...any) {
	if w.err == nil {
		w.err = fmt.Errorf(f, a...)
	}
}

func (w *world) newest() *fsm.State { return w.machine.State() }

// do has a command applied.
func (w *world) do(cmd fsm.Command) error {
	env, err := fsm.Seal(cmd, "test", "")
	if err != nil {
		panic(err)
	}
	w.clock++
	s := w.newest()
	e := fsm.Entry{Time: time.UnixMilli(int64(w.clock)), Commands: []fsm.Envelope{env}}
	out, err := w.machine.Apply([]fsm.LogEntry{{Index: s.Index() + 1, Term: w.term, Data: e.Encode()}})
	if err != nil {
		panic(err)
	}
	w.states = append(w.states, w.newest())
	return out[0].Errs[0]
}

// shards returns the shards that have keys. The caller must not change them.
func (w *world) shards(s *fsm.State) []fsm.Replicas {
	rows, isCached := w.rowsOf[s]
	if !isCached {
		rows = s.ReplicasOf("k")
		w.rowsOf[s] = rows
	}
	return rows[:len(rows)/leastShards]
}

func shardOf(s *fsm.State, key string) int {
	k, _ := s.Keyspaces.Get("k")
	n, err := sharding.ShardOf(k, key)
	if err != nil {
		panic(err)
	}
	return n
}

// replica returns what a node has of a shard by its own state.
func (w *world) replica(n *node, shard int) *replica.Replica {
	k, has := w.states[n.view].Keyspaces.Get("k")
	if !has {
		return nil
	}
	return n.make(replica.IDOf(k, shard))
}

func (n *node) make(id replica.ID) *replica.Replica {
	if n.replicas[id] == nil {
		n.replicas[id] = replica.New(id, n, replica.Limits{Entries: 2, Bytes: math.MaxInt, Kept: 200})
	}
	return n.replicas[id]
}

// divide has split give the content of a replica to its parts.
func (n *node) divide(id replica.ID, c replica.Change, split func(replica.Change, []*replica.Replica)) {
	var parts []*replica.Replica
	for _, part := range c.Parts(id) {
		parts = append(parts, n.make(part))
	}
	split(c, parts)
	delete(n.replicas, id)
}

// with returns the replica that has a key, whether the node has seen all splits or not.
func (n *node) with(s *fsm.State, key string) (best *replica.Replica) {
	k, _ := s.Keyspaces.Get("k")
	most := replica.Number(0)
	for id, r := range n.replicas {
		first, count := id.In(k)
		if _, high := r.Has(); count > 0 && shardOf(s, key) >= first && shardOf(s, key) < first+count && (best == nil || high > most) {
			best, most = r, high
		}
	}
	return best
}

func nodeOf(s *fsm.State, store uint64) int {
	for _, st := range s.Stores.All() {
		if st.Number == store && st.Node != "" {
			return int(st.Node[1] - '0')
		}
	}
	return -1
}

func storeOf(s *fsm.State, node int) uint64 {
	if st, has := s.StoreOn(fmt.Sprintf("n%d", node)); has {
		return st.Number
	}
	return 0
}

// Note implements [replica.Journal].
func (n *node) Note(shard replica.ID, c replica.Change) uint64 {
	n.disk.notes = append(n.disk.notes, note{shard, replica.AppendNote(nil, shard, c)})
	return uint64(n.disk.end())
}

// sync puts the notes of a node on its disk.
func (w *world) sync(i int) {
	n := w.nodes[i]
	if n.up {
		n.synced = n.disk.end()
		for _, r := range n.replicas {
			r.Synced(uint64(n.synced))
		}
	}
}

// settle ends what a node does in one step.
func (w *world) settle(i int) {
	if !w.nodes[i].slow {
		w.sync(i)
	}
}

// load makes the replicas that a node's disk holds.
func (w *world) load(n *node) {
	n.replicas = map[replica.ID]*replica.Replica{}
	for _, note := range n.disk.notes {
		err := replica.ReadNotes(note.raw, func(id replica.ID, c replica.Change) error {
			if r := n.make(id); c.Parts(id) != nil {
				n.divide(id, c, r.ReplaySplit)
			} else {
				r.Replay(c)
			}
			return nil
		})
		if err != nil {
			w.fail("%s cannot replay its log: %v", n.name, err)
		}
	}
}

func (w *world) see(i, at int) { w.seeRows(i, at, false) }

// seeRows moves a node's own state on. With distrust it is the first state of a process that checks its replicas.
func (w *world) seeRows(i, at int, distrust bool) {
	n, s := w.nodes[i], w.states[at]
	old := w.states[n.view]
	n.view = at
	w.split(n)
	for _, st := range s.Stores.All() {
		if was, had := old.Stores.Get(st.ID); had && was.Since != st.Since {
			for _, r := range n.replicas {
				r.Restarted(st.Number)
			}
		}
	}
	if !s.Keyspaces.Has("k") {
		return
	}
	for shard, row := range w.shards(s) {
		var targets []uint64
		for i := range w.nodes {
			if store := storeOf(s, i); slices.Contains(row.Target, w.nodes[i].name) && store != 0 {
				targets = append(targets, store)
			}
		}
		if distrust {
			w.replica(n, shard).Distrust(row, n.store)
		}
		if n.wasDown && !slices.Contains(targets, n.store) {
			w.replica(n, shard).Retain(row, n.store)
		}
		w.replica(n, shard).See(row, n.store, targets)
	}
	w.settle(i)
}

// split divides what a node has as its state does. What the state divides less finely is from before a recovery: it is
// kept until somebody was appointed again.
func (w *world) split(n *node) {
	s := w.states[n.view]
	k, has := s.Keyspaces.Get("k")
	if !has {
		return
	}
	for _, id := range slices.SortedFunc(maps.Keys(n.replicas), func(a, b replica.ID) int { return cmp.Compare(a.Place(), b.Place()) }) {
		r := n.replicas[id]
		first, parts := id.In(k)
		switch _, high := r.Has(); {
		case parts == 1, parts == 0 && len(w.shards(s)[first].InSync) == 0:
		case parts == 0:
			r.See(fsm.Replicas{InSync: []uint64{0}}, n.store, nil)
			r.Release(replica.Leap{})
			delete(n.replicas, id)
		case high == 0 && !r.IsUnchecked():
			r.Retire()
			delete(n.replicas, id)
		default:
			w.splitReplica(n, r, replica.Split(id, k))
		}
	}
}

// crash ends a process. Some of its notes that are not on the disk survive.
func (w *world) crash(i, survive int) {
	n := w.nodes[i]
	if !n.up {
		return
	}
	n.disk.notes = slices.Clip(n.disk.notes[:min(n.synced-n.disk.first+survive, len(n.disk.notes))])
	n.up, n.synced, n.reads, n.writes = false, n.disk.end(), nil, nil
	w.load(n)
	w.counts.crashes++
	w.say("%s crashes", n.name)
}

// start begins a process. A store that has missed a process is a new one.
func (w *world) start(i int) {
	n := w.nodes[i]
	if n.up {
		return
	}
	w.process++
	_ = w.do(fsm.RegisterNode{Node: fsm.Node{Name: n.name, Incarnation: w.process}})
	attach := fsm.AttachStore{Node: n.name, Incarnation: w.process, Store: n.disk.id, Opened: n.disk.opened, Process: w.process}
	if attach.Store == "" || fsm.KindOf(w.do(attach)) == fsm.StaleRevision {
		w.stores++
		attach.Store, attach.Opened = fmt.Sprintf("s%d", w.stores), 0
		_ = w.do(attach)
	}
	st, has := w.newest().Stores.Get(attach.Store)
	if !has || st.Node != n.name {
		panic("the store was not attached")
	}
	n.up, n.store, n.disk.id, n.disk.opened = true, st.Number, st.ID, w.process
	w.load(n)
	n.view = len(w.states) - 1
	w.say("%s starts with store %d", n.name, n.store)
	w.seeRows(i, n.view, w.liar != "") // until a disk lies, the other rules must hold without the check
}

// check holds after each step: all who are in sync have what clients were told.
func (w *world) check() {
	s := w.newest()
	for shard, row := range w.shards(s) {
		gone := 0
		for _, store := range row.InSync {
			if at := slices.IndexFunc(append(slices.Clip(w.lost), w.liar), func(id string) bool { st, has := s.Stores.Get(id); return has && st.Number == store }); at >= 0 {
				gone++
			}
		}
		if len(row.InSync) > 0 && gone == len(row.InSync) {
			w.over = true // as many disks as replicas: that is a loss, and said to be one
			return
		}
		for _, n := range w.nodes {
			st, has := s.Stores.Get(n.disk.id)
			if !has || !slices.Contains(row.InSync, st.Number) || st.Opened > n.disk.opened {
				continue
			}
			for _, key := range keys {
				t := w.told[key]
				if t == nil || shardOf(s, key) != shard {
					continue
				}
				r := n.with(s, key)
				if n.disk.id == w.liar && (!n.up || r == nil || r.IsUnchecked()) {
					continue
				}
				if r == nil || r.IsStale() || w.top(r, key).at(t.depth) != t {
					w.fail("%s is in sync for shard %d without %s, which a client was told", n.name, shard, t)
				}
			}
		}
	}
}

// top is the newest entry that a replica has of a key, also if it was a deletion that is
// forgotten.
func (w *world) top(r *replica.Replica, key string) *ghost {
	return w.ghost(r, key, newestEntry(r, key))
}

func (w *world) ghost(r *replica.Replica, key string, e *replica.Entry) *ghost {
	if e != nil {
		return w.ghosts[written{key, e.Number}]
	}
	var last *ghost
	for _, g := range w.ghosts {
		if g.key == key && g.forgot && g.number <= r.Forgot() && (last == nil || last.number < g.number) {
			last = g
		}
	}
	return last
}
