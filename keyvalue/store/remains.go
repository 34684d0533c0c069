package store

import (
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/logged"
	"github.com/pacelinehq/paceline/sharding/multi"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// longestResident is the length of the longest value that the remains of a log keep in memory.
const longestResident = 256

// salvageLimits bound a page of a source, and a change of the new log.
var salvageLimits = replica.Limits{Entries: 1 << 14, Bytes: pieceBytes}

// remains is what can be verified of a damaged log. It is a source for the salvage of this store, and of others.
type remains struct {
	files  DamagedLog
	values *logged.Reader
	// opening tells this scan from others, and from an open store.
	opening uint64
	// store is the row of the log's store; nil if the cluster has none for it, so that there is nothing to salvage.
	store *fsm.Store

	self    identity // the last one that is intact
	layouts layouts
	lineage *lineage
	holes   int
	// spansLoss is set if changes precede the handling of a lost history. A hole may hide that their tables were replaced.
	spansLoss bool

	mu        sync.Mutex // guards the tables after the scan
	fragments *replica.Fragments
	multi     *multi.Remains
}

// remainsScan fills [remains] from the records and the holes of a log.
type remainsScan struct {
	*remains
	record notePosition
	// first is the number of the log's first record; 0 if a hole comes before it.
	first uint64
	// isIdentityLast is set if no hole follows the last identity.
	isIdentityLast bool
	hasChanges     bool
}

// readRemains scans the files of a node's store, and counts the records in progress.
func readRemains(ctx context.Context, files DamagedLog, st *fsm.State, node string, progress *atomic.Uint64) (*remains, error) {
	r := &remains{files: files, opening: rand.Uint64(), layouts: layouts{byKeyspace: map[uint64]fsm.StoredLayout{}}, lineage: newLineage()}
	r.values = logged.NewReader(remainsLog{files}, func(context.Context, logged.Shard, item) ([]byte, bool) { return nil, false })

	scan := &remainsScan{remains: r}
	err := files.Scan(ctx, func(index, at uint64, record []byte) error {
		progress.Add(1)
		scan.take(index, at, record)
		return nil
	}, scan.noteHole)
	if err != nil {
		return nil, err
	}

	r.store = scan.storeIn(st, node)
	if scan.mayLackItsEnd() {
		scan.noteHole()
	}
	r.fragments.End()
	return r, nil
}

// begin makes the tables at the first record or hole.
func (s *remainsScan) begin(first uint64) {
	if s.fragments == nil {
		s.first = first
		s.fragments = replica.NewFragments(s, salvageLimits, first == 1)
		s.multi = multi.NewRemains(first == 1)
	}
}

func (s *remainsScan) take(index, at uint64, record []byte) {
	s.begin(index)
	s.record = notePosition{at, len(record)}
	if err := s.replay(record); err != nil {
		s.noteHole()
	}
}

// replay applies a record, or nothing of one that cannot be decoded.
func (s *remainsScan) replay(record []byte) error {
	if len(record) == 0 {
		return errors.New("empty record")
	}

	switch kind, body := record[0], record[1:]; kind {
	case recordOpened:
		var self identity
		if err := json.Unmarshal(body, &self); err != nil {
			return err
		}
		s.self, s.isIdentityLast = self, true
		return nil
	case recordChanges:
		s.hasChanges = true
		return replayWhole(body, replica.ReadNotes, s.fragments.Replay)
	case recordMulti:
		return replayWhole(body, multi.ReadNotes, s.multi.Replay)
	case recordLayout:
		handled := len(s.lineage.known.Handled)
		err := errors.Join(s.layouts.replay(body), s.lineage.replay(body))
		if s.hasChanges && len(s.lineage.known.Handled) > handled {
			s.spansLoss = true
		}
		return err
	}
	return errors.New("unknown record type")
}

// replayWhole decodes all notes of a record before it applies the first.
func replayWhole[C any](body []byte, read func([]byte, func(replica.ID, C) error) error, apply func(replica.ID, C)) error {
	var ids []replica.ID
	var changes []C
	err := read(body, func(id replica.ID, c C) error {
		ids = append(ids, id)
		changes = append(changes, c)
		return nil
	})
	if err != nil {
		return err
	}

	for n, c := range changes {
		apply(ids[n], c)
	}
	return nil
}

func (s *remainsScan) noteHole() {
	s.begin(0)
	s.holes++
	s.isIdentityLast = false
	s.fragments.Hole()
	s.multi.Hole()
}

// storeIn returns the store whose log this is, or nil.
func (s *remainsScan) storeIn(st *fsm.State, node string) *fsm.Store {
	if named, exists := st.Stores.Get(s.self.Store); exists && (named.Node == node || named.Node == "") {
		return named
	}
	if attached, exists := st.StoreOn(node); exists && !s.isIdentityLast { // its identity may be in a hole
		return attached
	}
	return nil
}

// mayLackItsEnd reports whether records may be missing behind the last one. No scan can see that.
func (s *remainsScan) mayLackItsEnd() bool {
	hasMissedAProcess := s.store != nil && s.self.Opened < s.store.Opened
	isUnexplained := s.holes == 0
	return hasMissedAProcess || isUnexplained || s.self.hasLostRecords(s.first)
}

// Note implements [replica.Journal]. A replay notes nothing.
func (*remainsScan) Note(replica.ID, replica.Change) uint64 { return 0 }

// Keeps implements [replica.Journal].
func (*remainsScan) Keeps(_ string, length int) bool { return length > longestResident }

// LastRecord implements [replica.Journal].
func (s *remainsScan) LastRecord() (record uint64, length int) {
	return s.record.record, s.record.length
}

// lostFrom returns the first index that the cluster has lost and the store may have acted on. A hole may hide how far it got.
func (r *remains) lostFrom(losses map[string]uint64) (index uint64, isAffected bool) {
	r.lineage.mu.Lock()
	defer r.lineage.mu.Unlock()
	return r.lineage.firstUnhandled(losses)
}

// isOutdated reports whether the files have changed since the scan: the operator has moved them, or a value has gone bad.
func (r *remains) isOutdated() bool { return !r.files.IsInPlace() || r.values.Damage.Newest() != 0 }

// remainsLog implements [logged.Log].
type remainsLog struct{ files DamagedLog }

func (l remainsLog) ReadAt(record uint64, offset int, b []byte) error {
	return l.files.ReadPart(record, offset, b)
}

func (remainsLog) ReadCached(uint64, int, []byte) bool { return false }

func (remainsLog) First() uint64 { return 0 }
