// Package keydiff lists the keys that differ between copies that were set aside and the live keyspace.
//
// Contents decide whether a key differs, and the numbers of its entries only say how. A key is never put together from
// several copies. ADR 131 has the rules.
package keydiff

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/aside"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// Live is the store of the live keyspace.
type Live interface {
	ReadShard(ctx context.Context, k *fsm.Keyspace, shard int, prefix string, take func([]*replica.Entry) error) error
	Lacks(ctx context.Context, k *fsm.Keyspace, shard int, entries []*replica.Entry) ([]bool, error)
}

// Copy is a replica that was set aside.
type Copy struct {
	// ID is NODE/NAME.
	ID string
	// Origin is nil for a file of release 0.6.0 or earlier.
	Origin *aside.Origin
	// Values is how many values were saved, if there is an origin.
	Values int
	// Read passes on all values and deletions. Their numbers are their revisions.
	Read func(ctx context.Context, take func(*replica.Entry) error) error
}

// defaultBudget is how many bytes of entries a comparison holds, unless one slot has more.
const defaultBudget = 64 << 20

// Comparison compares copies with a keyspace.
type Comparison struct {
	Live     Live
	Keyspace *fsm.Keyspace
	// Now is the cluster's time, by which values expire.
	Now time.Time
	// Budget replaces [defaultBudget] if it is not 0.
	Budget int
}

// Run passes the differences to take, shard by shard. Each key is read at one moment.
func (c Comparison) Run(ctx context.Context, copies []Copy, take func(client.SetAsideKey) error) error {
	byShard := map[int][]*source{}
	for _, one := range copies {
		s := newSource(one, c.Keyspace)
		shards, err := s.survey(ctx, c.Keyspace)
		if err != nil {
			return err
		}
		for shard := range shards {
			byShard[shard] = append(byShard[shard], s)
		}
	}

	for _, shard := range slices.Sorted(maps.Keys(byShard)) {
		if err := c.compare(ctx, portion{shard: shard, of: 1}, byShard[shard], take); err != nil {
			return err
		}
	}
	return nil
}

// portion is the keys of a live shard whose slots have one remainder. All entries of a durable key have one slot.
type portion struct{ shard, remainder, of int }

func (p portion) halves() []portion {
	return []portion{{p.shard, p.remainder, 2 * p.of}, {p.shard, p.remainder + p.of, 2 * p.of}}
}

// errOverBudget ends the reading of a portion that must be halved.
var errOverBudget = errors.New("the entries exceed the budget")

func (c Comparison) compare(ctx context.Context, p portion, sources []*source, take func(client.SetAsideKey) error) error {
	s, err := c.read(ctx, p, sources)
	if errors.Is(err, errOverBudget) {
		for _, half := range p.halves() {
			if err := c.compare(ctx, half, sources, take); err != nil {
				return err
			}
		}
		return nil
	}
	if err != nil {
		return err
	}

	found := s.differences()
	if err := c.proveMissing(ctx, s, found); err != nil {
		return err
	}
	for _, f := range found {
		key := f.view()
		key.LostMessages = c.Keyspace.IsDurable() // a delivered message soon leaves no trace, so no key is known to have had none
		if err := take(key); err != nil {
			return err
		}
	}
	return nil
}

// read decodes a portion of the live shard and of each copy.
func (c Comparison) read(ctx context.Context, p portion, sources []*source) (*sides, error) {
	g := gatherer{Comparison: c, portion: p}
	s := &sides{keyspace: c.Keyspace, shard: p.shard}

	if err := c.Live.ReadShard(ctx, c.Keyspace, p.shard, "", g.addAll); err != nil {
		return nil, err
	}
	s.live = g.decode()

	for _, from := range sources {
		if err := from.Read(ctx, g.add); err != nil {
			return nil, err
		}
		s.copies = append(s.copies, savedSide{from, g.decode()})
	}
	return s, nil
}

// gatherer collects the entries of a portion, one side after the other.
type gatherer struct {
	Comparison
	portion
	entries []*replica.Entry
	// bytes counts all sides. isDivisible says that one of their entries has another slot than the first one.
	bytes       int
	firstSlot   int
	isDivisible bool
}

func (g *gatherer) addAll(page []*replica.Entry) error {
	for _, e := range page {
		if err := g.add(e); err != nil {
			return err
		}
	}
	return nil
}

func (g *gatherer) add(e *replica.Entry) error {
	shard, err := sharding.ShardOf(g.Keyspace, e.Key)
	slot := int(sharding.Slot(e.Key))
	if err != nil || shard != g.shard || slot%g.of != g.remainder {
		return err
	}

	if g.bytes == 0 {
		g.firstSlot = slot
	}
	g.isDivisible = g.isDivisible || slot != g.firstSlot
	g.bytes += replica.EntryOverhead + len(e.Key) + len(e.Value)
	g.entries = append(g.entries, e)

	if g.isDivisible && g.bytes > cmp.Or(g.Budget, defaultBudget) {
		return errOverBudget
	}
	return nil
}

// decode returns the keys of the entries that were added since the last call.
func (g *gatherer) decode() side {
	list := g.entries
	g.entries = nil
	if g.Keyspace.IsDurable() {
		return decodeDurable(list)
	}
	return decodeOrdinary(list, g.Now)
}

// proveMissing asks the shard's leader which of the missing keys it cannot have deleted, and marks those as undone.
func (c Comparison) proveMissing(ctx context.Context, s *sides, found []*finding) error {
	var asked []*finding
	var entries []*replica.Entry
	for _, f := range found {
		if s.isUndoneIfLacking(f) {
			asked = append(asked, f)
			entries = append(entries, &replica.Entry{Key: f.saved.entryName, Number: f.olderBelow()})
		}
	}

	lacks, err := c.Live.Lacks(ctx, c.Keyspace, s.shard, entries)
	for n, isLacking := range lacks {
		if isLacking {
			asked[n].state = client.KeyUndone
		}
	}
	return err
}
