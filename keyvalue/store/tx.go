package store

import (
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/sharding/logged"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// Entry is a value, or the deletion of one. It is never changed.
type Entry = replica.Entry

// Tx is a shard at one moment, for one request. What the request writes is kept as a whole, or not at all.
type Tx struct {
	shard values
	// merges is set if other nodes may write at the same time. Then a write cannot depend on what was read.
	merges bool
	now    int64 // cluster time in milliseconds
	// onlyReads is set for requests that write nothing. They see what is committed, so they never wait for a write.
	onlyReads bool
	read      replica.Number // the newest entry that was seen
	writes    []*Entry       // each of another key
	places    map[string]int // of the writes, once they are many
	changed   bool           // some of them are the request's own; the others delete what has expired
	// loads has the values that are in the log; nil if there are none. A transaction that has lacked one is void.
	loads *logged.Reads

	firstWrite [1]*Entry // memory for writes
}

// begin returns a transaction that cannot read values from the log.
func (s *shard) begin(now time.Time, onlyReads bool) *Tx {
	tx := new(Tx)
	tx.start(s, now, onlyReads)
	return tx
}

// start makes a zero transaction one on a shard.
func (tx *Tx) start(s *shard, now time.Time, onlyReads bool) {
	tx.shard = ledValues{s.Replica}
	if s.multi != nil {
		tx.shard = mergedValues{s.multi}
		tx.merges = true
	}

	tx.now = now.UnixMilli()
	tx.onlyReads = onlyReads
	tx.writes = tx.firstWrite[:0]
}

func (tx *Tx) isStarted() bool { return tx.shard != nil }

// Merges reports whether all replicas of the shard take writes, so that no write can depend on what was read.
func (tx *Tx) Merges() bool { return tx.merges }

// Now is the cluster's time, by which values expire, in milliseconds.
func (tx *Tx) Now() int64 { return tx.now }

// Get returns the value of a key; nil if there is none.
func (tx *Tx) Get(key string) *Entry {
	if at := tx.written(key); at >= 0 {
		return live(tx.writes[at])
	}
	if i, exists := tx.findStored(key); exists {
		return replica.EntryOf(i, tx.loads)
	}
	return nil
}

// find is [Tx.Get] without reading the value.
func (tx *Tx) find(key string) (i item, exists bool) {
	if at := tx.written(key); at >= 0 {
		return replica.ItemOf(tx.writes[at]), !tx.writes[at].Deleted
	}
	return tx.findStored(key)
}

func (tx *Tx) findStored(key string) (i item, exists bool) {
	if i, exists = tx.newest(key); !exists {
		return i, false
	}

	tx.noteRead(i.Number)
	if hasExpired := !i.Deleted && !i.IsLive(tx.now); hasExpired && !tx.merges { // the next leader's clock may be behind
		tx.write(tombstone(key, tx.now))
	}
	return i, i.IsLive(tx.now)
}

// newest returns the newest entry of a key that the transaction may see in the shard.
func (tx *Tx) newest(key string) (item, bool) {
	if tx.onlyReads {
		return tx.shard.Committed(key)
	}
	return tx.shard.Newest(key)
}

func (tx *Tx) noteRead(number uint64) { tx.read = max(tx.read, replica.Number(number)) }

func live(e *Entry) *Entry {
	if e.Deleted {
		return nil
	}
	return e
}

// manyWrites is from how many writes on a map finds them sooner than a look at each.
const manyWrites = 16

// written returns which write has a key, -1 for none.
func (tx *Tx) written(key string) int {
	if tx.places == nil {
		return slices.IndexFunc(tx.writes, func(e *Entry) bool { return e.Key == key })
	}
	if at, has := tx.places[key]; has {
		return at
	}
	return -1
}

// write adds an entry, or puts it in the place of an earlier one of the request.
func (tx *Tx) write(e *Entry) *Entry {
	if at := tx.written(e.Key); at >= 0 {
		tx.writes[at] = e
		return e
	}
	tx.writes = append(tx.writes, e)
	if len(tx.writes) == manyWrites {
		tx.places = map[string]int{}
		for at, w := range tx.writes {
			tx.places[w.Key] = at
		}
	} else if tx.places != nil {
		tx.places[e.Key] = len(tx.writes) - 1
	}
	return e
}

// size is about what the writes take.
func (tx *Tx) size() (bytes int) {
	for _, e := range tx.writes {
		bytes += len(e.Key) + len(e.Value)
	}
	return bytes
}

// Put writes a value that expires at a time, in milliseconds, or never when that is 0. The entry that it returns has its
// number once the request has ended.
func (tx *Tx) Put(key, value string, expires int64) *Entry {
	tx.changed = true
	return tx.write(&Entry{Key: key, Value: value, At: expires})
}

// Delete deletes a key that has a value.
func (tx *Tx) Delete(key string) *Entry {
	tx.changed = true
	return tx.write(tombstone(key, tx.now))
}

// tombstone returns the deletion of a key. It copies the key, which may share its allocation with the deleted value.
func tombstone(key string, now int64) *Entry {
	return &Entry{Key: strings.Clone(key), Deleted: true, At: now}
}

// maxPinned is how many bytes of a request an entry may keep alive beside its key and value.
const maxPinned = 32

// detach copies the keys and values that are a small part of a request's text, so that they do not keep all of it in memory.
func (tx *Tx) detach(requestBytes int) {
	for _, e := range tx.writes {
		if e.Deleted || requestBytes <= len(e.Key)+len(e.Value)+maxPinned {
			continue
		}

		if e.Value == "" { // a concatenation would return the key itself
			e.Key, e.Value = strings.Clone(e.Key), ""
		} else {
			both := e.Key + e.Value
			e.Key, e.Value = both[:len(e.Key)], both[len(e.Key):]
		}
	}
}

// Cancel takes back what the request has written.
func (tx *Tx) Cancel() { tx.writes, tx.places, tx.changed = nil, nil, false }

// maxDiscounted bounds the expired values that [Tx.Count] visits.
const maxDiscounted = 100_000

// Count returns how many values the shard has, including writes that are about to be committed. After a mass expiry,
// it also counts some expired values until a sweep has deleted them.
func (tx *Tx) Count() int {
	expired := 0
	tx.shard.ScanExpiring(func(i item) bool {
		if i.IsLive(tx.now) {
			return false
		}
		expired++
		return expired < maxDiscounted
	})
	return tx.shard.Values() - expired
}

// ScanKeys yields the keys from one on, in order. It includes deleted and expired keys, so that the caller can bound its
// work. It does not see what the request itself has written.
func (tx *Tx) ScanKeys(from string, yield func(key string, isLive bool) bool) {
	tx.shard.ScanAll(from, func(i item) bool { return yield(i.Key, i.IsLive(tx.now)) })
}

func (tx *Tx) scanItems(from string, yield func(item) bool) {
	tx.shard.Scan(from, func(i item) bool { return !i.IsLive(tx.now) || yield(i) })
}
