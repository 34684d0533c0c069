package turnhistory

import (
	"slices"
	"strings"
)

// The bytes that an entry and a key take beside their contents, in the structs and the map.
const entryOverhead, keyOverhead = 96, 288

// limits bound a pool in all, and each of its keys.
type limits struct{ bytes, keyBytes, keyEntries int }

// keyID is a key in the data with an ID.
type keyID struct {
	keyspace uint64
	name     string
}

// entry is a record, or the JSON of a turn. Only an erasure replaces its data. Times are in nanoseconds since 1970.
type entry struct {
	data []byte
	// identity, unless it is empty, lets the entry replace an earlier one of its key. count and first include those.
	identity    string
	count       int
	first, last int64

	key *keyEntries
	// nextOfKey is its key's next newer entry. older and newer are its neighbours in its group.
	nextOfKey, older, newer *entry
}

func (e *entry) size() int { return entryOverhead + cap(e.data) + len(e.identity) }

func (e *entry) isRemoved() bool { return e.older == nil }

// keyEntries are those of one key.
type keyEntries struct {
	id             keyID
	group          *groupEntries
	oldest, newest *entry
	count, bytes   int
	// evicted is the time of the newest entry that has exceeded the key's limits.
	evicted int64
}

func (k *keyEntries) size() int { return keyOverhead + len(k.id.name) }

// find returns the entry with an identity, or nil.
func (k *keyEntries) find(identity string) *entry {
	if k == nil || identity == "" {
		return nil
	}
	e := k.oldest
	for e != nil && e.identity != identity {
		e = e.nextOfKey
	}
	return e
}

func (k *keyEntries) push(e *entry) {
	if k.newest == nil {
		k.oldest = e
	} else {
		k.newest.nextOfKey = e
	}
	k.newest = e
	k.count++
}

func (k *keyEntries) unlink(e *entry) {
	var before *entry
	for at := k.oldest; at != e; at = at.nextOfKey {
		before = at
	}

	if before == nil {
		k.oldest = e.nextOfKey
	} else {
		before.nextOfKey = e.nextOfKey
	}
	if k.newest == e {
		k.newest = before
	}
	k.count--
}

// groupEntries are those of one group's data. Package container/list would allocate once more for each.
type groupEntries struct {
	name     string
	keyspace uint64
	// end closes their ring: its newer neighbour is the oldest entry, and its older one the newest.
	end   entry
	bytes int
	// evicted is the time of the newest entry that has exceeded the pool's limit.
	evicted int64
}

func newGroupEntries(name string, keyspace uint64) *groupEntries {
	g := &groupEntries{name: strings.Clone(name), keyspace: keyspace}
	g.end.older, g.end.newer = &g.end, &g.end
	return g
}

func (g *groupEntries) oldest() *entry { return g.end.newer }

func (g *groupEntries) push(e *entry) {
	e.older, e.newer = g.end.older, &g.end
	e.older.newer, e.newer.older = e, e
}

func (g *groupEntries) unlink(e *entry) {
	e.older.newer, e.newer.older = e.newer, e.older
	e.older, e.newer = nil, nil
}

// pool keeps entries within a budget of bytes.
type pool struct {
	limits limits
	bytes  int
	// keys is one map for all groups, because a map does not shrink with its group's share.
	keys   map[keyID]*keyEntries
	groups []*groupEntries
}

func newPool(l limits) *pool { return &pool{limits: l, keys: map[keyID]*keyEntries{}} }

// add keeps an entry, and evicts older ones: first those past its key's limits, and then those of the largest group.
func (p *pool) add(group string, id keyID, e *entry) {
	k := p.keyFor(group, id)
	replaced := k.find(e.identity)
	e.key = k
	k.push(e)
	k.group.push(e)
	p.charge(k, e.size())

	e.count, e.first = 1, e.last
	if replaced != nil {
		e.count, e.first = replaced.count+1, replaced.first
		p.remove(replaced)
	}

	for k.count > p.limits.keyEntries || (k.bytes > p.limits.keyBytes && k.count > 1) {
		k.evicted = max(k.evicted, k.oldest.last)
		p.remove(k.oldest)
	}
	for p.bytes > p.limits.bytes {
		largest := slices.MaxFunc(p.groups, func(a, b *groupEntries) int { return a.bytes - b.bytes })
		largest.evicted = max(largest.evicted, largest.oldest().last)
		p.remove(largest.oldest())
	}
}

// keyFor returns the entries of a key, and adds the key and its group if they are new.
func (p *pool) keyFor(group string, id keyID) *keyEntries {
	if k := p.keys[id]; k != nil {
		return k
	}

	g := p.group(id.keyspace)
	if g == nil {
		g = newGroupEntries(group, id.keyspace)
		p.groups = append(p.groups, g)
	}

	id.name = strings.Clone(id.name) // it may point into a whole request
	k := &keyEntries{id: id, group: g}
	p.keys[id] = k
	p.charge(k, k.size())
	return k
}

// group returns the entries of a group's data, or nil.
func (p *pool) group(keyspace uint64) *groupEntries {
	if n := slices.IndexFunc(p.groups, func(g *groupEntries) bool { return g.keyspace == keyspace }); n >= 0 {
		return p.groups[n]
	}
	return nil
}

func (p *pool) charge(k *keyEntries, bytes int) {
	k.bytes += bytes
	k.group.bytes += bytes
	p.bytes += bytes
}

// remove deletes an entry, and its key with the last one.
func (p *pool) remove(e *entry) {
	k := e.key
	k.unlink(e)
	k.group.unlink(e)
	p.charge(k, -e.size())

	if k.count == 0 {
		delete(p.keys, k.id)
		p.charge(k, -k.size())
	}
}

// rewrite gives an entry other data. It drops the identity, which may repeat a part of the old data.
func (p *pool) rewrite(e *entry, data []byte) {
	before := e.size()
	e.data, e.identity = data, ""
	p.charge(e.key, e.size()-before)
}

// all returns its entries.
func (p *pool) all() (list []pooled) {
	for _, g := range p.groups {
		for e := g.oldest(); e != &g.end; e = e.newer {
			list = append(list, pooled{e, p})
		}
	}
	return list
}

// sweep deletes the groups that are gone, and the entries before a time.
func (p *pool) sweep(isGone func(keyspace uint64) bool, before int64) {
	p.groups = slices.DeleteFunc(p.groups, func(g *groupEntries) bool {
		isGone := isGone(g.keyspace)
		for g.oldest() != &g.end && (isGone || g.oldest().last < before) {
			p.remove(g.oldest())
		}
		return isGone
	})
}

// ofKey returns the entries of a key, and the time of the newest one that it may have lost.
func (p *pool) ofKey(id keyID) (entries []*entry, evicted int64) {
	if g := p.group(id.keyspace); g != nil {
		evicted = g.evicted
	}
	if k := p.keys[id]; k != nil {
		evicted = max(evicted, k.evicted)
		for e := k.oldest; e != nil; e = e.nextOfKey {
			entries = append(entries, e)
		}
	}
	return entries, evicted
}

// newest returns at most so many entries of a group, and the time of the newest one that it has lost or left out.
func (p *pool) newest(keyspace uint64, most int) (entries []*entry, evicted int64) {
	g := p.group(keyspace)
	if g == nil {
		return nil, 0
	}

	evicted = g.evicted
	for e := g.end.older; e != &g.end; e = e.older {
		if len(entries) == most {
			return entries, max(evicted, e.last)
		}
		entries = append(entries, e)
		evicted = max(evicted, e.key.evicted)
	}
	return entries, evicted
}
