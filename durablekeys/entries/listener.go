package entries

import (
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// A listener is a record that becomes its own closing turn (ADR 136):
//
//	accepted ─► open ─its node, a turn or a walk─► ended ─the closing turn's commit─► deleted
//
//	l{KEY}ID       the record
//	cTIME{KEY}ID   the position of its closing turn
const (
	listenerKind   = "l"
	dueClosingKind = "c"
)

// FirstClosing comes before the positions of all closing turns.
const FirstClosing Position = dueClosingKind + "000000000000"

// Listener is the record of a connection. Once it has ended, it is the [Cause] of its closing turn.
type Listener struct {
	ID string
	// Reason is "" until it has ended, which was at Since.
	Reason durablekeys.Reason
	Since  time.Time
	// Tries are those of its closing turn.
	durablekeys.Tries

	k *key
	// first is the cursor of its opening, and frames the number of its last frame.
	first      durablekeys.Cursor
	frames     uint64
	attachment string
	nextTry    time.Time
	// stored is its position in the store; "" for none.
	stored Position
}

func (k *key) listenerName(id string) string { return listenerKind + tagOf(k.name) + id }

func (l *Listener) position() Position {
	if l.Reason == "" {
		return ""
	}
	return Position(dueClosingKind + timeText(l.nextTry.UnixMilli()) + tagOf(l.k.name) + l.ID)
}

// listener returns the record of one of the feed's listeners, or nil if it has none.
func (f *feed) listener(id string) (*Listener, error) {
	stored, exists := f.k.shard.Get(f.k.listenerName(id))
	if !exists || f.isDeleted {
		return nil, nil
	}
	return f.k.parseListener(id, stored)
}

func (k *key) loadListener(id string) (*Listener, error) {
	f, err := k.loadFeed()
	if err != nil {
		return nil, err
	}
	return f.listener(id)
}

func (k *key) parseListener(id, stored string) (*Listener, error) {
	in := replica.Reader{B: []byte(stored)}
	l := &Listener{ID: id, k: k, Reason: durablekeys.Reason(in.Bytes()), first: readCursor(&in), frames: in.Uint(), attachment: string(in.Bytes())}
	if l.Reason != "" {
		l.Since, l.nextTry = time.UnixMilli(int64(in.Uint())), time.UnixMilli(int64(in.Uint()))
		l.Failures, l.LastStatus = int(in.Uint()), statusOf(in.Uint() != 0)
		l.Crashes = durablekeys.Crashes{Count: int(in.Uint()), Release: durablekeys.ReleaseID(in.Uint())}
	}
	if in.Bad {
		return nil, errDamaged()
	}

	l.stored = l.position()
	return l, nil
}

// isOpenRecord reports whether a stored listener has no reason.
func isOpenRecord(stored string) bool { return stored != "" && stored[0] == 0 }

// save writes the record, and moves its position.
func (l *Listener) save() {
	b := appendNumbers(replica.AppendText(nil, string(l.Reason)), l.first.Number, l.first.ID, l.frames)
	b = replica.AppendText(b, l.attachment)
	if l.Reason != "" {
		b = appendFlag(appendNumbers(b, uint64(l.Since.UnixMilli()), uint64(l.nextTry.UnixMilli()), uint64(l.Failures)), l.HasTimedOut())
		b = appendNumbers(b, uint64(l.Crashes.Count), uint64(l.Crashes.Release))
	}
	l.k.shard.Put(l.k.listenerName(l.ID), string(b))
	l.k.move(l.stored, l.position())
}

// end ends those of some listeners that are open, and returns their IDs. own, which may be nil, has changes that are not stored yet.
func (f *feed) end(ids []string, why durablekeys.Reason, own *Listener) (ended []string, err error) {
	for _, id := range ids {
		l := own
		if own == nil || own.ID != id {
			if l, err = f.listener(id); err != nil {
				return nil, err
			}
		}
		if l == nil || l.Reason != "" {
			continue
		}

		l.Reason, l.Since, l.nextTry = why, f.k.now, f.k.now
		l.save()
		ended = append(ended, id)
	}
	return ended, nil
}

// EndListeners ends some listeners of a key, each named once. It publishes that if their node may still hold them.
func EndListeners(shard Shard, owner string, ids []string, why durablekeys.Reason, publishes bool, now time.Time) (Result, error) {
	k := &key{shard: shard, name: HeadName(owner), now: now, result: Result{IsUpkeep: true}}
	f, err := k.loadFeed()
	if err != nil {
		return Result{}, err
	}

	ended, err := f.end(ids, why, nil)
	if len(ended) > 0 && publishes {
		f.publish(&durablekeys.Publication{Close: ended, Reason: why})
		f.save()
	}
	return k.result, err
}

// WalkListeners is one bounded step through a shard's open listeners. It begins at from, which is "" or an earlier step's next.
// next is "" at the end.
func WalkListeners(shard Shard, from string, visit func(key, id string)) (next string) {
	const prefix = listenerKind + "{"
	var b budget
	shard.Scan(max(from, prefix), prefix, func(name, stored string) bool {
		if !b.spend(name) {
			next = name
			return false
		}

		if key, id, isValid := splitName(name); isValid && isOpenRecord(stored) {
			visit(key, id)
		}
		return true
	})
	return next
}

// describeClosing adds what the record of an ended listener says.
func describeClosing(shard Searchable, k *key, d Due) Due {
	stored, _ := shard.Get(k.listenerName(d.Suffix))
	if l, err := k.parseListener(d.Suffix, stored); err == nil {
		d.IsPaused = k.isPausedIn(shard)
		return d.with(l.Tries)
	}
	return d
}

// ReadClosing returns an ended listener, or nil if it is gone or not due. It writes nothing.
func ReadClosing(shard Shard, owner, id string, now time.Time) (*Listener, Result, error) {
	k := &key{shard: shard, name: HeadName(owner), now: now}
	l, err := k.loadListener(id)
	switch {
	case l == nil || l.Reason == "":
		return nil, Result{}, err
	case l.nextTry.After(now): // whoever has found it due had another clock
		k.result.schedule(l.stored)
		return nil, k.result, nil
	}
	return l, Result{}, nil
}

// FailClosing moves a closing turn that has not taken effect to its next try.
func FailClosing(shard Shard, owner, id string, f *durablekeys.Failure, now time.Time) (Result, error) {
	k := &key{shard: shard, name: HeadName(owner), now: now, result: Result{IsUpkeep: true}}
	l, err := k.loadListener(id)
	if l == nil || l.Reason == "" {
		return Result{}, err
	}

	l.Tries = l.After(f)
	l.nextTry = time.UnixMilli(roundUp(now.Add(f.RetryIn)))
	l.save()
	return k.result, nil
}

// find implements [Cause]. Its error has the kind Moved.
func (l *Listener) find(k *key) (response string, isDone bool, err error) {
	_, err = l.reload(k)
	return "", false, err
}

// consume implements [Cause]. The turn then lowers the feed's count.
func (l *Listener) consume(k *key, _ []byte) error {
	stored, err := l.reload(k)
	if err != nil {
		return err
	}

	k.shard.Delete(k.listenerName(l.ID))
	k.shard.Delete(string(stored.stored))
	return nil
}

// reload reads the record again, because its key may have been deleted.
func (l *Listener) reload(k *key) (*Listener, error) {
	stored, err := k.loadListener(l.ID)
	if stored == nil && err == nil {
		err = errEnded()
	}
	return stored, err
}

var _ storedCause = (*Listener)(nil)

// size implements [storedCause].
func (l *Listener) size() int { return len(l.attachment) }

func errEnded() error { return fsm.Errorf(durablekeys.Moved, "", "", "the listener has been closed") }
