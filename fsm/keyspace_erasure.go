package fsm

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"
)

// The cluster remembers which durable keys it has erased, so that a restore can leave them out. The record has a keyed hash
// and a place in the log for each. Restores keep it, and backups lack it. See ADR 143.

const (
	// maxErasedKeys is how many erased keys the cluster remembers at least.
	maxErasedKeys = 100_000
	// erasedKeysSlack is how many more it collects before it forgets the oldest, which needs a sort.
	erasedKeysSlack = 1_000

	erasureHashBytes = 16
)

// logMoment is the place of an entry in the log. Its time also orders it among those of another cluster.
type logMoment struct {
	Time  time.Time `json:"time"`
	Index uint64    `json:"index"`
}

func (m logMoment) compare(other logMoment) int {
	return cmp.Or(m.Time.Compare(other.Time), cmp.Compare(m.Index, other.Index))
}

func (m logMoment) isAfter(at time.Time, index uint64) bool {
	return m.compare(logMoment{Time: at, Index: index}) > 0
}

// erasureRecord is the only row of its table.
type erasureRecord struct {
	// Secret is the key of the hashes.
	Secret string `json:"secret"`
	// Newest is the last erasure, and Forgotten the last one whose row was dropped.
	Newest    logMoment `json:"newest,omitzero"`
	Forgotten logMoment `json:"forgotten,omitzero"`
}

// erasedKey is the last erasure of a key.
type erasedKey struct {
	Hash string    `json:"hash"`
	At   logMoment `json:"at"`
}

var erasureRecordTable = tableSpec[erasureRecord]{
	Name: "erasureRecord", Noun: "record of erasures", Private: true, Key: func(*erasureRecord) string { return clusterKey },
}

var erasedKeyTable = tableSpec[erasedKey]{
	Name: "erasedKeys", Noun: "erased key", Private: true, Key: func(k *erasedKey) string { return k.Hash },
}

// ErasureHash returns the hash of a group's durable key for [RecordErasures], or "" before [InitErasures].
func (s *State) ErasureHash(group, key string) string {
	record, exists := s.erasureRecord.Get(clusterKey)
	if !exists {
		return ""
	}

	mac := hmac.New(sha256.New, []byte(record.Secret))
	_, _ = mac.Write([]byte(group + "/" + key)) // a hash never fails
	return hex.EncodeToString(mac.Sum(nil)[:erasureHashBytes])
}

// IsErasedAfter reports whether the cluster remembers an erasure of a durable key after the state with a time and an index.
func (s *State) IsErasedAfter(group, key string, at time.Time, index uint64) bool {
	erased, exists := s.erasedKeys.Get(s.ErasureHash(group, key))
	return exists && erased.At.isAfter(at, index)
}

// LastErasure returns the ID of the last erasure of a durable key, which is its index in the log, or 0 if the cluster remembers none.
func (s *State) LastErasure(group, key string) uint64 {
	erased, exists := s.erasedKeys.Get(s.ErasureHash(group, key))
	if !exists {
		return 0
	}
	return erased.At.Index
}

// ErasuresAfter reports whether the cluster has erased keys after the state with a time and an index, and whether it
// remembers all of them.
func (s *State) ErasuresAfter(at time.Time, index uint64) (exist, areRemembered bool) {
	record, exists := s.erasureRecord.Get(clusterKey)
	if !exists {
		return false, true
	}
	return record.Newest.isAfter(at, index), !record.Forgotten.isAfter(at, index)
}

// CountErasedKeys returns how many erased keys the cluster remembers, and its limit.
func (s *State) CountErasedKeys() (count, limit int) {
	return min(s.erasedKeys.Len(), maxErasedKeys), maxErasedKeys
}

// CheckErasable refuses an erasure in the data of a group, which has an ID, if a restore could undo it unnoticed.
func (s *State) CheckErasable(group string, keyspace uint64) error {
	name := DurableDataName(group)
	if data, exists := s.DurableData(group); !exists || data.ID != keyspace {
		return Errorf(Unavailable, "keyspace", name, "was restored or deleted during the erasure").WithHint("erase the key again")
	}

	for _, staged := range s.StagedKeyspaces() {
		if staged.Staged.Name == name {
			return Errorf(Unavailable, "keyspace", name, "is being restored, so its keys cannot be erased now").
				WithHint("erase them after the restore; if it has died: paceline keyspace delete %s", staged.Name)
		}
	}
	return nil
}

// InitErasures gives the record of erasures its secret. It changes nothing if the record has one.
type InitErasures struct {
	Secret string `json:"secret"`
}

// Format implements [fmt.Formatter]: a command may be printed, its secret not.
func (InitErasures) Format(f fmt.State, _ rune) { _, _ = fmt.Fprint(f, "InitErasures{(secret)}") }

// Name implements [Command].
func (InitErasures) Name() string { return "InitErasures" }

// Apply implements [Command]; it has no value.
func (c InitErasures) Apply(tx *Tx) (any, error) {
	if c.Secret == "" {
		return nil, Errorf(Invalid, "record of erasures", "", "needs a secret")
	}
	if !tx.erasureRecord.Has(clusterKey) {
		tx.put(&tx.State.erasureRecord, &erasureRecord{Secret: c.Secret})
	}
	return nil, nil
}

// RecordErasures notes that durable keys were erased. It follows their deletion.
type RecordErasures struct {
	Group string `json:"group"`
	// Keyspace is the ID of the data in which the keys were deleted.
	Keyspace uint64 `json:"keyspace"`
	// Hashes are those of [State.ErasureHash].
	Hashes []string `json:"hashes"`
}

// Name implements [Command].
func (RecordErasures) Name() string { return "RecordErasures" }

// Apply implements [Command]; it has no value.
func (c RecordErasures) Apply(tx *Tx) (any, error) {
	record, exists := tx.erasureRecord.Get(clusterKey)
	isMalformed := func(hash string) bool { return len(hash) != hex.EncodedLen(erasureHashBytes) }
	if !exists || len(c.Hashes) == 0 || slices.ContainsFunc(c.Hashes, isMalformed) {
		return nil, Errorf(Invalid, "record of erasures", "", "needs a secret, and hashes of %d bytes", erasureHashBytes)
	}
	if err := tx.CheckErasable(c.Group, c.Keyspace); err != nil {
		return nil, err
	}

	next := *record
	next.Newest = logMoment{Time: tx.Meta.Time, Index: tx.Meta.Index}
	for _, hash := range c.Hashes {
		tx.put(&tx.State.erasedKeys, &erasedKey{Hash: hash, At: next.Newest})
	}

	if tx.erasedKeys.Len() > maxErasedKeys+erasedKeysSlack {
		next.Forgotten = tx.forgetOldErasures()
	}
	tx.put(&tx.State.erasureRecord, &next)
	return nil, nil
}

// forgetOldErasures drops the oldest rows above the limit, and returns the moment of the newest of them.
func (tx *Tx) forgetOldErasures() logMoment {
	rows := collect(tx.erasedKeys.All())
	slices.SortFunc(rows, func(a, b *erasedKey) int { return cmp.Or(a.At.compare(b.At), strings.Compare(a.Hash, b.Hash)) })

	oldest := rows[:len(rows)-maxErasedKeys]
	for _, row := range oldest {
		tx.del(&tx.State.erasedKeys, row.Hash)
	}
	return oldest[len(oldest)-1].At
}
