package entries

import (
	"encoding/binary"
	"math/rand/v2"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// A key with listeners has a feed of its recent publications (ADR 136):
//
//	e{KEY}          the feed: its last cursor, and the number of the key's listeners
//	x{KEY}NUMBER    a publication, which expires
const (
	feedKind        = "e"
	publicationKind = "x"
)

const (
	// keepPublications exceeds the outage after which a node closes its connections.
	keepPublications = time.Minute
	// maxFeedBytes bounds a key's publications, each of which counts with its name and publicationOverhead.
	maxFeedBytes        = 4 << 20
	publicationOverhead = 128
	// frameOverhead is what a frame takes in the response to a poll, beside its bytes.
	frameOverhead = 32
)

// feed is the record of a key's listeners and publications.
type feed struct {
	k    *key
	last durablekeys.Cursor
	// bytes is the size of all publications that it has ever had.
	bytes     uint64
	listeners int
	// isDeleted says that the key was deleted. Its listeners count as gone, and a sweep removes them.
	isDeleted bool
}

func (k *key) feedName() string { return feedKind + tagOf(k.name) }

func (k *key) publicationPrefix() string { return publicationKind + tagOf(k.name) }

func (k *key) publicationName(number uint64) string {
	return k.publicationPrefix() + padded(number, 16)
}

// loadFeed returns an empty feed for a key that has none.
func (k *key) loadFeed() (*feed, error) {
	stored, exists := k.shard.Get(k.feedName())
	if !exists {
		return &feed{k: k}, nil
	}

	in := replica.Reader{B: []byte(stored)}
	f := &feed{k: k, last: readCursor(&in), bytes: in.Uint(), listeners: int(in.Uint()), isDeleted: in.Uint() != 0}
	if in.Bad {
		return nil, errDamaged()
	}
	return f, nil
}

// save writes the record. Without listeners it outlasts only its publications, whose numbers must not recur meanwhile.
func (f *feed) save() {
	b := appendFlag(appendNumbers(nil, f.last.Number, f.last.ID, f.bytes, uint64(f.listeners)), f.isDeleted)
	if f.listeners > 0 || f.isDeleted {
		f.k.shard.Put(f.k.feedName(), string(b))
		return
	}
	f.k.shard.PutUntil(f.k.feedName(), string(b), f.k.now.Add(keepPublications+ClockMargin).UnixMilli())
}

func readCursor(in *replica.Reader) durablekeys.Cursor {
	return durablekeys.Cursor{Number: in.Uint(), ID: in.Uint()}
}

// A stored publication begins with three numbers of eight bytes: the ID of the one before, its own, and the feed's bytes before it.
const publicationStart = 24

// publish appends a publication, and returns the size of its content. A transaction does so at most once, and then saves the feed.
func (f *feed) publish(p *durablekeys.Publication) (size int) {
	next := f.next()
	b := order.AppendUint64(order.AppendUint64(order.AppendUint64(nil, f.last.ID), next.ID), f.bytes)
	b = appendPublication(b, p)
	name := f.k.publicationName(next.Number)

	f.last = next
	f.bytes += uint64(len(name) + len(b) + publicationOverhead)
	f.trim()
	f.k.shard.PutUntil(name, string(b), f.k.now.Add(keepPublications).UnixMilli())
	return len(b)
}

// skip leaves a publication out, which is a gap for all present listeners.
func (f *feed) skip() { f.last = f.next() }

func (f *feed) next() durablekeys.Cursor {
	return durablekeys.Cursor{Number: f.last.Number + 1, ID: rand.Uint64() | 1}
}

// trim deletes the oldest publications while the feed has too many bytes, within a budget.
func (f *feed) trim() {
	if f.bytes <= maxFeedBytes {
		return
	}

	var b budget
	prefix := f.k.publicationPrefix()
	f.k.shard.Scan(prefix, prefix, func(name, stored string) bool {
		if len(stored) >= publicationStart && f.bytes-order.Uint64([]byte(stored[16:publicationStart])) <= maxFeedBytes {
			return false
		}

		f.k.shard.Delete(name)
		return b.spend(name)
	})
}

func appendPublication(b []byte, p *durablekeys.Publication) []byte {
	b = binary.AppendUvarint(b, uint64(len(p.Frames)))
	for _, f := range p.Frames {
		b = appendIDs(appendFlag(replica.AppendText(b, f.Data), f.IsBinary), f.To)
	}
	return replica.AppendText(appendIDs(b, p.Close), string(p.Reason))
}

func appendIDs(b []byte, ids []string) []byte {
	b = binary.AppendUvarint(b, uint64(len(ids)))
	for _, id := range ids {
		b = replica.AppendText(b, id)
	}
	return b
}

func readIDs(in *replica.Reader) (ids []string) {
	for n := in.Uint(); n > 0 && !in.Bad; n-- {
		ids = append(ids, string(in.Bytes()))
	}
	return ids
}

// publicationAfter returns the publication that follows a cursor, and its size. That is 0 if the key has none.
func (k *key) publicationAfter(c durablekeys.Cursor) (p durablekeys.Publication, size int) {
	stored, _ := k.shard.Get(k.publicationName(c.Number + 1))
	b := []byte(stored)
	if len(b) < publicationStart || order.Uint64(b) != c.ID {
		return p, 0
	}

	p.Cursor = durablekeys.Cursor{Number: c.Number + 1, ID: order.Uint64(b[8:])}
	in := replica.Reader{B: b[publicationStart:]}
	for n := in.Uint(); n > 0 && !in.Bad; n-- {
		frame := durablekeys.Frame{Data: in.Bytes(), IsBinary: in.Uint() != 0}
		p.Frames = append(p.Frames, durablekeys.AddressedFrame{Frame: frame, To: readIDs(&in)})
	}
	p.Close, p.Reason = readIDs(&in), durablekeys.Reason(in.Bytes())
	if in.Bad {
		return durablekeys.Publication{}, 0
	}
	return p, len(b) + publicationOverhead + len(p.Frames)*frameOverhead
}

// ReadFeed returns the publications of a key after a cursor, until they have taken some bytes, and their size. hasGap says that
// the feed has moved on, and lacks the next one.
func ReadFeed(shard Shard, owner string, after durablekeys.Cursor, maxBytes int) (list []durablekeys.Publication, bytes int, hasGap bool) {
	k := &key{shard: shard, name: HeadName(owner)}
	f, err := k.loadFeed()
	if err != nil || f.isDeleted || after == (durablekeys.Cursor{}) {
		return nil, 0, true
	}

	for after != f.last && bytes < maxBytes {
		p, size := k.publicationAfter(after)
		if size == 0 {
			return list, bytes, len(list) == 0
		}

		list = append(list, p)
		after, bytes = p.Cursor, bytes+size
	}
	return list, bytes, false
}

// ProgressCursor returns the last cursor of a task's key, and reports whether its run may show progress there.
func (r TaskRef) ProgressCursor(shard Shard) (durablekeys.Cursor, bool) {
	t, _ := openTask(shard, r.Key, r.ID, time.Time{})
	if t == nil || t.IsEnded || t.Run != r.Run {
		return durablekeys.Cursor{}, false
	}

	f, err := t.k.loadFeed()
	if err != nil {
		return durablekeys.Cursor{}, false
	}
	return f.last, true
}

// checkCapacity refuses another listener.
func (f *feed) checkCapacity() error {
	switch {
	case f.isDeleted:
		return fsm.Errorf(fsm.Unavailable, "", "", "the key is being deleted")
	case f.listeners >= durablekeys.MaxListeners:
		return fsm.Errorf(fsm.Exhausted, "", "", "the key has %d listeners, which is its limit", f.listeners)
	}
	return nil
}

// deleteFeed deletes the key's listeners and publications within a budget, and reports whether it has finished.
func (k *key) deleteFeed(b *budget) (isDone bool) {
	prefix := k.listenerName("")
	k.shard.Scan(prefix, prefix, func(name, stored string) bool {
		if l, err := k.parseListener(name[len(prefix):], stored); err == nil && l.stored != "" {
			k.shard.Delete(string(l.stored))
			b.spend(string(l.stored))
		}
		k.shard.Delete(name)
		return b.spend(name)
	})

	if !b.isSpent() {
		k.shard.Scan(k.publicationPrefix(), k.publicationPrefix(), func(name, _ string) bool {
			k.shard.Delete(name)
			return b.spend(name)
		})
	}

	if b.isSpent() {
		(&feed{k: k, isDeleted: true}).save()
		return false
	}
	k.shard.Delete(k.feedName())
	return true
}
