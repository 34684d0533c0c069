package keydiff

import (
	"cmp"
	"encoding/base64"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// sides has the same portion of the live shard and of the copies.
type sides struct {
	keyspace *fsm.Keyspace
	shard    int
	live     side
	copies   []savedSide
}

type savedSide struct {
	from *source
	side
}

// finding is a copy's version of a key, beside the live one.
type finding struct {
	key   string
	from  *source
	saved *version
	// isInferred marks a deletion that the copy has forgotten. Its number is the highest possible one.
	isInferred bool
	// live is nil if the live shard has no entry of the key.
	live        *version
	state       string
	isAmbiguous bool
}

// differences returns the keys that differ, sorted.
func (s *sides) differences() (found []*finding) {
	keys := maps.Clone(s.live.keys)
	for _, c := range s.copies {
		maps.Copy(keys, c.keys)
	}

	for _, key := range slices.Sorted(maps.Keys(keys)) {
		newest := s.newestVersions(key)
		for _, f := range newest {
			f.state = s.stateOf(f)
			f.isAmbiguous = f.isAmbiguous || len(newest) > 1
			if f.state != "" {
				found = append(found, f)
			}
		}
	}
	return found
}

// newestVersions returns the versions of a key that no copy has a provably newer one of, each content once.
func (s *sides) newestVersions(key string) (newest []*finding) {
	var all []*finding
	for _, c := range s.copies {
		f := &finding{key: key, from: c.from, saved: c.keys[key], live: s.live.keys[key]}
		if forgotten := c.from.origin.Forgotten; f.saved == nil && forgotten != 0 && c.from.covers(s.shard) {
			f.saved, f.isInferred = &version{revision: replica.Number(forgotten)}, true
		}
		if f.saved != nil && !f.saved.isTorn {
			all = append(all, f)
		}
	}

	// Of equal versions, the one that proves most comes first.
	slices.SortStableFunc(all, func(a, b *finding) int { return cmp.Compare(b.olderBelow(), a.olderBelow()) })
	for _, f := range all {
		f.isAmbiguous = slices.ContainsFunc(all, f.mayBeUnknownTo)
		isOutdated := slices.ContainsFunc(all, func(other *finding) bool { return f.isOlderThan(other) && !f.mayBeUnknownTo(other) })
		isRepeated := slices.ContainsFunc(newest, func(other *finding) bool { return isSame(f.saved, other.saved) })
		isGuess := f.isInferred && !f.isLiveOlder()
		if !isOutdated && !isRepeated && !isGuess {
			newest = append(newest, f)
		}
	}
	return newest
}

func (f *finding) isOlderThan(other *finding) bool {
	return f.saved.revision < other.saved.revision && f.from.isComparable(f.saved.revision, other.from)
}

// mayBeUnknownTo reports whether a later copy may lack a key because it never had it, like the live shard. That copy may be of a
// second loss. It may also have deleted the key.
func (f *finding) mayBeUnknownTo(other *finding) bool {
	isSameEpoch := replica.EpochOf(f.saved.revision) == replica.EpochOf(other.saved.revision)
	return other.isInferred && !f.live.exists() && !isSameEpoch && f.isOlderThan(other)
}

// olderBelow returns the number below which an entry of the live shard is provably older than the saved version.
func (f *finding) olderBelow() replica.Number {
	if !f.from.isSameLayout {
		return 0
	}
	return min(f.saved.revision, replica.Number(f.from.origin.SharedBelow))
}

func (f *finding) isLiveOlder() bool { return f.live != nil && f.live.number < f.olderBelow() }

// stateOf returns how a key differs, or "" if it is not listed. A missing key may yet be proven undone by the shard's leader.
func (s *sides) stateOf(f *finding) string {
	switch {
	case isSame(f.saved, f.live):
		return ""
	case f.isLiveOlder():
		return client.KeyUndone
	case s.hasReceived(f):
		return ""
	case f.live.exists():
		return client.KeyChanged
	case f.live == nil && f.from.isSameKeyspace && s.keyspace.IsDurable() && s.live.floorOf(f.key) == 0:
		return client.KeyUndone
	}
	return client.KeyMissing
}

// isUndoneIfLacking reports whether a missing key is undone, provided that the shard's leader has no later deletion of it. Deleting
// a durable key that is not stored writes only its floor.
func (s *sides) isUndoneIfLacking(f *finding) bool {
	isMissing := f.live == nil && f.state == client.KeyMissing
	return isMissing && !s.keyspace.Multi() && s.live.floorOf(f.key) < f.olderBelow()
}

// hasReceived reports whether the live shard provably had the saved version, or its rules let a later one win.
func (s *sides) hasReceived(f *finding) bool {
	saved := f.saved.revision
	if !f.from.isShared(saved) {
		return false
	}

	wasReceived := uint64(saved) <= f.from.origin.Received
	if f.live == nil {
		return wasReceived
	}
	isSameEpoch := replica.EpochOf(f.live.revision) == replica.EpochOf(saved)
	return f.live.revision > saved && (wasReceived || isSameEpoch || s.keyspace.Multi())
}

func (f *finding) view() client.SetAsideKey {
	key := client.SetAsideKey{Key: f.key, State: f.state, Copy: f.from.ID, Ambiguous: f.isAmbiguous, Saved: f.saved.content}
	if !utf8.ValidString(f.key) {
		key.KeyBase64 = base64.StdEncoding.EncodeToString([]byte(f.key))
	}

	if f.live != nil {
		key.Live = f.live.content
	}

	key.Committed = uint64(f.saved.revision) <= f.from.origin.Committed
	return key
}
