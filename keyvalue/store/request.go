package store

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/logged"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// operation is what a request asks for.
type operation byte

const (
	opGet operation = iota + 1
	opPut
	opDelete
	opList
	// opRead and opChange are carried out by [Config.Commands].
	opRead
	opChange
	// opDurable is a step on a durable key, which the [hook] carries out. Its key is the name of the head.
	opDurable
	// opSurvey is a read of several shards, which the [hook] carries out.
	opSurvey
	// opStep is a step of a turn. Its key is the name of the head too, and it never leaves its node.
	opStep
)

// hasShards reports whether a request lists several shards.
func (op operation) hasShards() bool { return op == opList || op == opSurvey }

// isHooked reports whether a request between nodes ends with one for the [hook].
func (op operation) isHooked() bool { return op == opDurable || op == opSurvey }

// request goes to the leader of a shard; a list or a survey goes to the leader of several.
type request struct {
	op         operation
	keyspace   uint64
	shards     []int // the number of its shard, which only the sender knows
	id         replica.ID
	listed     []replica.ID // the shards of a list or a survey
	among      int          // how many shards the keyspace must still have when the request is sent; 0 for any number
	generation uint64       // that it must still have, unless among is 0
	key        string       // of a list: a prefix
	value      string       // of a command: all of it
	ttl        time.Duration
	// condition, when not nil, is the revision that the value must have; 0 for none.
	condition *uint64
	after     string // what a list begins behind
	limit     int
	// floor is the number that a write to a multi keyspace has to exceed; see [writeOrder].
	floor replica.Number
	tried int    // how many nodes were asked, if any replica may answer
	node  string // to which it goes in this round
	// isForwarded says that another node has sent it.
	isForwarded bool
	// hooked is the request of opDurable, opSurvey or opStep. hasNewestState says that its leader has caught up with the cluster for it.
	hooked         hookedRequest
	hasNewestState bool
	// isFollowed says that another write to its key is about to come; see [linger].
	isFollowed bool
	// loads has what its leader has read from the log for it; see [engine.withValues].
	loads *logged.Reads
}

// isAbandoned reports whether a forwarded request has timed out, or its stream has ended. Its sender has given up on it, and later writes
// may have come by another route. A write has to ask with the shard's lock, so that it cannot follow one of those.
func (r *request) isAbandoned(ctx context.Context) bool {
	return r.isForwarded && ctx.Err() != nil
}

// reads reports whether a request changes nothing, so that it can be sent again.
func (r *request) reads() bool {
	if r.hooked != nil {
		return r.hooked.Reads()
	}
	return r.op == opGet || r.op == opList || r.op == opRead
}

// isOutdated reports whether a request was made for another layout of a keyspace.
func (r *request) isOutdated(k *fsm.Keyspace) bool {
	isOfKeyspace := r.keyspace == 0 || r.keyspace == k.ID
	return r.among != 0 && isOfKeyspace && (r.among != k.Shards || r.generation != k.Generation)
}

// apply carries out a request in a shard.
func (r *request) apply(tx *Tx, commands Commands) (out reply) {
	if r.op == opRead || r.op == opChange {
		out.raw = commands.Apply(tx, r.value)
		return out
	}
	old, revision := tx.Get(r.key), uint64(0)
	if old != nil {
		revision = uint64(old.Revision())
	}
	condition := r.condition
	if condition != nil && *condition != 0 && revision == 0 {
		condition = new(uint64(fsm.AnyRevision)) // it does not exist
	}
	out.err = fsm.CheckRevision("key", r.key, condition, revision)
	if refused := (*fsm.Error)(nil); old != nil && errors.As(out.err, &refused) { // it may be somebody's lock
		out.err = refused.WithHint("another client has written this key; read it again before overwriting it")
	}
	switch {
	case out.err != nil:
	case r.op == opPut:
		expires := int64(0)
		if r.ttl > 0 {
			expires = tx.now + max(1, r.ttl.Milliseconds())
		}
		out.entries = []*Entry{tx.Put(r.key, r.value, expires)}
	case r.op == opDelete && tx.merges: // another node may have a value that this one does not know yet
		out.entries = []*Entry{tx.Delete(r.key)}
	case old == nil:
	case r.op == opDelete:
		out.entries = []*Entry{tx.Delete(r.key)}
	default:
		out.entries = []*Entry{old}
	}
	return out
}

// reply answers a request.
type reply struct {
	entries []*Entry
	raw     []byte
	err     error
	// behind says that another store leads, as the state of an index has it. Nothing was done.
	behind uint64
	// more says that a list has ended early, because it was too large.
	more bool
	// isOutdated becomes [Answer.IsOutdated]. The sender sets it.
	isOutdated bool
}

// size is about what the answer takes.
func (r *reply) size() int {
	bytes := len(r.raw)
	for _, e := range r.entries {
		bytes += len(e.Key) + len(e.Value)
	}
	return bytes
}

func appendRequest(b []byte, r *request) []byte {
	b = append(b, byte(r.op))
	// A write sends its floor in the place of a list's limit, where nodes that know no floors ignore it.
	bound := uint64(r.floor)
	if r.op == opList {
		bound = uint64(r.limit)
	}
	ids := r.listed
	if !r.op.hasShards() {
		ids = []replica.ID{r.id}
	}
	for _, n := range []uint64{r.keyspace, uint64(r.ttl), bound, uint64(len(ids))} {
		b = binary.AppendUvarint(b, n)
	}
	for _, id := range ids {
		b = binary.AppendUvarint(b, id.Place())
	}
	b = replica.AppendText(replica.AppendText(replica.AppendText(b, r.key), r.after), r.value)
	if r.op.isHooked() {
		return r.hooked.Append(b)
	}
	if r.condition != nil {
		b = binary.AppendUvarint(b, *r.condition)
	}
	return b
}

func readRequest(b []byte, h hook) (*request, error) {
	if len(b) == 0 {
		return nil, errors.New("empty request")
	}
	in, r := replica.Reader{B: b[1:]}, &request{op: operation(b[0])}
	r.keyspace, r.ttl = in.Uint(), time.Duration(in.Uint())
	bound := in.Uint()
	if r.op == opList {
		r.limit = int(bound)
	} else {
		r.floor = replica.Number(bound)
	}
	shards := in.Uint()
	for n := shards; n > 0 && !in.Bad; n-- {
		r.id = replica.IDAt(r.keyspace, in.Uint())
		if r.op.hasShards() {
			r.listed = append(r.listed, r.id)
		}
	}
	r.key, r.after, r.value = string(in.Bytes()), string(in.Bytes()), string(in.Bytes())
	var err error
	if r.op.isHooked() {
		r.hooked, err = h.decode(in.B)
	} else if !in.Bad && len(in.B) > 0 {
		r.condition = new(in.Uint())
	}
	if in.Bad || err != nil || shards == 0 || r.op < opGet || r.op > opSurvey {
		return nil, errors.New("cannot decode request")
	}
	return r, nil
}

// The flags of a reply.
const (
	flagMore = 1 << iota
	flagError
)

func appendReply(b []byte, r *reply) []byte {
	flags, rest := uint64(0), r.raw
	if r.more {
		flags |= flagMore
	}
	if r.err != nil {
		e := &fsm.Error{Kind: fsm.Internal, Message: r.err.Error()}
		_ = errors.As(r.err, &e)
		flags |= flagError
		rest, _ = json.Marshal(e) // it has texts only
	}
	b = binary.AppendUvarint(binary.AppendUvarint(b, r.behind), flags)
	return append(replica.AppendEntries(b, r.entries), rest...)
}

func readReply(b []byte) (out reply, err error) {
	in := replica.Reader{B: b}
	out.behind = in.Uint()
	flags := in.Uint()
	out.more, out.entries, out.raw = flags&flagMore != 0, in.Entries(), in.B
	if flags&flagError != 0 {
		e := &fsm.Error{}
		err = json.Unmarshal(out.raw, e)
		out.err, out.raw = e, nil
	}
	if in.Bad || err != nil {
		return out, errors.New("cannot decode response")
	}
	return out, nil
}
