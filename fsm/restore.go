package fsm

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/fsm/frozen"
	"github.com/pacelinehq/paceline/fsm/internal/table"
)

const (
	// MaxRestoreBytes is the most that one restore may stage.
	MaxRestoreBytes = 4 << 30
	// RestorePatience is how long a restore may go without a further piece
	// before it counts as abandoned.
	RestorePatience = 10 * time.Second

	restorePiece = 256 << 10
)

// RestoreCommands yields the commands that replace a cluster's state by s, in
// their order. Each has to be applied before the next one is proposed.
func (s *State) RestoreCommands() iter.Seq[Command] {
	s = s.WithoutCopies()
	return func(yield func(Command) bool) {
		content := s.fork()
		content.keep(NewState())
		(&Tx{State: content}).put(&content.Clusters, s.restoreSource())
		content.VolumeSets = s.VolumeSets       // the cluster may not know them
		(&Tx{State: content}).removeAllOutput() // or the log would have it
		for _, k := range collect(content.Keyspaces.All()) {
			if k.Staged != nil {
				(&Tx{State: content}).dropKeyspace(k.Name)
			}
		}
		last := CommitRestore{ID: fmt.Sprintf("%016x", content.Digest())}
		stage := func(data []byte) bool {
			piece := StageRestore{ID: last.ID, Number: last.Pieces, Data: slices.Clone(data)}
			last.Pieces++
			last.Bytes += int64(len(data))
			last.Checksum = crc32.Update(last.Checksum, castagnoli, data)
			return yield(piece)
		}
		var rest []byte
		for _, t := range content.tables() {
			err := t.WriteRows(func(row string) error {
				rest = appendBytes(appendBytes(rest, t.Name()), row)
				for len(rest) >= restorePiece {
					if !stage(rest[:restorePiece]) {
						return errStopped
					}
					rest = append(rest[:0], rest[restorePiece:]...)
				}
				return nil
			})
			if err != nil {
				return
			}
		}
		if stage(rest) {
			yield(last)
		}
	}
}

// restoreSource returns the row that tells a restore whose state it is, and since when that cluster has signed
// session IDs. No version restores the row itself.
func (s *State) restoreSource() *ClusterInfo {
	source := &ClusterInfo{ID: s.ClusterID()}
	if c, exists := s.Clusters.Get(clusterKey); exists && c.FeatureLevel >= LevelDefaults {
		source.FeatureLevel, source.SignedIDsSince = c.FeatureLevel, c.SignedIDsSince
	}
	return source
}

// errStopped ends a walk over rows that nobody wants any more.
var errStopped = errors.New("stopped")

// keep takes from another state what belongs to a cluster and its log, and not
// to the content that a snapshot restores.
func (s *State) keep(of *State) {
	s.Clusters, s.Nodes, s.RemovedNodes = of.Clusters, of.Nodes, of.RemovedNodes
	s.Requests, s.RequestOrder = of.Requests, of.RequestOrder
	s.Origins, s.Quarantine = of.Origins, of.Quarantine
	if of.Sessions.LastSlot() > s.Sessions.LastSlot() {
		s.Sessions.SlotNumbers = of.Sessions.SlotNumbers
	}
	s.NotifierStates, s.Alerts, s.Outbox = of.NotifierStates, of.Alerts, of.Outbox // old events must not be sent again
	s.ACMEAccounts = of.ACMEAccounts
	s.settingsSpans = newTable(&settingsSpanTable) // another history has other revisions
	s.VolumeSets = of.VolumeSets                   // see mergeRestoredVolumes
	s.PoolMachines = of.PoolMachines
	s.erasureRecord, s.erasedKeys = of.erasureRecord, of.erasedKeys // no restore undoes an erasure
	s.restore, s.unknown = of.restore, of.unknown
	s.Stores, s.Replicas, s.Artifacts = of.Stores, of.Replicas, of.Artifacts                              // they say where data is
	s.Members, s.KeyChains, s.Invitations, s.Tokens = of.Members, of.KeyChains, of.Invitations, of.Tokens // an old snapshot lets nobody in, and keeps nobody out
}

// ForBackup returns the state without what says who is let in: a restore would not take it,
// and with an old key it would be of use to a thief. In place of the cluster's keys it has
// those that only a recovery key opens; nil for none. It also lacks the record of erasures, with its secret.
func (s *State) ForBackup(recovery *KeyChain) *State {
	b, none := s.WithoutCopies().fork(), NewState()
	b.Members, b.KeyChains, b.Invitations, b.Tokens = none.Members, none.KeyChains, none.Invitations, none.Tokens
	b.ACMEAccounts = none.ACMEAccounts
	b.erasureRecord, b.erasedKeys = none.erasureRecord, none.erasedKeys
	if recovery != nil {
		(&Tx{State: b}).put(&b.KeyChains, recovery)
	}
	return b
}

// Restore is how far the restore of a snapshot has come.
type Restore struct {
	// ID is the digest of what is restored.
	ID string `json:"id"`
	// Pieces, Bytes and Checksum are of the pieces that have come.
	Pieces   int    `json:"pieces"`
	Bytes    int64  `json:"bytes"`
	Checksum uint32 `json:"checksum"`
	// At is the log time of the last piece.
	At time.Time `json:"at"`
	// Rest is the beginning of a row that the next piece ends.
	Rest []byte `json:"rest,omitempty"`
}

// Abandoned reports whether a restore has waited too long for a piece.
func (r *Restore) Abandoned(now time.Time) bool { return now.Sub(r.At) >= RestorePatience }

// Restoring returns the restore that is under way, or nil.
func (s *State) Restoring() *Restore {
	if s.restore.staged() == nil {
		return nil
	}
	r := s.restore.staged().Restore
	return &r
}

// StageRestore brings one piece of a snapshot. Its rows are staged beside the
// state until [CommitRestore].
type StageRestore struct {
	ID string `json:"id"`
	// Number counts the pieces from 0, which begins the restore.
	Number int    `json:"number"`
	Data   []byte `json:"data"`
}

// Format implements [fmt.Formatter]: the rows hold secrets.
func (c StageRestore) Format(f fmt.State, _ rune) {
	_, _ = fmt.Fprintf(f, "StageRestore{%s %d (secret)}", c.ID, c.Number)
}

// Name implements [Command].
func (StageRestore) Name() string { return "StageRestore" }

// Apply implements [Command]; it has no value.
func (c StageRestore) Apply(tx *Tx) (any, error) {
	old := tx.restore.staged()
	switch {
	case c.Number == 0 && old != nil && !old.Abandoned(tx.Meta.Time):
		return nil, Errorf(Conflict, "snapshot", "", "cannot be restored while another one is").
			WithHint("wait for the other restore; one that was interrupted ends after %s", RestorePatience)
	case c.Number == 0:
		old = &stagedRestore{ID: c.ID, state: NewState()}
	case old == nil || old.ID != c.ID || old.Pieces != c.Number:
		return nil, errRestoreLost()
	}
	next := &stagedRestore{Restore: old.Restore, state: old.state.fork()}
	next.Pieces++
	next.Bytes += int64(len(c.Data))
	next.Checksum, next.At = crc32.Update(old.Checksum, castagnoli, c.Data), tx.Meta.Time
	if next.Bytes > MaxRestoreBytes {
		return nil, Errorf(TooLarge, "snapshot", "", "has more than %d bytes of rows", int64(MaxRestoreBytes))
	}
	var err error
	if next.Rest, err = tx.stageRows(next.state, slices.Concat(old.Rest, c.Data)); err != nil {
		return nil, errSnapshot("%v", err)
	}
	tx.journal().Record(tx.restore.SetHashed(tx.generation, next, 0))
	return nil, nil
}

func errRestoreLost() error {
	return Errorf(Conflict, "snapshot", "", "was not restored, because its pieces are not all there").
		WithHint("another restore has begun, or this one was interrupted for %s; restore it again", RestorePatience)
}

// stageRows stores the whole rows that data begins with in a staged state, and
// returns the rest.
func (tx *Tx) stageRows(staged *State, data []byte) (rest []byte, err error) {
	into, live := staged.tables(), tx.State.tables()
	j := table.Journal{Generation: staged.generation, Revision: &tx.State.revision}
	for at := 0; ; {
		r := reader{b: data}
		name, row := r.bytes(), r.bytes()
		if r.bad {
			if len(data) > maxRow {
				return nil, fmt.Errorf("a row has more than %d bytes", maxRow)
			}
			return slices.Clone(data), nil
		}
		if into[at].Name() != string(name) { // rows of a table come together
			at = slices.IndexFunc(into, func(t table.Any) bool { return t.Name() == string(name) })
			if at < 0 {
				return nil, errors.New(frozen.Sprintf("table %.64q is not known", name))
			}
		}
		if err := into[at].ReadRow(j, live[at], row); err != nil {
			return nil, err
		}
		data = r.b
	}
}

// CommitRestore replaces the state by the staged rows, if they are those that
// the proposer has read. The cluster keeps its identity, its feature level, its
// nodes, and the requests and batches that it remembers. From [LevelSafeguards] on,
// another cluster's state is quieted as by [CommitBackup].
type CommitRestore struct {
	ID       string `json:"id"`
	Pieces   int    `json:"pieces"`
	Bytes    int64  `json:"bytes"`
	Checksum uint32 `json:"checksum"`
}

// Name implements [Command].
func (CommitRestore) Name() string { return "CommitRestore" }

// Apply implements [Command]; it has no value.
func (c CommitRestore) Apply(tx *Tx) (any, error) {
	r := tx.restore.staged()
	if err := c.replace(tx); err != nil {
		return nil, err
	}

	savedBy := r.state.ClusterID()
	if tx.Level() >= LevelSafeguards && savedBy != "" && savedBy != tx.ClusterID() {
		tx.quietForeignState("restored from a snapshot of another cluster")
	}
	return nil, nil
}

// replace puts the staged state in the place of the live one, and merges the two.
func (c CommitRestore) replace(tx *Tx) error {
	r := tx.restore.staged()
	if r == nil || len(r.Rest) > 0 || c != (CommitRestore{ID: r.ID, Pieces: r.Pieces, Bytes: r.Bytes, Checksum: r.Checksum}) {
		return errRestoreLost()
	}
	if err := tx.checkNoMigration(); err != nil {
		return err
	}
	next, old := *r.state, *tx.State
	next.keep(&old)
	next.restore = newRestoreTable()
	next.index, next.term, next.time, next.revision = old.index, old.term, old.time, old.revision+1
	// No table counts as owned by this state: the staged one shares them.
	next.generation = max(old.generation, next.generation) + 1
	*tx.State, tx.changes, tx.reset = next, nil, true
	for name := range tx.Groups.All() {
		tx.put(&tx.State.ServiceIndexes, &ServiceIndex{Group: name, Index: tx.Meta.Index})
	}
	tx.mergeRestored(&old)
	tx.restoreSignedIDsSince(r.state)
	return nil
}

// loseStrandedInstances marks the living instances as lost whose node is not a
// member or is down.
func (tx *Tx) loseStrandedInstances() {
	tx.handOverMachines("")
	var gone []string
	for _, i := range tx.Instances.All() {
		n, member := tx.Nodes.Get(i.Node)
		if (!member || n.State == NodeStateDown) && !i.State.Terminal() && !slices.Contains(gone, i.Node) {
			gone = append(gone, i.Node)
		}
	}
	for _, node := range gone {
		if _, err := tx.loseInstances(node, !tx.Nodes.Has(node)); err != nil {
			panic(err) // cannot be; the whole command is dropped then
		}
	}
}

// CancelRestore drops the staged rows of a restore.
type CancelRestore struct {
	ID string `json:"id"`
	// Pieces, when not 0, refuses to cancel a restore that has gone on.
	Pieces int `json:"pieces,omitempty"`
}

// Name implements [Command].
func (CancelRestore) Name() string { return "CancelRestore" }

// Apply implements [Command]; it has no value. It changes nothing when there
// is no such restore.
func (c CancelRestore) Apply(tx *Tx) (any, error) {
	r := tx.restore.staged()
	if r == nil || r.ID != c.ID {
		return nil, nil
	}
	if c.Pieces != 0 && c.Pieces != r.Pieces {
		return nil, Errorf(Conflict, "snapshot", "", "is still being restored")
	}
	tx.restore.Delete(tx.journal(), clusterKey)
	return nil, nil
}

// restoreTable holds the restore that is under way as its only row, if there is one.
type restoreTable struct{ table.Rows }

func newRestoreTable() restoreTable {
	t := newTable(&tableSpec[stagedRestore]{Name: "restore", Private: true, Key: func(*stagedRestore) string { return clusterKey }})
	return restoreTable{*table.Of(&t)}
}

// staged returns the restore that is under way, or nil.
func (t *restoreTable) staged() *stagedRestore {
	r, _ := t.Get(clusterKey).(*stagedRestore)
	return r
}

// stagedRestore is a snapshot that is not whole yet. It never changes.
type stagedRestore struct {
	Restore
	state *State // the rows so far
}

func (r *stagedRestore) head() []byte {
	b, err := json.Marshal(r.Restore)
	if err != nil {
		panic("fsm: a restore does not encode")
	}
	return b
}

// Digest implements [table.Any].
func (t *restoreTable) Digest() uint64 { return t.sum((*State).Digest) }

// RecomputeDigest implements [table.Any].
func (t *restoreTable) RecomputeDigest() uint64 { return t.sum((*State).recomputeDigest) }

// sum is the digest of the restore, given that of its rows. It is a hash
// of them all, because the rows must not count like those of the live state.
func (t *restoreTable) sum(digest func(*State) uint64) uint64 {
	if r := t.staged(); r != nil {
		return xxh3.HashSeed(r.head(), digest(r.state))
	}
	return 0
}

// WriteRows implements [table.Any]: the head, and then each staged row with the
// name of its table.
func (t *restoreTable) WriteRows(write func(row string) error) error {
	staged := t.staged()
	if staged == nil {
		return nil
	}
	if err := write(string(staged.head())); err != nil {
		return err
	}
	for _, of := range staged.state.tables() {
		err := of.WriteRows(func(row string) error {
			return write(string(appendBytes(appendBytes(nil, of.Name()), row)))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// ReadRow implements [table.Any]. A snapshot that was taken during a restore
// does not bring it along into another one.
func (t *restoreTable) ReadRow(j table.Journal, live table.Any, raw []byte) error {
	staged := t.staged()
	if live != nil {
		return errRestoreRow
	}
	if staged == nil {
		staged = &stagedRestore{state: NewState()}
		err := decodeJSON(raw, &staged.Restore)
		t.SetHashed(j.Generation, staged, 0)
		return err
	}
	r := reader{b: raw}
	name, row := string(r.bytes()), r.bytes()
	if of := table.Named(staged.state.tables(), name); of != nil && r.done() == nil {
		return of.ReadRow(j, nil, row)
	}
	return errRestoreRow
}

var errRestoreRow = errors.New("row of table restore does not decode")
