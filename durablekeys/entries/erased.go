package entries

import (
	"maps"
	"slices"
	"strings"
)

// A restore leaves out the entries of a key that was erased after the backup (ADR 143), except:
//
//	p, m, d    of its messages to other keys, which may be transfers; o counts those again
//	i          of the messages from other keys, whose senders would deliver them again
//	r          with only their status, so that no repeat runs
//	h          because a pause outlasts a deletion

// SavedEntry is an entry of a backup.
type SavedEntry struct {
	Name, Value string
	// Expires is 0 for never.
	Expires int64
}

// ErasureFilter removes erased keys from the entries of a saved shard, which may come in any order.
type ErasureFilter struct {
	// IsErased reports whether a key was erased after the backup. group is "" for the shard's own.
	IsErased func(group, key string) bool

	// Keys counts the keys that it has dropped, and Messages the messages of erased keys that it has kept.
	Keys, Messages int
	// Awaited counts the kept pairs that have messages to an erased key.
	Awaited int

	held map[string]*heldKey
}

// heldKey has the entries of an erased key that can only be decided at the end of its shard.
type heldKey struct {
	// outbox counts its messages to other keys, and own has the IDs of those to itself.
	outbox outbox
	own    map[MessageID]bool
	// received are the messages whose receipts have no expiry. Nobody would release those in own.
	received []MessageID
}

// Pass returns an entry as it is to be restored, and whether it is. It drops an erased key's entry of an unknown kind.
func (f *ErasureFilter) Pass(e SavedEntry) (_ SavedEntry, isKept bool) {
	key, rest, isValid := splitName(e.Name)
	if !isValid || belongsToShard(e.Name) {
		return e, true
	}

	isKept = true
	if f.IsErased("", key) {
		e, isKept = f.passErased(e, key, rest)
	}
	if isKept && strings.HasPrefix(e.Name, pairKind) {
		f.countAwaited(e.Value)
	}
	return e, isKept
}

// belongsToShard reports whether an entry's hash tag is only a number that selects a slot. A key may have the same digits.
func belongsToShard(name string) bool {
	_, role := RoleOf(name)
	return role == FloorRole || role == ClockRole
}

func (f *ErasureFilter) passErased(e SavedEntry, key, rest string) (_ SavedEntry, isKept bool) {
	switch kind := e.Name[:1]; kind {
	case headKind:
		f.Keys++
	case pauseKind:
		return e, true
	case receiptKind:
		return emptySaved(e, rest)
	case receivedKind:
		if e.Expires != 0 {
			return e, true
		}
		k := f.heldAt(key)
		k.received = append(k.received, MessageID(rest))
	case pairKind, messageKind, duePairKind:
		if isToItself := strings.HasPrefix(rest, string(receiverID("", key))); isToItself {
			f.heldAt(key).noteOwn(kind, e.Value)
			return e, false
		}
		if kind == messageKind {
			f.Messages++
			f.heldAt(key).noteOutgoing(e.Value)
		}
		return e, true
	}
	return e, false
}

// emptySaved does to a saved receipt what a deletion does to a live one. It drops a damaged one, which may have a response.
func emptySaved(e SavedEntry, name string) (_ SavedEntry, isKept bool) {
	stored, err := parseReceipt(e.Value)
	if err != nil {
		return e, false
	}

	if !strings.HasPrefix(name, repairReceipt) && !IsDeferral(stored.response) {
		e.Value = strings.TrimSuffix(e.Value, stored.response) + withoutContent(stored.response)
	}
	return e, true
}

func (f *ErasureFilter) countAwaited(storedPair string) {
	p, err := new(key).parsePair("", storedPair)
	if err == nil && p.first != "" && f.IsErased(p.group, p.to) {
		f.Awaited++
	}
}

func (f *ErasureFilter) heldAt(key string) *heldKey {
	if f.held == nil {
		f.held = map[string]*heldKey{}
	}
	if f.held[key] == nil {
		f.held[key] = &heldKey{own: map[MessageID]bool{}}
	}
	return f.held[key]
}

func (k *heldKey) noteOutgoing(message string) {
	k.outbox.count++
	k.outbox.bytes += len(messageAt("", message).JSON)
}

// noteOwn notes the IDs in an entry of the key's messages to itself.
func (k *heldKey) noteOwn(kind, value string) {
	switch kind {
	case messageKind:
		k.own[messageAt("", value).ID] = true
	case pairKind:
		p, err := new(key).parsePair("", value)
		if err != nil {
			return
		}
		for _, id := range p.delivered {
			k.own[id] = true
		}
	}
}

// Flush ends a shard, and returns the further entries to restore in it.
func (f *ErasureFilter) Flush() (list []SavedEntry) {
	for _, name := range slices.Sorted(maps.Keys(f.held)) {
		k, held := key{name: HeadName(name)}, f.held[name]
		if held.outbox.count > 0 {
			list = append(list, SavedEntry{Name: k.outboxName(), Value: held.outbox.encode()})
		}
		for _, id := range held.received {
			if !held.own[id] {
				list = append(list, SavedEntry{Name: k.receivedName(id)})
			}
		}
	}

	f.held = nil
	return list
}
