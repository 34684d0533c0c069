package store

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/multi"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const (
	callMulti = "shard-multi"
	// maxAsked is about how many shards one call asks for.
	maxAsked = 4096
	// comeBack is how long a node that was away keeps the shards that it should not have any more.
	comeBack = 5 * time.Second
	// tendMultiEvery is how often the copies of a shard compare what they have, if one may lack something.
	tendMultiEvery = 250 * time.Millisecond
)

// merged is a shard's copy to which all replicas take writes. All that it has is sure to stay, unless a later write comes.
type merged struct {
	*multi.Copy
	wrote bool // there are writes of which the others were not told
	// backlog is by how many bytes writes here have grown the shard since the others last had all of it.
	backlog int64
	// currentAt is when the copy last had all that another one had.
	currentAt time.Time
	// unsaved is the last failure of [engine.saveObsolete], until the copy has dropped those values.
	unsaved unsaved
	// isSaving is set while obsolete values are saved. No other answer is taken meanwhile, because it would save them again.
	isSaving bool
}

// Note implements [multi.Journal].
func (j multiJournal) Note(_ replica.ID, ch multi.Change) uint64 {
	j.recount()
	return j.w.noteMulti(j.shard, ch)
}

type multiJournal struct{ *shard }

// merge makes a shard one to which all replicas take writes.
func (s *shard) merge() {
	if s.multi == nil {
		s.multi = &merged{Copy: multi.New(s.id, multiJournal{s}, replica.Limits{Entries: 1 << 14, Bytes: 256 << 10, Kept: 256 << 10})}
	}
}

func (e *engine) replayMulti(record []byte, at uint64) error {
	return multi.ReadNotes(record, func(id replica.ID, ch multi.Change) error {
		s := e.make(id)
		s.merge()
		s.multi.Replay(ch)
		s.multi.DropHistory()
		s.needs = ch.After(s.needs, at)
		return nil
	})
}

// seeMulti takes the row of a shard, whose lock the caller has.
func (e *engine) seeMulti(st *fsm.State, s *shard, row fsm.Replicas) {
	s.merge()
	s.multi.SetTime(e.cluster.Now().UnixMilli())
	s.multi.See(row, e.number, e.members(st, row), st.Revision())
}

// members returns the stores that have a shard, or should have it.
func (e *engine) members(st *fsm.State, row fsm.Replicas) (list []multi.Member) {
	target := map[uint64]bool{}
	for _, node := range row.Target {
		if store, has := st.StoreOn(node); has {
			list = append(list, multi.Member{Store: store.Number, Since: store.Since, Target: true})
			target[store.Number] = true
		}
	}
	for _, number := range row.InSync {
		if target[number] {
			continue
		}
		m := multi.Member{Store: number, Lost: true}
		for _, store := range st.Stores.All() {
			if store.Number == number {
				m.Since = store.Since
				m.Lost = e.cluster.State().GivenUp(store, e.cluster.Now()) // st is not renewed when only a node changes
			}
		}
		list = append(list, m)
	}
	return list
}

// syncedMulti says that the notes of a shard up to a place are on the disk. The others hear of new writes at once.
func (e *engine) syncedMulti(s *shard, place uint64) {
	if s.multi.Synced(place); !s.multi.wrote {
		return
	}
	s.multi.wrote = false
	st := e.seen.Load()
	for _, store := range s.multi.Others() {
		if node := st.NodeWith(store); node != "" {
			e.linkFor(node, multiLink).add(s)
		}
	}
}

// exchangeMulti asks the store of a node what shards here lack.
func (e *engine) exchangeMulti(ctx context.Context, l *link) error {
	list, store := l.take(), e.storeOn(l.node)
	if store == 0 || len(list) == 0 {
		return nil
	}
	if len(list) > maxAsked {
		l.add(list[maxAsked:]...)
		list = list[:maxAsked]
	}
	asked := map[replica.ID]*shard{}
	var questions []*multi.Message
	for _, s := range list {
		s.mu.Lock()
		if time.Since(s.multi.unsaved.at) >= saveAgainAfter {
			s.multi.Seen(e.seen.Load().Revision())
			questions = append(questions, s.multi.Ask(store))
			asked[s.id] = s
		}
		s.mu.Unlock()
	}
	raw, err := e.encodeMulti(ctx, questions)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	raw, err = e.cluster.CallData(ctx, l.node, callMulti, raw)
	var answers []*multi.Message
	if err == nil {
		answers, err = multi.ReadMessages(raw)
	}
	for _, a := range answers {
		s := asked[a.Shard()]
		if s == nil {
			continue
		}
		delete(asked, a.Shard())
		if e.takeAnswer(s, a, store) {
			l.add(s)
		}
	}
	for _, s := range asked { // there was no room for an answer, or none came
		if err == nil {
			l.add(s)
			continue
		}
		s.mu.Lock()
		s.multi.Silent(store)
		s.mu.Unlock()
	}
	return err
}

// takeAnswer gives a copy the answer of a store, and reports whether to ask that store again at once.
func (e *engine) takeAnswer(s *shard, a *multi.Message, store uint64) (again bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.multi.isSaving || !e.saveObsolete(s, a) {
		return false // tendMulti asks again
	}

	e.readiness.noteCopying(s.multi.Row())
	s.multi.Take(a)
	if s.multi.Completes(a) {
		s.multi.currentAt = time.Now()
		s.multi.unsaved = unsaved{}
	}
	return s.multi.Lacks(store) && !a.Refused() // tendMulti retries after a refusal
}

// encodeMulti returns messages when what they say is on the disk.
func (e *engine) encodeMulti(ctx context.Context, list []*multi.Message) (b []byte, err error) {
	if err := e.writer.flush(ctx); err != nil {
		return nil, err
	}
	for _, m := range list {
		s := e.shard(m.Shard())
		if s == nil { // there is no such keyspace any more, or none yet
			b = multi.AppendMessage(b, m)
			continue
		}
		s.mu.Lock()
		may := s.multi == nil || s.multi.MayLeave(m)
		s.mu.Unlock()
		if may {
			b = multi.AppendMessage(b, m)
		}
	}
	return b, nil
}

// serveMulti answers the questions of another store.
func (s *Store) serveMulti(ctx context.Context, raw []byte) ([]byte, error) {
	e := s.engine.Load()
	if e == nil {
		return nil, errClosed()
	}
	list, err := multi.ReadMessages(raw)
	if err != nil {
		return nil, err
	}
	var answers []*multi.Message
	bytes := 0
	for _, m := range list {
		if bytes > batchBytes {
			break // the others are asked again
		}
		s := e.shard(m.Shard())
		if s == nil || s.multi == nil {
			answers = append(answers, m.Refuse())
			continue
		}
		s.mu.Lock()
		s.multi.Seen(e.seen.Load().Revision())
		a := s.multi.Answer(m)
		lacks := s.multi.Lacks(m.From())
		s.mu.Unlock()
		answers, bytes = append(answers, a), bytes+a.Size()
		if node := e.seen.Load().NodeWith(m.From()); lacks && node != "" {
			e.linkFor(node, multiLink).add(s)
		}
	}
	return e.encodeMulti(ctx, answers)
}

// tendMulti has the copies of shards compare what they have, and closes the gap between the stores that have them and those
// that should, until ctx ends.
func (e *engine) tendMulti(ctx context.Context) {
	ctx = fsm.WithActor(ctx, "store of "+e.node)
	for async.Tick(ctx, tendMultiEvery) {
		st, changes, drops := e.compareAll()
		if drops { // by an old state, a node that has returned may seem given up, and it would lose its last writes
			if _, err := e.cluster.StrongState(ctx); err != nil {
				continue
			}
			st, changes, _ = e.compareAll()
		}
		if len(changes) > 0 && e.writer.flush(ctx) == nil { // what another store is to delete is here, and stays
			e.propose(ctx, st, changes)
		}
	}
}

// compareAll compares all shards by the state that was seen last. It returns the changes by keyspace, and whether one drops a store.
func (e *engine) compareAll() (st *fsm.State, changes map[uint64][]fsm.ReplicaChange, drops bool) {
	e.seeing.Lock()
	defer e.seeing.Unlock()

	st, changes = e.seen.Load(), map[uint64][]fsm.ReplicaChange{}
	now := e.cluster.Now().UnixMilli()
	e.each(func(s *shard) {
		if s.multi == nil {
			return
		}
		s.multi.SetTime(now)
		if c, due := e.compare(st, s); due {
			changes[s.id.Keyspace] = append(changes[s.id.Keyspace], c)
			drops = drops || c.Drop != 0
		}
	})
	return st, changes, drops
}

// compare asks the other stores with a shard if one may lack something, and returns the next change of the shard's row. The caller has
// the shard's lock, and that of [engine.see].
func (e *engine) compare(st *fsm.State, s *shard) (c fsm.ReplicaChange, due bool) {
	c, due = s.multi.Next()
	if row := s.multi.Row(); len(row.InSync) > len(row.Target) || c.Drop != 0 { // a store may have been away for too long, or be back
		s.multi.See(row, e.number, e.members(st, row), st.Revision())
		c, due = s.multi.Next()
	}
	for _, store := range s.multi.Others() {
		if node := st.NodeWith(store); node != "" && s.multi.ShouldAsk(store) {
			e.linkFor(node, multiLink).add(s)
		}
	}
	if c.Drop != 0 {
		// A node that has just come back gets its place in the plan again.
		n, has := st.Nodes.Get(st.NodeWith(c.Drop))
		due = due && !(has && n.State == fsm.NodeStateReady && e.cluster.Now().Sub(n.Since) < comeBack)
	}
	return c, due
}

// beginMulti carries out a request in a shard to which all replicas take writes.
func (e *engine) beginMulti(ctx context.Context, s *shard, b *begun) {
	r, tx := b.request, &b.tx
	if !r.reads() {
		e.awaitBacklog(ctx)
		e.awaitOrigin(ctx, s)
	}
	if !r.reads() && e.writer.waitRoom(ctx) != nil {
		b.reply = e.behind()
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.multi.Serves() || !r.reads() && !s.multi.TakesWrites() || r.isAbandoned(ctx) {
		b.reply = e.behind()
		return
	}

	b.merged = true
	e.apply(s, b, r.reads())
	e.space.admit(s, b)
	e.admit(s, b)
	if len(tx.writes) > 0 {
		s.multi.Seen(e.seen.Load().Revision())
		s.multi.WriteAfter(tx.now, r.floor, tx.writes...)
		s.multi.wrote = true
		if r.op == opChange { // the sender needs the number as the floor of its next write
			b.entries = []*Entry{{Number: tx.writes[0].Number}}
		}
	}
	b.onDisk = s.multi.OnDisk()
}

// lockToList locks a shard whose values may be listed here. Otherwise it returns false.
func (s *shard) lockToList(ctx context.Context) bool {
	if s.multi == nil {
		return s.lockAsLeader(ctx)
	}
	s.mu.Lock()
	if !s.multi.Serves() {
		s.mu.Unlock()
		return false
	}
	return true
}

// speaks reports whether this store answers for all that have the shard when somebody asks how large it is.
func (s *shard) speaks() bool {
	if s.multi != nil {
		return s.multi.Serves() && s.multi.Row().Leader == s.multi.Store()
	}
	return s.Leads()
}

// size is how many values a shard has, and their bytes with a fixed overhead for each, from which disk space is estimated.
func (s *shard) size() (keys, bytes int) {
	if s.multi != nil {
		return s.multi.Values(), s.multi.Bytes()
	}
	return s.Values(), s.Bytes()
}

// has tells which store has most of a shard, after the rows were lost.
func (s *shard) has() (epoch uint64, high replica.Number) {
	if s.multi != nil {
		return 0, s.multi.Clock()
	}
	return s.Has()
}

// Behind returns for each node in how many shards of a keyspace it is not known to have all writes yet.
func (s *Store) Behind(ctx context.Context, keyspace uint64) map[string]int {
	out := map[string]int{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, st := range s.cfg.Cluster.State().Stores.All() {
		if st.Node == "" {
			continue
		}
		wg.Go(func() {
			part, err := callBehind.Ask(ctx, s.cfg.Cluster.Call, st.Node, keyspace)
			if err != nil {
				return // another node answers for its shards soon
			}
			mu.Lock()
			defer mu.Unlock()
			for node, n := range part {
				out[node] += n
			}
		})
	}
	wg.Wait()
	return out
}

// serveBehind answers for the shards whose row this store looks after.
func (s *Store) serveBehind(_ context.Context, keyspace uint64) (map[string]int, error) {
	e := s.engine.Load()
	if e == nil {
		return nil, errClosed()
	}
	out := map[string]int{}
	st := e.seen.Load()
	e.each(func(s *shard) {
		if s.id.Keyspace != keyspace || s.multi == nil || !s.speaks() {
			return
		}
		for _, store := range s.multi.Others() {
			if node := st.NodeWith(store); node != "" && s.multi.Ahead(store) {
				out[node]++
			}
		}
	})
	return out, nil
}
