package multi

import (
	"math"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/keytree"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// Journal notes changes, so that they survive a crash. It returns the place of the note; [Copy.Synced] is told when that is
// on the disk.
type Journal interface {
	Note(shard replica.ID, ch Change) (place uint64)
}

// Member is a store that has the shard, or should have it.
type Member struct {
	Store uint64
	// Since is the revision at which its process has attached it.
	Since uint64
	// Target is set when the store should have the shard.
	Target bool
	// Lost is set when nobody waits any more for what only this store has.
	Lost bool
}

// Copy is what one store has of a shard, and does for it.
type Copy struct {
	id      replica.ID
	journal Journal
	limits  replica.Limits
	content
	place, synced uint64 // of the newest note, and up to where they are on the disk

	row     fsm.Replicas
	members []Member // this store included; first those that should have the shard, in the order of the plan
	self    Member
	seen    uint64 // the revision of the state from which all this is
	stopped bool   // it takes no more writes until the row changes, because others do

	told  map[uint64]told
	goals map[uint64]marks // what those who are to join must have
	asks  uint64           // the number of the last question
	asked map[uint64]uint64
	walk  walk
	given map[uint64]frozen // what others are getting in pieces
	clean *string           // behind which key the shard is written down again; nil for not

	check    check
	compared map[uint64]comparison // by store
}

// told is what another store has said last.
type told struct {
	seen    uint64
	me      Origin
	have    marks
	stopped bool
}

// walk is what comes in pieces from another store.
type walk struct {
	from   uint64 // 0 for none
	behind string
	upTo   marks
	forgot replica.Number // as in its answers
}

// frozen is what a copy had at one moment.
type frozen struct {
	keys   *keytree.Tree
	have   marks
	forgot replica.Number // as in the answers; 0 unless the walk is full
}

// New returns an empty copy of a shard.
func New(id replica.ID, j Journal, l replica.Limits) *Copy {
	return &Copy{
		id: id, journal: j, limits: l, content: newContent(),
		told: map[uint64]told{}, goals: map[uint64]marks{}, asked: map[uint64]uint64{}, given: map[uint64]frozen{}, compared: map[uint64]comparison{},
	}
}

// Replay makes a change that the journal has had, before the copy sees any row.
func (c *Copy) Replay(ch Change) {
	c.apply(ch)
	c.trim()
	c.check = check{restarted: true, unchecked: c.me != Origin{}}
}

func (c *Copy) change(ch Change) {
	if ch.me != (Origin{}) {
		c.check.unchecked = false // the origin is confirmed, or new
	}
	c.apply(ch)
	c.trim()
	c.place = c.journal.Note(c.id, ch)
}

func (c *Copy) trim() {
	if c.recentBytes > c.limits.Kept {
		c.forgetOrder()
	}
}

// Synced says that the notes up to a place are on the disk.
func (c *Copy) Synced(place uint64) { c.synced = max(c.synced, place) }

// OnDisk reports whether all that the copy has is on the disk.
func (c *Copy) OnDisk() bool { return c.place <= c.synced }

// See takes the shard's row as a newer state has it, with all its members and the revision of that state. A copy that is not in sync
// begins anew with each version of the row: what it has may have been deleted meanwhile, and the deletion forgotten.
func (c *Copy) See(row fsm.Replicas, store uint64, members []Member, seen uint64) {
	c.forgetLostRevisions(members, seen)
	changed := row.Version != c.row.Version
	c.row, c.members, c.seen, c.self = row, members, max(c.seen, seen), Member{Store: store}
	if i := slices.IndexFunc(members, func(m Member) bool { return m.Store == store }); i >= 0 {
		c.self = members[i]
	}
	c.asks = max(c.asks, c.self.Since<<20) // an answer to an earlier process is none to this one
	if changed {
		c.stopped = false
		clear(c.goals)
		clear(c.given)
		if len(row.InSync) > 0 && !c.Serves() {
			c.Wipe()
		}
	}
	if !c.inSync(c.walk.from) {
		c.walk = walk{} // another one has the same
	}
	c.stopped = c.stopped || !c.self.Target && slices.ContainsFunc(members, func(m Member) bool { return m.Target && c.inSync(m.Store) })
	c.checkOrigin()
}

// Seen says that the row and the members are still the same at a later revision.
func (c *Copy) Seen(revision uint64) { c.seen = max(c.seen, revision) }

// Wipe deletes everything.
func (c *Copy) Wipe() {
	c.walk, c.clean = walk{}, nil
	c.check = check{}
	clear(c.asked)
	clear(c.compared)
	if !c.keys.IsEmpty() || len(c.have) > 0 || len(c.next) > 0 {
		c.change(Change{kind: drop})
	}
}

func (c *Copy) inSync(store uint64) bool { return slices.Contains(c.row.InSync, store) }

// isMember reports whether this store has the shard, or should have it. An empty copy remains after its shard has moved away.
func (c *Copy) isMember() bool { return c.self.Target || c.Serves() }

// Serves reports whether the copy has what it should, and answers reads.
func (c *Copy) Serves() bool { return c.inSync(c.self.Store) }

// TakesWrites reports whether the copy takes writes. One that is to leave does not, if there are others.
func (c *Copy) TakesWrites() bool { return c.Serves() && !c.stopped }

// Write takes writes at a cluster time in milliseconds, and gives them one number. Each has another key.
func (c *Copy) Write(now int64, list ...*replica.Entry) { c.WriteAfter(now, 0, list...) }

// WriteAfter is [Copy.Write] with a number above floor, so that the writes win against one that this copy has not heard of yet.
func (c *Copy) WriteAfter(now int64, floor replica.Number, list ...*replica.Entry) {
	ch := c.mark(now)
	ch.have[0].clock = max(ch.have[0].clock, floor+1)
	for _, e := range list {
		e.Number = ch.have[0].clock
		ch.entries = append(ch.entries, &Entry{Entry: *e, Origin: ch.me})
	}
	c.change(ch)
}

// mark returns the change by which this copy has made all its writes up to now. An unchecked copy cannot claim that of its
// origin, so it takes a new one.
func (c *Copy) mark(now int64) Change {
	me := c.me
	if me == (Origin{}) || c.check.unchecked {
		me = Origin{c.self.Store, c.seen + uint64(now)}
	}
	return Change{kind: put, me: me, have: marks{{me, max(c.clock+1, replica.Number(now)<<countBits)}}}
}

// Forget drops the deletions and expired values that nobody needs any more. For the others, it says up to where this copy has made
// all its writes. It leaves a note in the journal, so that a replay does not pile up what was forgotten.
func (c *Copy) Forget(now int64) {
	c.SetTime(now)
	c.trimDelivered()

	// While the shard is written anew, the pieces may have a value that only its deletion keeps from coming back in a replay.
	if !c.keys.HasDeadlines() || !c.Serves() || c.clean != nil {
		return
	}

	horizon := c.horizon()
	forgotten, waits := c.forgetDead(horizon, now)
	if forgotten > 0 {
		c.change(Change{kind: expire, have: c.have, horizon: horizon, now: now})
	}
	if waits > c.have.of(c.me) && !c.check.unchecked {
		c.change(c.mark(now))
	}
}

// horizon returns the clock up to which all members have all writes that there will ever be.
func (c *Copy) horizon() replica.Number {
	horizon := replica.Number(math.MaxUint64)
	var origins []Origin
	var all []marks
	for _, m := range c.members {
		t := told{me: c.me, have: c.have}
		if m.Store != c.self.Store {
			// By an older state it may hear from a store that is out, and by a newer one it may know of a member that we do not.
			if t = c.told[m.Store]; t.seen < max(c.row.Version, m.Since) || t.seen > c.seen {
				return 0
			}
		}
		if c.inSync(m.Store) {
			origins = append(origins, t.me)
		}
		all = append(all, t.have)
	}
	for _, have := range all {
		for _, o := range origins {
			horizon = min(horizon, have.of(o))
		}
		for _, k := range append(slices.Clip(have), c.have...) {
			if !slices.Contains(origins, k.Origin) && have.of(k.Origin) != c.have.of(k.Origin) {
				return 0 // one of those that are out, whose last writes are still on their way
			}
		}
	}
	return horizon
}

// Clean writes the next piece of the shard to the journal again, so that what the journal has of it before can go. It returns true when
// all is written, and when it cannot begin because much is missing here.
func (c *Copy) Clean() (done bool) {
	if c.walk.from != 0 {
		return true
	}
	kind, behind := add, ""
	if c.clean == nil {
		kind = begin
	} else {
		behind = *c.clean
	}
	list, more := walkOver(c.keys, behind, lacksAll, c.limits)
	c.place = c.journal.Note(c.id, Change{kind: kind, entries: list})
	if more {
		c.clean = &list[len(list)-1].Key
		return false
	}
	c.clean = nil
	if len(c.forgot) > 0 {
		c.journal.Note(c.id, forgotten(c.forgot, c.forgot.highest()))
	}
	c.place = c.journal.Note(c.id, Change{kind: again, me: c.me, have: c.have})
	return true
}

// Store is the number of the copy's store.
func (c *Copy) Store() uint64 { return c.self.Store }

// Others are the other stores that have the shard, or should have it.
func (c *Copy) Others() (list []uint64) {
	for _, m := range c.members {
		if m.Store != c.self.Store {
			list = append(list, m.Store)
		}
	}
	return list
}

// Clock is that of the latest write that was heard of.
func (c *Copy) Clock() replica.Number { return c.clock }

// Row is the shard's row that was seen last.
func (c *Copy) Row() fsm.Replicas { return c.row }

// Bytes is what the values take in memory.
func (c *Copy) Bytes() int { return c.bytes }

// Values is how many there are, with those that have expired since.
func (c *Copy) Values() int { return c.values }

// Newest returns the newest entry of a key; nil if there is none.
func (c *Copy) Newest(key string) *replica.Entry {
	if e := c.newest(key); e != nil {
		return &e.Entry
	}
	return nil
}

// Scan yields the values from a key on, in order.
func (c *Copy) Scan(from string, yield func(*replica.Entry) bool) {
	c.keys.Ascend(from, func(r keytree.Ref) bool { return r.Deleted() || yield(&unpack(r).Entry) })
}

// ScanAll is [Copy.Scan] with the deletions.
func (c *Copy) ScanAll(from string, yield func(*replica.Entry) bool) {
	c.keys.Ascend(from, func(r keytree.Ref) bool { return yield(&unpack(r).Entry) })
}

// ScanExpiring yields the values that have a time to live, the soonest to expire first.
func (c *Copy) ScanExpiring(yield func(*replica.Entry) bool) {
	c.keys.AscendDeadlines(keytree.Expiring, func(r keytree.Ref) bool { return yield(&unpack(r).Entry) })
}

// ByRevision lists the values that have a prefix and are live at a time, in the order of their revisions. It returns their
// number, and a function that returns one of them. That function may be called while the copy changes.
func (c *Copy) ByRevision(prefix string, now int64) (count int, value func(index int) *replica.Entry) {
	list := c.keys.Copy().List(prefix, now, keytree.Ref.Number)
	return list.Len(), func(index int) *replica.Entry { return &unpack(list.At(index)).Entry }
}
