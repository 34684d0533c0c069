package store

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// retryEvery is the pause before a node is asked again that could not be reached.
const retryEvery = 20 * time.Millisecond

// readAttempt is how long one node may take to answer a read.
const readAttempt = 400 * time.Millisecond

// surveyAttempt is the same for a survey, which may add up many entries, and waits for commits in all shards of a node.
const surveyAttempt = 2 * time.Second

// maxTimeout bounds a request whose client has no limit.
const maxTimeout = 30 * time.Second

// smallEncoding is the first capacity of the buffers of forwarded requests and their replies. Most fit.
const smallEncoding = 256

// MaxValue is the size of the largest value.
const MaxValue = 1 << 20

// Value is what a key has.
type Value struct {
	Key   string
	Value []byte
	// Revision is that of the write. Each later write of the key has a higher one.
	Revision uint64
	// Expires is when the value is deleted; zero for never.
	Expires time.Time
}

func valueOf(e *Entry) Value {
	v := Value{Key: e.Key, Value: []byte(e.Value), Revision: uint64(e.Revision())}
	if e.At != 0 && !e.Deleted {
		v.Expires = time.UnixMilli(e.At).UTC()
	}
	return v
}

// Get returns the value of a key; it has no revision if there is none. It reflects every write that was
// acknowledged before.
func (s *Store) Get(ctx context.Context, keyspace, key string) (Value, error) {
	return s.one(ctx, keyspace, &request{op: opGet, key: key})
}

// Put writes a value and returns its revision. With a time to live above 0 it is deleted after that. With
// a condition it is refused unless the value has that revision; 0 stands for no value.
func (s *Store) Put(ctx context.Context, keyspace, key string, value []byte, ttl time.Duration, condition *uint64) (Value, error) {
	if len(value) > MaxValue {
		return Value{}, fsm.Errorf(fsm.TooLarge, "", "", "the value is %d bytes long; at most %d are allowed", len(value), MaxValue)
	}
	return s.one(ctx, keyspace, &request{op: opPut, key: key, value: string(value), ttl: ttl, condition: condition})
}

// Delete deletes a key. What it returns has no revision if there was none.
func (s *Store) Delete(ctx context.Context, keyspace, key string, condition *uint64) (Value, error) {
	return s.one(ctx, keyspace, &request{op: opDelete, key: key, condition: condition})
}

func (s *Store) one(ctx context.Context, keyspace string, r *request) (Value, error) {
	if !utf8.ValidString(r.key) {
		return Value{}, fsm.Errorf(fsm.Invalid, "", "", "the key is not valid UTF-8")
	}
	out := s.sendOne(ctx, keyspace, r)
	if out.err != nil || len(out.entries) == 0 {
		return Value{}, out.err
	}
	return valueOf(out.entries[0]), nil
}

// Command is a request that [Config.Commands] carries out at the leader of a shard.
type Command struct {
	Key   string // one of the shard's; if it is empty, Shard counts
	Shard int
	Text  string
	Reads bool // it changes nothing
	// Keyspace is the ID of the keyspace for which the command was made: a later one of the name may have other shards.
	Keyspace uint64
	// Shards is how many the keyspace had when the command was made for one of them. Only a command for one key needs none:
	// it finds the key's shard in any layout.
	Shards int
	// Generation is that of the keyspace's layout then. It counts only with Shards.
	Generation uint64
}

// Answer is what a command has returned, or why it was not carried out.
type Answer struct {
	Text []byte
	Err  error
	// IsOutdated says that nothing was done, because the command, or one before it in the list, was made for another layout.
	IsOutdated bool
}

// commandRequest is the request for a [Command], with the memory for its list of shards.
type commandRequest struct {
	request
	shard [1]int
}

// Do has commands carried out by the leaders of their shards, in order for each shard.
func (s *Store) Do(ctx context.Context, keyspace string, list ...Command) []Answer {
	all, requests, replies := commandScratch.borrow(len(list)), listScratch.borrow(len(list)), replyScratch.borrow(len(list))
	defer commandScratch.release(all)
	defer listScratch.release(requests)
	defer replyScratch.release(replies)

	for i, c := range list {
		r := &(*all)[i]
		r.shard[0] = c.Shard
		r.request = request{op: opChange, keyspace: c.Keyspace, among: c.Shards, generation: c.Generation, shards: r.shard[:], key: c.Key, value: c.Text}
		if c.Reads {
			r.op = opRead
		}
		(*requests)[i] = &r.request
	}

	s.send(ctx, keyspace, *requests, *replies)

	out := make([]Answer, len(list))
	for i, r := range *replies {
		out[i] = Answer{Text: r.raw, Err: r.err, IsOutdated: r.isOutdated}
	}
	return out
}

// errWaits marks a request that has no answer yet.
var errWaits = errors.New("the request is waiting")

func (s *Store) sendOne(ctx context.Context, keyspace string, r *request) reply {
	out := make([]reply, 1)
	s.send(ctx, keyspace, []*request{r}, out)
	return out[0]
}

// send has requests carried out by the leaders of their shards, whoever these are, and puts their replies into out.
// For each shard that happens in the order of the list.
func (s *Store) send(ctx context.Context, keyspace string, list []*request, out []reply) {
	defer s.failures.note(ctx, out)
	for i := range out {
		out[i].err = errWaits
	}
	for {
		st := s.cfg.Cluster.State()
		k, err := s.keyspace(ctx, st, keyspace)
		if err == nil {
			err = offered(k, list)
		}
		if err != nil {
			fail(out, func(*request) error { return err }, list)
			return
		}

		refuseOutdated(k, list, out)
		s.round(ctx, st, k, list, out)
		if k.Multi() {
			s.order.record(list, out)
		}
		if slices.ContainsFunc(out, reply.waits) {
			failOvertaken(list, out)
		}
		if !slices.ContainsFunc(out, reply.waits) {
			return
		}

		behind := uint64(0)
		for _, o := range out {
			behind = max(behind, o.behind)
		}
		if !s.again(ctx, st, behind) {
			fail(out, func(r *request) error { return errLeaderless(k, r.shards[0]) }, list)
			return
		}
	}
}

func (r reply) waits() bool { return r.err == errWaits }

// refuseOutdated answers the first waiting request that was made for another layout, and all that wait behind it. So the
// caller can make them anew, and keep their order.
func refuseOutdated(k *fsm.Keyspace, list []*request, out []reply) {
	var err error
	for i, r := range list {
		if !out[i].waits() {
			continue
		}

		if err == nil && r.isOutdated(k) {
			err = fsm.Errorf(fsm.Unavailable, "keyspace", k.Name, "was resharded").WithHint("try again")
		}
		if err != nil {
			out[i] = reply{err: err, isOutdated: true}
		}
	}
}

// failOvertaken answers requests that wait although a later one has, or may have, changed their shard: they must not take
// effect, or be answered, after that.
func failOvertaken(list []*request, out []reply) {
	if len(list) == 1 {
		return
	}
	changed := map[replica.ID]bool{}
	for i := len(list) - 1; i >= 0; i-- {
		r := list[i]
		if out[i].err != errWaits {
			if !r.reads() && len(r.shards) > 0 && !out[i].isOutdated {
				changed[r.id] = true
			}
		} else if changed[r.id] {
			out[i] = reply{err: fsm.Errorf(fsm.UnknownOutcome, "", "", "the request was overtaken by a later request during a shard leader change")}
		}
	}
}

// fail answers the requests that still wait.
func fail(out []reply, why func(*request) error, list []*request) {
	for i := range out {
		if out[i].err == errWaits {
			out[i] = reply{err: why(list[i])}
		}
	}
}

// round sends each request that waits to the node that should lead its shard, one call to each node.
func (s *Store) round(ctx context.Context, st *fsm.State, k *fsm.Keyspace, list []*request, out []reply) {
	same := true // all requests go to one node
	for i, r := range list {
		if out[i].err == errWaits {
			var err error
			if r.node, err = s.address(st, k, r); err != nil {
				out[i] = reply{err: err}
			}
		}
		same = same && out[i].err == errWaits && r.node == list[0].node
	}
	if same {
		if r := list[0]; r.op == opDurable && !r.reads() && r.node != s.cfg.Node {
			var cancel context.CancelFunc
			ctx, cancel = untilDropped(ctx, s.cfg.Cluster, k.Name, r.id, r.node)
			defer cancel()
		}
		s.ask(ctx, list[0].node, list, out)
		return
	}
	var wg sync.WaitGroup
	for node, places := range placesByNode(list, out) {
		wg.Go(func() {
			part := make([]*request, len(places))
			for n, i := range places {
				part[n] = list[i]
			}
			replies := make([]reply, len(part))
			s.ask(ctx, node, part, replies)
			for n, r := range replies {
				out[places[n]] = r
			}
		})
	}
	wg.Wait()
}

// placesByNode returns the places of the waiting requests that each node gets. All requests for a shard follow the first
// one, and so keep their order if this node has gained or lost the shard while they were being addressed.
func placesByNode(list []*request, out []reply) map[string][]int {
	places := map[string][]int{}
	nodeOf := map[replica.ID]string{}
	for i, r := range list {
		if !out[i].waits() {
			continue
		}

		node, isChosen := nodeOf[r.id]
		if !isChosen {
			node = r.node
			nodeOf[r.id] = node
		}
		places[node] = append(places[node], i)
	}
	return places
}

// address writes on a request which shard it is for, and returns the node that should lead that. If all replicas take
// writes, it is another one with each attempt.
func (s *Store) address(st *fsm.State, k *fsm.Keyspace, r *request) (node string, err error) {
	if r.keyspace != 0 && r.keyspace != k.ID {
		return "", fsm.Errorf(fsm.Unavailable, "keyspace", k.Name, "was deleted and recreated").WithHint("try again")
	}
	if r.key != "" || len(r.shards) == 0 {
		shard, err := sharding.ShardOf(k, r.key)
		if err != nil {
			return "", err
		}
		if len(r.shards) != 1 {
			r.shards = make([]int, 1)
		}
		r.shards[0] = shard
	}
	if len(r.value) > maxWriteBytes {
		return "", fsm.Errorf(fsm.TooLarge, "", "", "the request is %d bytes long; at most %d are allowed", len(r.value), maxWriteBytes)
	}
	r.keyspace, r.id = k.ID, replica.IDOf(k, r.shards[0])
	if k.Multi() && !r.reads() {
		r.floor = s.order.floor(r)
	}
	if e := s.engine.Load(); e != nil {
		if own := e.shard(r.id); own != nil && own.leads.Load() {
			return s.cfg.Node, nil
		}
	}
	row, _ := st.ReplicasAt(k.Name, r.shards[0])
	if k.Multi() {
		r.tried++
		return s.nearest(st, row, r.tried-1), nil
	}
	return st.NodeWith(row.Leader), nil
}

// Keyspace returns a keyspace whose data the nodes keep.
func (s *Store) Keyspace(ctx context.Context, name string) (*fsm.Keyspace, error) {
	return s.keyspace(ctx, s.cfg.Cluster.State(), name)
}

// keyspace finds a keyspace. That one does not exist is said by the newest state only.
func (s *Store) keyspace(ctx context.Context, st *fsm.State, name string) (*fsm.Keyspace, error) {
	k, has := st.Keyspaces.Get(name)
	if !has {
		newest, err := s.cfg.Cluster.StrongState(ctx)
		if err != nil {
			return nil, err
		}
		if k, err = newest.Keyspaces.Lookup(name); err != nil {
			return nil, err
		}
	}
	if k.IsDurableMap() {
		return nil, fsm.Errorf(fsm.Conflict, "keyspace", name, "is a shard map, and stores no data").
			WithHint("the durable keys of group %s are in keyspace %s", k.Durable, fsm.DurableDataName(k.Durable))
	}
	if k.HasOwners() {
		return nil, fsm.Errorf(fsm.Conflict, "keyspace", name, "stores its data on the instances of group %s", k.Owners).
			WithHint("send the request to the key's owner: paceline keyspace lookup %s KEY", name)
	}
	if err := k.CheckNotStaged(); err != nil {
		return nil, err
	}
	return k, nil
}

// again returns when the state may say something else about who leads, and false when ctx has ended.
func (s *Store) again(ctx context.Context, st *fsm.State, behind uint64) bool {
	if behind > st.Index() {
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if _, err := s.cfg.Cluster.WaitIndex(short, behind); err == nil {
			return true
		}
	}
	if behind != 0 && s.cfg.Cluster.Now().Sub(st.Time()) < retryEvery { // the new leader is about to see this state
		return async.Sleep(ctx, heldPause)
	}
	return async.Sleep(ctx, retryEvery)
}

func errLeaderless(k *fsm.Keyspace, shard int) error {
	return fsm.Errorf(fsm.NoLeader, "", "", "shard %d of keyspace %s has no reachable leader", shard, k.Name).
		WithHint("see `paceline keyspace status %s`", k.Name)
}

// ask sends requests to a node, and puts their replies into out; "" is a node that cannot be reached. Those that may
// be sent again wait.
func (s *Store) ask(ctx context.Context, node string, list []*request, out []reply) {
	if e := s.engine.Load(); node == s.cfg.Node && e != nil {
		e.do(ctx, list, out)
		for i := range out {
			if out[i].behind != 0 {
				out[i].err = errWaits
			}
		}
		return
	}
	if !slices.ContainsFunc(list, func(r *request) bool { return !r.reads() }) { // others may be asked
		attempt := readAttempt
		if len(list) == 1 && list[0].op == opSurvey {
			attempt = surveyAttempt
		}

		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, attempt)
		defer cancel()
	}
	clear(out)
	now, size := 0, 0 // so many fit into one call; the others wait
	for ; now < len(list) && (now == 0 || size < maxAnswerBytes); now++ {
		size += len(list[now].key) + len(list[now].value)
	}
	answers, err := s.call(ctx, node, list[:now])
	for i, r := range list {
		switch {
		case i >= now, errors.Is(err, ErrNotSent):
			out[i].err = errWaits
		case err == nil:
			if out[i] = answers[i]; out[i].behind != 0 {
				out[i].err = errWaits
			}
		case !r.reads(): // also when the answer was too large to be sent
			out[i].err = errUnknown()
		case errors.Is(err, ErrNoAnswer), errors.Is(err, context.DeadlineExceeded):
			out[i].err = errWaits
		default:
			out[i].err = err
		}
	}
}

// call sends requests to another node. The error counts for all of them.
func (s *Store) call(ctx context.Context, node string, list []*request) ([]reply, error) {
	if node == "" {
		return nil, ErrNotSent
	}
	timeout := maxTimeout
	if until, has := ctx.Deadline(); has {
		timeout = time.Until(until)
	}
	var spare [smallEncoding]byte
	raw := binary.AppendUvarint(make([]byte, 0, smallEncoding), uint64(max(0, timeout)))
	for _, r := range list {
		raw = replica.AppendText(raw, appendRequest(spare[:0], r))
	}
	answer, err := s.cfg.Cluster.Call(ctx, node, callKeys, raw)
	if err != nil {
		return nil, err
	}
	out := make([]reply, len(list))
	in := replica.Reader{B: answer}
	for i := range out {
		if out[i], err = readReply(in.Bytes()); err != nil {
			return nil, ErrNoAnswer // it may have done all of it
		}
	}
	return out, nil
}

// serveKeys answers the requests of another node.
func (s *Store) serveKeys(ctx context.Context, raw []byte) ([]byte, error) {
	in := replica.Reader{B: raw}
	ctx, cancel := context.WithTimeout(ctx, min(time.Duration(in.Uint()), maxTimeout))
	defer cancel()
	var list []*request
	for len(in.B) > 0 {
		r, err := readRequest(in.Bytes(), s.hook)
		if err != nil {
			return nil, err
		}
		r.isForwarded = true
		list = append(list, r)
	}
	out := slices.Repeat([]reply{{behind: 1}}, len(list))
	if e := s.engine.Load(); e != nil {
		e.do(ctx, list, out)
	}
	var spare [smallEncoding]byte
	b := make([]byte, 0, smallEncoding)
	for i := range out {
		b = replica.AppendText(b, appendReply(spare[:0], &out[i]))
	}
	return b, nil
}
