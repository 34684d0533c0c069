package entries

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// Gatherer assembles whole keys from the entries that a shard had at one moment, which may come in any order.
type Gatherer struct {
	// Selects, unless it is nil, reports whether a key is wanted.
	Selects func(key string) bool

	keys map[string]*gathered
}

// gathered has the entries of one key.
type gathered struct {
	head     string
	values   map[uint64][]durablekeys.Value // by generation
	pairs    map[ReceiverID]string
	messages map[string]string // by what follows their hash tag
	tasks    int
	index    map[string]string // the bodies by the entries' names; nil for none
}

// Add notes an entry that is not deleted.
func (g *Gatherer) Add(name, value string) {
	key, rest, isValid := splitName(name)
	kind, _, _ := strings.Cut(name, "{")
	isContent := IsIndexEntry(name) || slices.Contains([]string{headKind, valueKind, laterValueKind, pairKind, messageKind, taskKind}, kind)
	if !isValid || !isContent || (g.Selects != nil && !g.Selects(key)) {
		return
	}

	k := g.keyAt(key)
	switch kind {
	case headKind:
		k.head = value
	case valueKind:
		k.values[0] = append(k.values[0], durablekeys.Value{Name: rest, JSON: []byte(value)})
	case laterValueKind:
		generation, name := splitGeneration(rest)
		k.values[generation] = append(k.values[generation], durablekeys.Value{Name: name, JSON: []byte(value)})
	case pairKind:
		k.pairs[ReceiverID(rest)] = value
	case messageKind:
		k.messages[rest] = value
	case taskKind:
		k.tasks++
	default:
		if k.index == nil {
			k.index = map[string]string{}
		}
		k.index[name] = value
	}
}

func (g *Gatherer) keyAt(key string) *gathered {
	if g.keys == nil {
		g.keys = map[string]*gathered{}
	}
	if g.keys[key] == nil {
		g.keys[key] = &gathered{values: map[uint64][]durablekeys.Value{}, pairs: map[ReceiverID]string{}, messages: map[string]string{}}
	}
	return g.keys[key]
}

// Flush passes the keys that have values, an alarm, messages or tasks to take, in order, and forgets them.
func (g *Gatherer) Flush(take func(*durablekeys.Whole) error) error {
	keys := g.keys
	g.keys = nil

	for _, key := range slices.Sorted(maps.Keys(keys)) {
		whole, err := keys[key].assemble(key)
		if err == nil && (whole.Exists() || len(whole.Messages)+whole.Tasks > 0) {
			err = take(whole)
		}
		if err != nil {
			return err
		}
		delete(keys, key)
	}
	return nil
}

func (g *gathered) assemble(name string) (_ *durablekeys.Whole, err error) {
	var h head
	if g.head != "" {
		if h, err = decodeHead(g.head); err != nil {
			return nil, err
		}
	}

	w := &durablekeys.Whole{Key: name, Revision: h.revision, Values: g.values[h.generation], Alarm: h.summary(name).Alarm.At, Tasks: g.tasks}
	if len(w.Values) != h.count {
		// The kind is not Internal, because the API logs such errors, and no log may have a key.
		return nil, fsm.Errorf(fsm.Conflict, "key", name, "is damaged: it has %d values, but its head counts %d", len(w.Values), h.count)
	}
	slices.SortFunc(w.Values, func(a, b durablekeys.Value) int { return cmp.Compare(a.Name, b.Name) })

	for _, entry := range slices.Sorted(maps.Keys(g.index)) {
		e, err := ParseIndexEntry(entry, g.index[entry])
		if err != nil {
			return nil, err
		}
		w.Index = append(w.Index, e)
	}

	for _, rest := range slices.Sorted(maps.Keys(g.messages)) {
		id, at := splitMessageName(rest)
		p, err := new(key).parsePair(id, g.pairs[id])
		if err != nil {
			return nil, err
		}
		w.Messages = append(w.Messages, p.waiting(messageAt(at, g.messages[rest])))
	}
	return w, nil
}
