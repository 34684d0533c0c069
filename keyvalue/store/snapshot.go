package store

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const (
	callSnapshot = "shard-snapshot"
	// pageBytes is about the size of one page of a shard, where each entry counts pageOverhead beside its key and value.
	pageBytes    = 512 << 10
	pageOverhead = 64
	// maxCursors bounds the shards that one store holds for readers, and cursorIdle how long it waits for one.
	maxCursors = 64
	cursorIdle = 5 * time.Minute
	// beyondEnd is an offset that closes a cursor.
	beyondEnd = math.MaxInt32
	// bulkAttempt bounds one call with a page, and bulkPatience all attempts for it.
	bulkAttempt  = 10 * time.Second
	bulkPatience = time.Minute
)

// ReadShard passes the values that a shard had at one moment to take, page by page, in the order of their revisions.
// Equal revisions of a multi keyspace are in one page. Only keys with the prefix are read. A change of the layout
// fails it only before the first page.
func (s *Store) ReadShard(ctx context.Context, k *fsm.Keyspace, shard int, prefix string, take func([]*Entry) error) error {
	return s.readPages(ctx, k, pageRequest{shard: shard, prefix: prefix}, take)
}

// readPages passes all pages of a request to take. It fills in the request's keyspace.
func (s *Store) readPages(ctx context.Context, k *fsm.Keyspace, q pageRequest, take func([]*Entry) error) error {
	shard := q.shard
	q.keyspace, q.generation, q.divided, q.id = k.ID, k.Generation, k.Shards, replica.IDOf(k, shard)
	holder := ""
	tried := 0

	locate := func(st *fsm.State, row fsm.Replicas) (string, error) {
		switch {
		case q.cursor != 0: // only that node has the rest, also if the layout has changed
			return holder, nil
		case k.Multi():
			holder = s.nearest(st, row, tried)
			tried++
		default:
			holder = st.NodeWith(row.Leader)
		}
		return holder, checkUnchanged(st, k)
	}

	for {
		page, err := s.callShard(ctx, k, shard, callSnapshot, q.encode(), locate)
		if err != nil {
			return err
		}
		if len(page.entries) > 0 {
			err = take(page.entries)
		}
		if !page.more {
			return err
		}

		q.cursor, _ = binary.Uvarint(page.raw)
		q.offset += len(page.entries)
		if err != nil {
			q.offset = beyondEnd
			_, _ = s.callBulk(context.WithoutCancel(ctx), holder, callSnapshot, q.encode()) // or the cursor expires
			return err
		}
	}
}

// callShard sends a request that may be repeated to the node that locate names, until one that serves the shard responds.
func (s *Store) callShard(ctx context.Context, k *fsm.Keyspace, shard int, method string, req []byte, locate func(*fsm.State, fsm.Replicas) (string, error)) (reply, error) {
	patient, cancel := context.WithTimeout(ctx, bulkPatience)
	defer cancel()

	for {
		st := s.cfg.Cluster.State()
		row, _ := st.ReplicasAt(k.Name, shard)
		node, err := locate(st, row)
		if err != nil {
			return reply{}, err
		}

		out, err := s.callBulk(patient, node, method, req)
		if err == nil && out.behind == 0 && !isTransient(out.err) {
			return out, out.err
		}

		if patient.Err() != nil || !s.again(patient, st, out.behind) {
			return reply{}, cmp.Or(ctx.Err(), out.err, errLeaderless(k, shard))
		}
	}
}

func isTransient(err error) bool {
	kind := fsm.KindOf(err)
	return (kind == fsm.Unavailable && !isLostValue(err) && !isOvertaken(err)) || kind == fsm.NoLeader
}

// checkUnchanged refuses a keyspace whose shard numbers mean something else in a later state.
func checkUnchanged(st *fsm.State, k *fsm.Keyspace) error {
	now, exists := st.Keyspaces.Get(k.Name)
	if st.Revision() < k.Revision || (exists && now.HasSameShards(k)) {
		return nil
	}
	return fsm.Errorf(fsm.Conflict, "keyspace", k.Name, "was resharded, replaced or deleted meanwhile").WithHint("try again")
}

// callBulk makes one call on the stream for large files.
func (s *Store) callBulk(ctx context.Context, node, method string, req []byte) (reply, error) {
	if node == "" {
		return reply{}, ErrNotSent
	}

	ctx, cancel := context.WithTimeout(ctx, bulkAttempt)
	defer cancel()
	raw, err := s.cfg.Cluster.CallFiles(ctx, node, method, req)
	if err != nil {
		return reply{}, err
	}
	return readReply(raw)
}

// pageRequest asks for a page of a shard. Without a cursor it fixes the moment.
type pageRequest struct {
	keyspace   uint64
	generation uint64
	divided    int
	shard      int
	id         replica.ID
	prefix     string
	cursor     uint64
	offset     int
	// isByDurableKey asks for the listing of [Store.ReadDurableShard].
	isByDurableKey bool
}

func (q *pageRequest) encode() (b []byte) {
	for _, n := range []uint64{q.keyspace, q.generation, uint64(q.divided), uint64(q.shard), q.id.Place(), q.cursor, uint64(q.offset)} {
		b = binary.AppendUvarint(b, n)
	}
	b = replica.AppendText(b, q.prefix)
	if q.isByDurableKey {
		b = append(b, 1)
	}
	return b
}

func readPageRequest(raw []byte) (q pageRequest, err error) {
	in := replica.Reader{B: raw}
	q.keyspace, q.generation = in.Uint(), in.Uint()
	q.divided, q.shard = int(in.Uint()), int(in.Uint())
	q.id = replica.IDAt(q.keyspace, in.Uint())
	q.cursor, q.offset = in.Uint(), int(in.Uint())
	q.prefix = string(in.Bytes())
	q.isByDurableKey = len(in.B) > 0 && in.Uint() == 1

	if in.Bad || q.offset < 0 {
		return q, errors.New("cannot decode request")
	}
	return q, nil
}

func (s *Store) serveSnapshot(ctx context.Context, raw []byte) ([]byte, error) {
	q, err := readPageRequest(raw)
	if err != nil {
		return nil, err
	}

	out := s.page(ctx, q)
	return appendReply(nil, &out), nil
}

func (s *Store) page(ctx context.Context, q pageRequest) reply {
	var all listing
	if q.cursor == 0 {
		var failure reply
		all, failure = s.entriesOf(ctx, q)
		if failure.err != nil || failure.behind != 0 {
			return failure
		}
	} else {
		all = s.cursors.get(q.cursor)
	}
	if q.offset > all.count || all.at == nil {
		s.cursors.close(q.cursor)
		all.close()
		return reply{err: fsm.Errorf(fsm.Conflict, "node", s.cfg.Node, "no longer has the copy of shard %d that was being read", q.shard).
			WithHint("it has restarted, or nothing was read for %s; try again", cursorIdle)}
	}

	page, err := all.pageAt(ctx, q.offset)
	if err != nil && q.cursor != 0 && isTransient(err) {
		return reply{err: err}
	}
	if err != nil || q.offset+len(page) == all.count {
		s.cursors.close(q.cursor)
		all.close()
		return reply{entries: page, err: err}
	}

	if q.cursor == 0 {
		q.cursor = s.cursors.open(all)
	}
	if q.cursor == 0 {
		all.close()
		return reply{err: fsm.Errorf(fsm.Unavailable, "node", s.cfg.Node, "serves %d exports and backups already", maxCursors)}
	}
	return reply{entries: page, more: true, raw: binary.AppendUvarint(nil, q.cursor)}
}

// listing is the values that a shard had at one moment, in the order of their revisions. It copies them page by page.
type listing struct {
	count int
	at    func(index int) item
	table frozenTable
}

func (l listing) pageAt(ctx context.Context, offset int) ([]*Entry, error) {
	var page []item
	bytes := 0
	for index := offset; index < l.count; index++ {
		i := l.at(index)
		if bytes >= pageBytes && i.Number != page[len(page)-1].Number {
			break
		}

		page = append(page, i)
		bytes += pageOverhead + i.Len()
	}
	return l.table.load(ctx, page...)
}

func (l listing) close() {
	if l.table.release != nil {
		l.table.release()
	}
}

// entriesOf lists the values of a shard.
func (s *Store) entriesOf(ctx context.Context, q pageRequest) (all listing, failure reply) {
	e := s.engine.Load()
	if e == nil {
		return all, reply{behind: 1}
	}
	own := e.shard(q.id)
	if own == nil {
		return all, e.behind()
	}

	own.mu.Lock()
	isMulti := own.multi != nil
	own.mu.Unlock()

	if !isMulti {
		frozen, behind, err := s.freeze(ctx, q.keyspace, q.generation, q.divided, q.shard)
		if err != nil || frozen[0] == nil {
			return all, reply{err: err, behind: max(1, behind)}
		}
		if q.isByDurableKey {
			return frozen[0].table.listDurable(q.prefix, frozen[0].now), reply{}
		}
		return frozen[0].table.list(q.prefix, frozen[0].now), reply{}
	}

	// A copy that is cut off, or was until now, may lack writes of any age.
	if e.follows(ctx) != nil || !e.catchUp(ctx, own) || !own.lockToList(ctx) {
		return all, e.behind()
	}
	defer own.mu.Unlock()
	count, entryAt := own.multi.ByRevision(q.prefix, e.cluster.Now().UnixMilli())
	at := func(index int) item { return replica.ItemOf(entryAt(index)) }
	return listing{count: count, at: at, table: frozenTable{e: e}}, reply{}
}

// cursors are the shards that readers have begun.
type cursors struct {
	mu   sync.Mutex
	byID map[uint64]*cursor
}

type cursor struct {
	entries listing
	expiry  *time.Timer
}

// open returns the ID of a new cursor, or 0 if there are too many.
func (c *cursors) open(entries listing) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.byID) >= maxCursors {
		return 0
	}
	if c.byID == nil {
		c.byID = map[uint64]*cursor{}
	}

	id := rand.Uint64() | 1 // no ID of an earlier process
	c.byID[id] = &cursor{entries: entries, expiry: time.AfterFunc(cursorIdle, func() { c.close(id) })}
	return id
}

func (c *cursors) get(id uint64) listing {
	c.mu.Lock()
	defer c.mu.Unlock()
	open := c.byID[id]
	if open == nil {
		return listing{}
	}

	open.expiry.Reset(cursorIdle)
	return open.entries
}

func (c *cursors) close(id uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if open := c.byID[id]; open != nil {
		open.expiry.Stop()
		open.entries.close()
		delete(c.byID, id)
	}
}
