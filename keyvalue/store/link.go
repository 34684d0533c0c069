package store

import (
	"context"
	"errors"
	"math"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/logged"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const (
	// batchBytes is about the most that goes to a node in one call.
	batchBytes  = 1 << 20
	callTimeout = 2 * time.Second
	// callPause is the time after a call that has failed.
	callPause = 50 * time.Millisecond
	// maxRefused is after how many refused calls a node counts as silent, without waiting for it.
	maxRefused = 2
	// forgetAfter is how long a failed call counts if no other follows.
	forgetAfter = time.Second
)

// link sends what the shards led here have for the store of another node: all that has
// gathered while the last call was under way.
type link struct {
	node     string
	exchange func(context.Context, *link) error // sends what has gathered
	wake     chan struct{}
	// overflow, unless it is nil, takes the shards for which this link would have to wait for the disk.
	overflow *link
	// isOutrun is set if the last call had a copy that was falling behind the writes. Only the link's goroutine uses it.
	isOutrun bool
	// window has the shards whose bulk copies are under way. Only the link's goroutine uses it.
	window map[*shard]bool

	mu      sync.Mutex
	queue   []*shard // each once, the oldest first
	queued  map[*shard]bool
	since   time.Time // when the call under way began, or the first one that has failed
	refused int       // calls since then that were refused at once
	calling bool
	ended   time.Time // the last call
}

func newLink(node string, exchange func(context.Context, *link) error) *link {
	return &link{node: node, exchange: exchange, wake: make(chan struct{}, 1), queued: map[*shard]bool{}}
}

func (l *link) add(list ...*shard) {
	l.mu.Lock()
	for _, s := range list {
		if !l.queued[s] {
			l.queue, l.queued[s] = append(l.queue, s), true
		}
	}
	l.mu.Unlock()
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// usualQueue bounds the capacity with which a link's next queue begins.
const usualQueue = 64

// take returns the shards that may have something for the node.
func (l *link) take() (list []*shard) {
	l.mu.Lock()
	defer l.mu.Unlock()
	list, l.queue = l.queue, make([]*shard, 0, min(len(l.queue), usualQueue))
	clear(l.queued)
	return list
}

// begin notes that a call begins. What was long ago does not count any more.
func (l *link) begin() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); l.since.IsZero() || now.Sub(l.ended) > forgetAfter {
		l.since, l.refused = now, 0
	}
	l.calling = true
}

// end notes how a call has ended: with an answer, refused at once (there is no such store, or it is being closed), or otherwise.
func (l *link) end(answered, refused bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.calling, l.ended = false, time.Now(); answered {
		l.since, l.refused = time.Time{}, 0
	} else if refused {
		l.refused++
	}
}

// waited returns how long the node has taken for the call that it has just answered, and those that timed out before.
// It is 0 if the node has refused calls meanwhile: it was restarting.
func (l *link) waited() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.refused > 0 {
		return 0
	}
	return time.Since(l.since)
}

// silent is how long the node has not answered a call. One that refuses several in a row has been silent for ever.
func (l *link) silent(now time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.since.IsZero(), !l.calling && now.Sub(l.ended) > forgetAfter:
		return 0
	case l.refused >= maxRefused:
		return math.MaxInt64
	}
	return now.Sub(l.since)
}

// run sends until ctx ends. What a failed call had comes again with [tender.sendMissing].
func (l *link) run(ctx context.Context) {
	for {
		select {
		case <-l.wake:
		case <-ctx.Done():
			return
		}
		if l.exchange(ctx, l) != nil {
			async.Sleep(ctx, callPause)
		}
	}
}

// buffers are what calls are put together in. A call copies what it sends.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

// exchange makes one call with the urgent messages for a node.
func (e *engine) exchange(ctx context.Context, l *link) error {
	runtime.Gosched() // the other turns of a round are about to write
	return e.send(ctx, l, e.takeDue(l), batchBytes)
}

// takeDue returns the shards of a link whose messages may be sent now.
func (e *engine) takeDue(l *link) []*shard {
	store := e.storeOn(l.node)
	return l.deferReplacements(l.take(), store, e.replacementBudget(store))
}

// send takes about so many bytes of messages of shards for a node's store, calls the node, and
// hands the answers back.
func (e *engine) send(ctx context.Context, l *link, list []*shard, bytes int) error {
	store := e.storeOn(l.node)
	buffer := buffers.Get().(*[]byte)
	b := (*buffer)[:0]
	defer func() {
		*buffer = b
		buffers.Put(buffer)
	}()
	l.isOutrun = false
	needsSync := false
	for n, s := range list {
		if len(b) > bytes {
			l.add(list[n:]...)
			break
		}
		e.takeMessage(ctx, l, s, store, func(m *replica.Message) {
			needsSync = needsSync || s.awaitsSync(store)
			b = replica.AppendMessage(b, m)
			l.isOutrun = l.isOutrun || s.Outruns(store)
		})
	}
	if len(b) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	l.begin()
	began := time.Now()
	raw, err := e.cluster.CallData(ctx, l.node, callReplicate, b)
	answer := (*fsm.Error)(nil)
	if err == nil {
		e.lateness.note(l.waited())
	}
	l.end(err == nil, errors.As(err, &answer) || errors.Is(err, ErrNotSent) && ctx.Err() == nil)
	if err != nil {
		return err
	}
	answers, err := replica.ReadMessages(raw)
	if err != nil {
		return err
	}
	if needsSync && !slices.ContainsFunc(answers, (*replica.Message).Refused) {
		e.slow.note(store, time.Since(began))
	}

	e.hear(l, store, answers)
	return nil
}

// takeMessage calls use with a shard's next message for a store, and with the shard's lock. It does not if none is owed, or if its
// values cannot be read: [tender.sendMissing] then tries again.
func (e *engine) takeMessage(ctx context.Context, l *link, s *shard, store uint64, use func(*replica.Message)) {
	var reads *logged.Reads
	for {
		s.mu.Lock()
		if store != 0 && s.hasMessageFor(store) {
			if reads == nil && !s.Streams(store) {
				reads = e.values.Begin(s.loggedID())
			}
			if m := s.Message(store, reads); m != nil {
				use(m)
			}
		}
		s.mu.Unlock()

		if reads.IsComplete() {
			return
		}
		if l.overflow != nil {
			l.overflow.add(s)
			return
		}
		if err := reads.Load(ctx); err != nil {
			s.restartCopyWithout(store, err)
			return
		}
	}
}

// restartCopyWithout begins a copy again that is stuck at a lost value, once that is deleted or replaced.
func (s *shard) restartCopyWithout(store uint64, failure error) {
	if bad, isLost := errors.AsType[*logged.BadValue](failure); !isLost || s.isCurrent(bad) {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.Streams(store) {
		s.Restarted(store)
	}
}

// awaitsSync reports whether the next message for a store has new entries that it must put on its disk. Only those say
// how long commits wait for it. The caller has the shard's lock.
func (s *shard) awaitsSync(store uint64) bool {
	return !s.keyspace.InMemory && s.Streams(store) && s.Lacks(store)
}

// hear hands the answers of a store to their shards.
func (e *engine) hear(l *link, store uint64, answers []*replica.Message) {
	for _, a := range answers {
		s := e.shard(a.Shard())
		if s == nil {
			continue
		}
		if a.Refused() {
			delete(l.window, s)
		} else if l.window[s] {
			e.copied.Store(time.Now().UnixNano())
		}

		s.mu.Lock()
		s.Hear(a)
		if !a.Refused() { // a refused message is repeated at the tender's next tick, or the two would spin
			e.tender.wakeIfDrained(s)
			if s.Lacks(store) && !s.linger.isOn {
				e.link(l.node, s.urgent(store)).add(s)
			}
		}
		s.mu.Unlock()
	}
}
