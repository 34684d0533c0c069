package entries

import (
	"strings"
	"time"

	"github.com/pacelinehq/paceline/sharding/replica"
)

// What is left to do after a repair is in entries of its key:
//
//	u{KEY}          the cleanup
//	t TIME {KEY}    nothing; it orders a shard's cleanups by the time at which its leader takes them over

// FirstCleanup comes before the positions of all cleanups.
const FirstCleanup Position = dueCleanupKind + "000000000000"

// IsCleanup reports whether a name is the position of a key's cleanup. Such a key may still have old values.
func IsCleanup(name string) bool { return strings.HasPrefix(name, dueCleanupKind) }

// cleanupDelay is how long the node that was asked for a repair has to finish it.
const cleanupDelay = 5 * time.Second

// cleanup is the record of a key's unfinished repairs. Its times are in milliseconds.
type cleanup struct {
	k *key
	// due is the time in their position; 0 while they are not stored.
	due int64
	// unrenewed is the revision of the last repair, until the key's shard has had a new epoch since and the old values are gone.
	unrenewed uint64
	// receiptsFrom is the name from which receipts have yet to be emptied; "" for none.
	receiptsFrom string
	upload       upload
	// hasGarbage says that a sweep has left old values behind.
	hasGarbage bool
}

// upload has the staged parts of a replacement. It is zero for none.
type upload struct {
	id                  string
	generation          uint64
	parts, count, bytes int
	lapses              int64
}

func (k *key) cleanupName() string { return cleanupKind + tagOf(k.name) }

func (c *cleanup) position() Position {
	return Position(dueCleanupKind + timeText(c.due) + tagOf(c.k.name))
}

func (k *key) loadCleanup() (*cleanup, error) {
	c := &cleanup{k: k}
	stored, exists := k.shard.Get(k.cleanupName())
	if !exists {
		return c, nil
	}

	in := replica.Reader{B: []byte(stored)}
	c.due, c.unrenewed = int64(in.Uint()), in.Uint()
	c.upload = upload{generation: in.Uint(), parts: int(in.Uint()), count: int(in.Uint()), bytes: int(in.Uint()), lapses: int64(in.Uint())}
	c.upload.id, c.receiptsFrom = string(in.Bytes()), string(in.Bytes())
	c.hasGarbage = true // only a sweep can tell otherwise
	if in.Bad {
		return nil, errDamaged()
	}
	return c, nil
}

// save writes the record, or deletes it if nothing is left to do.
func (c *cleanup) save() {
	if c.due != 0 {
		c.k.shard.Delete(string(c.position()))
	}

	soon := c.k.now.Add(cleanupDelay).UnixMilli()
	switch {
	case c.unrenewed != 0 || c.receiptsFrom != "" || c.hasGarbage:
		if c.due <= c.k.now.UnixMilli() || c.due > soon {
			c.due = soon
		}
	case c.upload.id != "":
		c.due = c.upload.lapses
	case c.due != 0:
		c.k.shard.Delete(c.k.cleanupName())
		return
	default:
		return
	}

	u := c.upload
	b := appendNumbers(nil, uint64(c.due), c.unrenewed, u.generation, uint64(u.parts), uint64(u.count), uint64(u.bytes), uint64(u.lapses))
	c.k.shard.Put(c.k.cleanupName(), string(replica.AppendText(replica.AppendText(b, u.id), c.receiptsFrom)))
	c.k.shard.Put(string(c.position()), "")
	c.k.result.schedule(c.position())
}

// budget bounds what one step writes and reads, and so how long it holds its shard's lock.
type budget struct{ entries, bytes, read int }

// spend counts an entry, and reports whether the step may go on.
func (b *budget) spend(name string) bool {
	b.entries++
	b.bytes += len(name)
	return !b.isSpent()
}

func (b *budget) isSpent() bool { return b.entries >= 4096 || b.bytes >= 512<<10 || b.read >= 8<<20 }

// sweep does a part of the key's cleanup. The key's shard has had a new epoch since the revision renewed.
func (k *key) sweep(renewed uint64) error {
	c, err := k.loadCleanup()
	if err != nil {
		return err
	}
	if c.upload.lapses <= k.now.UnixMilli() {
		c.upload = upload{}
	}

	var b budget
	k.deleteOldValues(c.upload.generation, &b)
	if c.receiptsFrom != "" && !b.isSpent() {
		c.receiptsFrom = k.emptyReceipts(c.receiptsFrom, &b)
	}

	if f, err := k.loadFeed(); err == nil && f.isDeleted && !b.isSpent() {
		k.deleteFeed(&b)
	}

	c.hasGarbage = b.isSpent()
	if !c.hasGarbage && c.unrenewed <= renewed {
		c.unrenewed = 0
	}
	if !c.hasGarbage && k.isStored && k.head.isEmpty() {
		if err := k.remove(); err != nil {
			return err
		}
	}
	c.save()

	k.result.IsUpkeep = true
	k.result.Response = Progress{Revision: k.head.revision, HasMore: c.hasGarbage, Unrenewed: c.unrenewed}.append(nil)
	return nil
}

// deleteOldValues deletes the values of all generations but the head's and the upload's.
func (k *key) deleteOldValues(upload uint64, b *budget) {
	if k.head.generation != 0 {
		first := k.valuePrefix(0)
		k.shard.ScanLazily(first, first, func(name string, _ LazyValue) bool {
			k.shard.Delete(name)
			return b.spend(name)
		})
	}

	all := laterValueKind + tagOf(k.name)
	for from := all; from != "" && !b.isSpent(); {
		start := from
		from = ""
		k.shard.ScanLazily(start, all, func(name string, _ LazyValue) bool {
			if generation, _ := splitGeneration(name[len(all):]); generation == k.head.generation || generation == upload {
				from = k.valuePrefix(generation) + "\xff" // no name has that byte
				return false
			}

			k.shard.Delete(name)
			return b.spend(name)
		})
	}
}

// keepsEmptyHead reports whether the values of generation 0 would return without the head, because they await a sweep.
func (k *key) keepsEmptyHead() bool {
	if k.head.generation == 0 {
		return false
	}
	_, hasCleanup := k.shard.Get(k.cleanupName())
	return hasCleanup || k.head.generation != k.was.generation
}
