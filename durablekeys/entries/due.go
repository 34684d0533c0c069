package entries

import (
	"slices"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
)

// Position is the name of an entry that orders one kind of a shard's work by its time: a letter for that kind's index,
// the time, the hash tag of a key, and perhaps more.
type Position string

// timeDigits is how many hexadecimal digits a position has for its time, in milliseconds.
const timeDigits = 12

// Index returns the letter that the positions of one kind of work begin with.
func (p Position) Index() byte { return p[0] }

// Time returns when the work at a position is due.
func (p Position) Time() time.Time {
	if len(p) <= timeDigits {
		return time.UnixMilli(0)
	}

	ms, _ := strconv.ParseInt(string(p[1:1+timeDigits]), 16, 64) // a damaged one is due, and its delivery finds nothing
	return time.UnixMilli(ms)
}

// IsBefore orders positions by their times, whatever their kinds.
func (p Position) IsBefore(other Position) bool { return p[1:] < other[1:] }

// timeText returns a time in milliseconds as text that sorts like it.
func timeText(ms int64) string { return padded(uint64(ms), timeDigits) }

func padded(n uint64, width int) string {
	digits := strconv.FormatUint(n, 16)
	return "0000000000000000"[:width-len(digits)] + digits
}

// schedule has the shard searched from a position on.
func (r *Result) schedule(p Position) {
	for n, known := range r.Scheduled {
		if known.Index() == p.Index() {
			r.Scheduled[n] = min(known, p)
			return
		}
	}
	r.Scheduled = append(r.Scheduled, p)
}

// move gives work the position next in place of stored, which is "" for none.
func (k *key) move(stored, next Position) {
	if next == stored {
		return
	}
	if stored != "" {
		k.shard.Delete(string(stored))
	}
	k.shard.Put(string(next), "")
	k.result.schedule(next)
}

// Due is work whose time has come. It is a hint, which its delivery checks again.
type Due struct {
	Position Position
	// Key stores the work, and Suffix is what follows that key in the position. To is the key that gets the work.
	Key, Suffix, To string
	// ToGroup is the group of To, unless that is the key's own.
	ToGroup string
	// At is from when the work could have run. It is before the position's time if a pair has a backlog.
	At time.Time
	// HasTimedOut says that the last delivery has timed out, and IsSuspect that an owner has crashed during an earlier one.
	HasTimedOut, IsSuspect bool
	// IsLastChance says that one more crash parks the work.
	IsLastChance bool
	// IsRetry says of a task that an earlier run has used an attempt, or has crashed its owner.
	IsRetry bool
	// IsPaused says of a task, a result or a closing turn that its key is paused.
	IsPaused bool
	// Run is that of a task or a result.
	Run Run
	// HasOtherTasks says of a task that its key has further tasks or results.
	HasOtherTasks bool
}

// with returns the work with what its tries mean for the queue.
func (d Due) with(t durablekeys.Tries) Due {
	d.HasTimedOut, d.IsSuspect = t.HasTimedOut(), t.Crashes.Count > 0
	d.IsLastChance = t.Crashes.IsLastChance()
	return d
}

// Searchable is a shard in which due work is searched.
type Searchable interface {
	Get(name string) (value string, exists bool)
	// ScanNames yields the names of the entries from one on, with those that are deleted.
	ScanNames(from string, yield func(name string, isDeleted bool) bool)
	// Scan yields the entries that have a prefix, from a name on, in order.
	Scan(from, prefix string, yield func(name, value string) bool)
}

// maxExamined bounds how long one search holds a shard's lock. Delivered and moved work leaves deletions behind.
const maxExamined = 1024

// FindDue returns up to limit pieces of due work from a position on, and the position at which to go on; "" if none is left.
func FindDue(shard Searchable, from Position, now time.Time, limit int) (due []Due, next Position) {
	examined := 0
	shard.ScanNames(string(from), func(name string, isDeleted bool) bool {
		p := Position(name)
		if p.Index() != from.Index() {
			return false
		}

		examined++
		if len(due) == limit || examined > maxExamined || (!isDeleted && p.Time().After(now)) {
			next = p
			return false
		}

		if isDeleted {
			return true
		}
		if key, suffix, isValid := splitName(name); isValid {
			due = append(due, describe(shard, Due{Position: p, Key: key, Suffix: suffix, To: key, At: p.Time()}))
		}
		return true
	})
	return due, next
}

// FindTasks is [FindDue] for the tasks of one key. If the index has only other keys' tasks at the position, the key's records
// say where to go on. So its cost is bounded by the limit on a key's tasks, however long the index is.
func FindTasks(shard Searchable, owner string, from Position, now time.Time, limit int) (due []Due, next Position) {
	due, next = FindDue(shard, from, now, limit)
	due = slices.DeleteFunc(due, func(d Due) bool { return d.Key != owner })
	if len(due) > 0 || next == "" {
		return due, next
	}
	return nil, firstTaskFrom(shard, &key{name: HeadName(owner)}, next)
}

// firstTaskFrom returns the first position of a key's tasks that is not before another; "" for none.
func firstTaskFrom(shard Searchable, k *key, from Position) (first Position) {
	prefix := k.taskName("")
	shard.Scan(prefix, prefix, func(name, stored string) bool {
		t, err := k.parseTask(name[len(prefix):], stored)
		isAhead := err == nil && !t.IsEnded && t.stored >= from
		if isAhead && (first == "" || t.stored < first) {
			first = t.stored
		}
		return true
	})
	return first
}

func describe(shard Searchable, d Due) Due {
	k := &key{name: HeadName(d.Key)}
	if d.Position.Index() == FirstTask.Index() {
		stored, _ := shard.Get(k.taskCountName())
		d.HasOtherTasks = parseTaskCount(stored).count > 1
	}

	for _, kind := range storedKinds {
		if kind.first.Index() == d.Position.Index() {
			return kind.describe(shard, k, d)
		}
	}
	return d
}
