package entries

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// The life of a message:
//
//	sent ─Collect─► its receiver's turn, with a receipt ─SettleBatch─► deleted, and noted as delivered
//	                                                                      │ Collect
//	                    the note is dropped ◄─SettleBatch─ Release: the receipt expires

const (
	// DeliveryWindow is how long after Collect the turns of a batch may begin.
	DeliveryWindow = 30 * time.Second
	// A batch has at most maxBatch messages. It takes no further one once they have maxBatchBytes.
	maxBatch      = 64
	maxBatchBytes = 512 << 10
	// maxRelease bounds the releases of a batch, which are one write. Discarded messages can make many.
	maxRelease = 4 * maxBatch
	// releaseDelay is how long delivered messages wait for a later one, with which their release can travel.
	releaseDelay = time.Second
)

// share is how full a turn may make an outbox, as a multiple of the limits for a client's turn. The turns of messages get more,
// or two full keys would block each other.
type share int

const (
	ofClients share = 1
	ofOthers  share = 2
	// ofForwards is for a message's turn that sends only one, which replaces its own.
	ofForwards share = 4
)

func (s share) check(o outbox) error {
	count, bytes := int(s)*durablekeys.MaxOutbox, int(s)*durablekeys.MaxOutboxSize
	if o.count <= count && o.bytes <= bytes {
		return nil
	}
	return fsm.Errorf(fsm.Exhausted, "", "", "the key would have %d waiting messages of %d bytes; at most %d messages and %d bytes are allowed", o.count, o.bytes, count, bytes)
}

// send puts messages, which have their IDs, into the key's outbox.
func (k *key) send(messages []durablekeys.Message, allowed share, trace durablekeys.Trace) error {
	o := k.loadOutbox()
	o.count += len(messages)
	for _, m := range messages {
		o.bytes += len(m.JSON)
	}
	if err := allowed.check(o); err != nil {
		return err
	}
	k.saveOutbox(o)

	byReceiver := slices.Clone(messages)
	slices.SortStableFunc(byReceiver, compareReceivers)
	for len(byReceiver) > 0 {
		n := 1
		for n < len(byReceiver) && compareReceivers(byReceiver[n], byReceiver[0]) == 0 {
			n++
		}
		if err := k.sendTo(byReceiver[0].Group, byReceiver[0].To, byReceiver[:n], trace); err != nil {
			return err
		}
		byReceiver = byReceiver[n:]
	}
	return nil
}

func compareReceivers(a, b durablekeys.Message) int {
	return cmp.Or(strings.Compare(a.Group, b.Group), strings.Compare(a.To, b.To))
}

func (k *key) sendTo(group, to string, messages []durablekeys.Message, trace durablekeys.Trace) error {
	p, err := k.loadPair(receiverID(group, to))
	if err != nil {
		return err
	}

	p.group, p.to = group, to
	p.clock = max(p.clock, k.now.UnixMilli())
	for _, m := range messages {
		if err := p.add(m, trace); err != nil {
			return err
		}
	}

	nextTry := p.first.due()
	if p.isStored() && (p.awaitsRetry() || p.nextTry <= nextTry) {
		p.save(p.nextTry)
		return nil
	}
	if p.isStored() { // the first message may be overdue, and the pair must not overtake others with it
		nextTry = max(nextTry, min(p.nextTry, k.now.UnixMilli()))
	}
	p.save(nextTry)
	p.k.result.schedule(p.position())
	return nil
}

func (p *pair) add(m durablekeys.Message, trace durablekeys.Trace) error {
	if m.At.Sub(p.k.now) > durablekeys.MaxDelay {
		return fsm.Errorf(fsm.Invalid, "", "", "a message is more than %d days ahead", durablekeys.MaxDelay/(24*time.Hour))
	}

	p.sent++
	at := p.rankFor(m)
	if !m.IsDelayed() { // a timer that renews itself would make an endless trace
		at = at.withTrace(trace)
	}
	p.put(at, m.ID+string(m.JSON))
	return nil
}

// rankFor returns the rank of the pair's newest message.
func (p *pair) rankFor(m durablekeys.Message) rank {
	due := p.clock
	switch {
	case !m.At.IsZero() && p.k.shard.ClockOffset().IsActive(p.k.now) && p.k.isBefore(m.At):
		byCalendar := rankOf(roundUp(m.At), p.sent)
		return byCalendar.checkedAt(max(due, p.k.nextCheck(byCalendar.time())))
	case m.At.After(p.k.now):
		due = max(due, roundUp(m.At))
	case m.Delay > 0: // the clock has dropped a part of a millisecond
		due += 1 + (m.Delay + time.Millisecond - 1).Milliseconds()
	}
	return rankOf(due, p.sent)
}

func (p *pair) put(at rank, value string) {
	if p.first == "" || at < p.first {
		p.first = at
	}
	p.k.shard.Put(p.messageName(at), value)
}

// isEarly reports whether a message follows the calendar, and its rank is before its time. That time may have
// passed, but other messages can be due in between.
func (p *pair) isEarly(m Message) bool {
	byCalendar, hasMark := m.rank.byCalendar()
	return hasMark && m.Due.Before(p.k.shard.ClockOffset().ClusterTime(byCalendar.time()))
}

// postponeEarly moves a batch of the first messages to their next check, as far as they are due but early.
func (p *pair) postponeEarly() {
	var early []Message
	next, bytes := rank(""), 0
	p.scan(func(m lazyMessage) bool {
		if m.Due.After(p.k.now) || !p.isEarly(m.Message) || len(early) == maxBatch || bytes >= maxBatchBytes {
			next = m.rank
			return false
		}
		early = append(early, m.read())
		bytes += m.size()
		return true
	})

	p.first = next
	for _, m := range early {
		byCalendar, _ := m.rank.byCalendar()
		p.k.shard.Delete(p.messageName(m.rank))
		p.put(byCalendar.checkedAt(p.k.nextCheck(byCalendar.time())), string(m.ID)+m.JSON)
	}
}

// Message is a stored message.
type Message struct {
	ID    MessageID
	JSON  string
	Due   time.Time
	Trace durablekeys.Trace
	rank  rank
}

// Batch is one delivery of a pair.
type Batch struct {
	From, To string
	// ToGroup is the receiver's group; "" for the sender's own.
	ToGroup  string
	Messages []Message
	// Release has the messages whose receipts may expire.
	Release []MessageID
	// StartBy is when the turns must have begun. It counts from the moment at which the messages were still in the outbox.
	StartBy time.Time
	durablekeys.Tries
	// WasPaused says that the last delivery has found the receiver paused.
	WasPaused bool
}

// Collect returns the next delivery of a pair, and writes nothing. It is nil if none is due.
func Collect(shard Shard, from string, id ReceiverID, now time.Time) (*Batch, Result, error) {
	k := &key{shard: shard, name: HeadName(from), now: now}
	p, err := k.loadPair(id)
	if err != nil || !p.isStored() {
		return nil, Result{}, err
	}
	if p.nextTry > now.UnixMilli() { // whoever has found it due had another clock, or an earlier position
		p.k.result.schedule(p.position())
		return nil, k.result, nil
	}

	b := &Batch{From: from, To: p.to, Release: p.delivered[:min(len(p.delivered), maxRelease)], StartBy: now.Add(DeliveryWindow), Tries: p.Tries}
	b.ToGroup, b.WasPaused = p.group, p.wasPaused()
	bytes := 0
	p.scan(func(m lazyMessage) bool {
		if m.Due.After(now) || p.isEarly(m.Message) {
			return false
		}
		b.Messages = append(b.Messages, m.read())
		bytes += m.size()
		return len(b.Messages) < maxBatch && bytes < maxBatchBytes
	})
	return b, Result{}, nil
}

// BatchOutcome is the end of a delivery.
type BatchOutcome struct {
	// IsReleased says that the receiver has committed the release. Delivered counts the first messages that have taken effect.
	IsReleased bool
	Delivered  int
	// Failure is nil unless the delivery has failed.
	Failure *durablekeys.Failure
}

// SettleBatch deletes the messages that have taken effect, and moves their pair to its next delivery.
func SettleBatch(shard Shard, b *Batch, o BatchOutcome, now time.Time) (Result, error) {
	k := &key{shard: shard, name: HeadName(b.From), now: now, result: Result{IsUpkeep: true}}
	p, err := k.loadPair(receiverID(b.ToGroup, b.To))
	if err != nil || !p.isStored() {
		return Result{}, err
	}

	if o.IsReleased {
		p.delivered = slices.DeleteFunc(p.delivered, func(id MessageID) bool { return slices.Contains(b.Release, id) })
	}
	if o.Delivered > 0 {
		p.delete(b.Messages[:o.Delivered])
	}
	if len(b.Messages) == 0 {
		p.postponeEarly()
	}
	if o.Delivered > 0 || (len(b.Messages) == 0 && o.Failure == nil) {
		p.Tries = durablekeys.Tries{}
	}

	var retryIn time.Duration
	if o.Failure != nil && !p.wasDiscarded(b.Messages[o.Delivered:]) {
		retryIn = p.noteFailure(o.Failure)
	}
	p.reschedule(retryIn)
	return k.result, nil
}

// wasDiscarded reports whether an operator has discarded the first of some messages. Its failure is not the next one's.
func (p *pair) wasDiscarded(messages []Message) bool {
	if len(messages) == 0 {
		return false
	}
	stored, _ := p.k.shard.Get(p.messageName(messages[0].rank))
	return !strings.HasPrefix(stored, string(messages[0].ID))
}

// noteFailure records a delivery that has failed or found a pause, and returns when to try again.
func (p *pair) noteFailure(f *durablekeys.Failure) (retryIn time.Duration) {
	if f.Status == durablekeys.StatusPaused {
		return p.notePause()
	}

	p.Tries = p.After(f)
	return f.RetryIn
}

// reschedule moves the pair to its next delivery, or removes it if it needs none.
func (p *pair) reschedule(retryIn time.Duration) {
	if p.first == "" && len(p.delivered) == 0 {
		p.remove()
		return
	}

	p.save(p.nextDelivery(retryIn))
	p.k.result.schedule(p.position())
}

// indexIn returns the place of the message in a list; -1 for none. A discarded message may have left its rank to another one.
func (m lazyMessage) indexIn(list []Message) int {
	return slices.IndexFunc(list, func(other Message) bool { return other.rank == m.rank && other.ID == m.read().ID })
}

// delete removes messages, and finds the first that is left.
func (p *pair) delete(messages []Message) {
	var gone []Message
	next, last := rank(""), messages[len(messages)-1].rank
	p.scan(func(m lazyMessage) bool {
		if n := m.indexIn(messages); n >= 0 {
			gone = append(gone, messages[n])
		} else if next == "" {
			next = m.rank
		}
		return next == "" || m.rank < last
	})
	p.first = next

	o := p.k.loadOutbox()
	for _, m := range gone {
		p.deleteMessage(m.rank, len(m.JSON), &o)
		p.delivered = append(p.delivered, m.ID)
	}
	p.k.saveOutbox(o)
}

// nextDelivery is never in the past, so that a pair with a backlog does not overtake the others.
func (p *pair) nextDelivery(retryIn time.Duration) int64 {
	now := p.k.now.UnixMilli()
	release := now + releaseDelay.Milliseconds()
	switch {
	case p.awaitsRetry():
		return roundUp(p.k.now.Add(retryIn))
	case p.first == "":
		return release
	case len(p.delivered) > 0:
		return max(now, min(p.first.due(), release))
	}
	return max(now, p.first.due())
}
