package entries

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// The messages from one key to another are entries of the sender:
//
//	o{FROM}                  the number and size of all its messages
//	p{FROM}RECEIVER          the pair's record
//	m{FROM}RECEIVER RANK    a message: its ID and its JSON. RANK is its due time, its number in the pair, and any trace
//	d TIME {FROM}RECEIVER    nothing; it orders a shard's pairs by their next delivery

// FirstPair comes before the positions of all pairs.
const FirstPair Position = duePairKind + "000000000000"

// ReceiverID stands for a receiver in the names of entries, which would be too long with two keys.
type ReceiverID string

// receiverID returns that of a key. group is "" for the sender's own. Any other begins with a letter that is no hexadecimal
// digit, so no key of the sender's group can have its ID.
func receiverID(group, key string) ReceiverID {
	if group != "" {
		return "x" + receiverID("", group+"/"+key)[1:]
	}

	sum := sha256.Sum256([]byte(key))
	return ReceiverID(hex.EncodeToString(sum[:16]))
}

// MessageID has idLength hexadecimal digits. It is random, or derives from the turn that sent the message; see ids.go.
type MessageID string

const idLength = 32

// rank orders the messages of a pair.
type rank string

func rankOf(due int64, number uint64) rank { return rank(timeText(due) + padded(number, 16)) }

// calendarMark is in the rank of a message whose calendar time was set during a clock offset, from feature level 16. Its
// due time is then only its next check. It sorts before the ranks of messages that are sent at that time.
const calendarMark = "+"

// checkedAt returns the rank of such a message at its next check. p is its rank by the calendar.
func (p rank) checkedAt(check int64) rank { return rank(timeText(check)+calendarMark) + p }

// byCalendar is the inverse of checkedAt, for the ranks that have the mark.
func (p rank) byCalendar() (_ rank, hasMark bool) {
	_, rest, hasMark := strings.Cut(string(p), calendarMark)
	return rank(rest), hasMark
}

// traceMark precedes the trace at the end of a rank, from feature level 16. The digits before it are unique in their pair, so
// a trace never decides an order. See ADR 140.
const traceMark = "~"

func (p rank) withTrace(trace durablekeys.Trace) rank {
	if trace == "" {
		return p
	}
	return p + traceMark + rank(trace)
}

func (p rank) trace() durablekeys.Trace {
	_, text, _ := strings.Cut(string(p), traceMark)
	return durablekeys.ParseTrace(text)
}

func (p rank) time() time.Time { return Position(duePairKind + p).Time() }

// number returns a text that sorts the pair's messages as they were sent.
func (p rank) number() string { return string(p[min(len(p), timeDigits):]) }

func (p rank) due() int64 { return p.time().UnixMilli() }

// pair is the record of the messages from a key to another. Its times are in milliseconds.
type pair struct {
	k  *key
	id ReceiverID

	// group and to name the receiver. group is "" for the sender's own.
	group, to string
	// first is the rank of the first message; "" for none.
	first rank
	// sent counts the messages. clock is the time of the last, so that a leader whose clock is behind keeps their order.
	sent  uint64
	clock int64
	// nextTry is the time in the pair's position; 0 while the pair is not stored.
	nextTry int64
	// Tries are those of the first message.
	durablekeys.Tries
	// delivered are the deleted messages whose receipts have yet to be released.
	delivered []MessageID
}

// pairPrefix returns what the names of the key's pairs begin with, or the name of the one with a receiver.
func (k *key) pairPrefix(group, to string) string {
	if to == "" {
		return pairKind + tagOf(k.name)
	}
	return pairKind + tagOf(k.name) + string(receiverID(group, to))
}

func (p *pair) name() string { return pairKind + tagOf(p.k.name) + string(p.id) }

func (p *pair) messageName(at rank) string {
	return messageKind + tagOf(p.k.name) + string(p.id) + string(at)
}

func (p *pair) position() Position {
	return Position(duePairKind + timeText(p.nextTry) + tagOf(p.k.name) + string(p.id))
}

func (p *pair) isStored() bool { return p.nextTry != 0 }

func (k *key) loadPair(id ReceiverID) (*pair, error) {
	p := &pair{k: k, id: id}
	stored, exists := k.shard.Get(p.name())
	if !exists {
		return p, nil
	}
	return k.parsePair(id, stored)
}

func (k *key) parsePair(id ReceiverID, stored string) (*pair, error) {
	p := &pair{k: k, id: id}
	in := replica.Reader{B: []byte(stored)}
	p.sent, p.clock, p.nextTry, p.Failures = in.Uint(), int64(in.Uint()), int64(in.Uint()), int(in.Uint())
	p.to, p.first, p.LastError = string(in.Bytes()), rank(in.Bytes()), string(in.Bytes())
	for n := in.Uint(); n > 0 && !in.Bad; n-- {
		p.delivered = append(p.delivered, MessageID(in.Bytes()))
	}
	if len(in.B) > 0 {
		p.Crashes = durablekeys.Crashes{Count: int(in.Uint()), Release: durablekeys.ReleaseID(in.Uint())}
	}
	if len(in.B) > 0 { // from feature level 16
		p.group = string(in.Bytes())
	}
	p.LastStatus = statusOf(p.LastError == durablekeys.DescribeFailure(durablekeys.StatusTimedOut))
	if in.Bad {
		return nil, errDamaged()
	}
	return p, nil
}

func describePair(shard Searchable, k *key, d Due) Due {
	stored, _ := shard.Get(pairKind + tagOf(k.name) + d.Suffix)
	p, err := k.parsePair(ReceiverID(d.Suffix), stored)
	if err != nil {
		return d
	}

	d.ToGroup, d.To = p.group, p.to
	if !p.awaitsRetry() && p.first != "" && p.first.time().Before(d.At) {
		d.At = p.first.time()
	}
	return d.with(p.Tries)
}

// save writes the record, and moves the pair to the position of a time.
func (p *pair) save(nextTry int64) {
	if nextTry != p.nextTry {
		if p.isStored() {
			p.k.shard.Delete(string(p.position()))
		}
		p.nextTry = nextTry
		p.k.shard.Put(string(p.position()), "")
	}

	b := appendNumbers(nil, p.sent, uint64(p.clock), uint64(p.nextTry), uint64(p.Failures))
	b = replica.AppendText(replica.AppendText(replica.AppendText(b, p.to), string(p.first)), p.LastError)
	b = appendNumbers(b, uint64(len(p.delivered)))
	for _, id := range p.delivered {
		b = replica.AppendText(b, string(id))
	}
	if p.Crashes.Count > 0 || p.group != "" {
		b = appendNumbers(b, uint64(p.Crashes.Count), uint64(p.Crashes.Release))
	}
	if p.group != "" {
		b = replica.AppendText(b, p.group)
	}
	p.k.shard.Put(p.name(), string(b))
}

func (p *pair) remove() {
	p.k.shard.Delete(string(p.position()))
	p.k.shard.Delete(p.name())
}

// scan yields the pair's messages in order.
func (p *pair) scan(yield func(lazyMessage) bool) {
	if p.first == "" {
		return
	}

	prefix := p.messageName("")
	p.k.shard.ScanLazily(p.messageName(p.first), prefix, func(name string, value LazyValue) bool {
		return yield(lazyMessage{messageAt(rank(name[len(prefix):]), ""), value})
	})
}

// lazyMessage is a stored message without its ID, its JSON and its trace.
type lazyMessage struct {
	Message
	value LazyValue
}

func (m lazyMessage) read() Message {
	whole := messageAt(m.rank, m.value.Read())
	whole.Trace = m.rank.trace()
	return whole
}

func (m lazyMessage) size() int { return max(0, m.value.Size()-idLength) }

// messageAt decodes the entry of a message.
func messageAt(at rank, value string) Message {
	split := min(idLength, len(value))
	return Message{ID: MessageID(value[:split]), JSON: value[split:], Due: time.UnixMilli(at.due()), rank: at}
}

// deleteMessage deletes a message, and takes it from the count of an outbox.
func (p *pair) deleteMessage(at rank, size int, o *outbox) {
	p.k.shard.Delete(p.messageName(at))
	o.count--
	o.bytes -= size
}

// outbox counts the messages of a key.
type outbox struct{ count, bytes int }

func (k *key) outboxName() string { return outboxKind + tagOf(k.name) }

func (k *key) loadOutbox() outbox {
	stored, _ := k.shard.Get(k.outboxName())
	in := replica.Reader{B: []byte(stored)}
	return outbox{count: int(in.Uint()), bytes: int(in.Uint())}
}

func (k *key) saveOutbox(o outbox) {
	if o.count <= 0 {
		k.shard.Delete(k.outboxName())
		return
	}
	k.shard.Put(k.outboxName(), o.encode())
}

func (o outbox) encode() string {
	return string(appendNumbers(nil, uint64(o.count), uint64(max(0, o.bytes))))
}
