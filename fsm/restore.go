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
)

const (
	// MaxRestoreBytes is the most that one restore may stage.
	MaxRestoreBytes = 4 << 30
	// RestorePatience is how long a restore may go without a further piece
	// before it counts as abandoned.
	RestorePatience = 10 * time.Second

	restorePiece     = 256 << 10
	restoreTableName = "restore"
)

// RestoreCommands yields the commands that replace a cluster's state by s, in
// their order. Each has to be applied before the next one is proposed.
func (s *State) RestoreCommands() iter.Seq[Command] {
	return func(yield func(Command) bool) {
		content := s.fork()
		content.keep(NewState())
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
			err := t.writeRows(func(row string) error {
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

// errStopped ends a walk over rows that nobody wants any more.
var errStopped = errors.New("stopped")

// keep takes from another state what belongs to a cluster and its log, and not
// to the content that a snapshot restores.
func (s *State) keep(of *State) {
	s.Clusters, s.Nodes, s.RemovedNodes = of.Clusters, of.Nodes, of.RemovedNodes
	s.Requests, s.RequestOrder = of.Requests, of.RequestOrder
	s.Origins, s.Quarantine = of.Origins, of.Quarantine
	if of.lastSlot() > s.lastSlot() {
		s.SlotNumbers = of.SlotNumbers
	}
	s.restore, s.unknown = of.restore, of.unknown
	s.Stores, s.Replicas, s.Artifacts = of.Stores, of.Replicas, of.Artifacts                              // they say where data is
	s.Members, s.KeyChains, s.Invitations, s.Tokens = of.Members, of.KeyChains, of.Invitations, of.Tokens // an old snapshot lets nobody in, and keeps nobody out
}

// ForBackup returns the state without what says who is let in: a restore would not take it,
// and with an old key it would be of use to a thief. In place of the cluster's keys it has
// those that only a recovery key opens; nil for none.
func (s *State) ForBackup(recovery *KeyChain) *State {
	b, none := s.fork(), NewState()
	b.Members, b.KeyChains, b.Invitations, b.Tokens = none.Members, none.KeyChains, none.Invitations, none.Tokens
	if recovery != nil {
		put(&Tx{State: b}, &b.KeyChains, recovery)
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
	if s.restore.staged == nil {
		return nil
	}
	r := s.restore.staged.Restore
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
	_, _ = fmt.Fprintf(f, "StageRestore{%s %d %s}", c.ID, c.Number, hiddenSecret)
}

// Name implements [Command].
func (StageRestore) Name() string { return "StageRestore" }

// Apply implements [Command]; it has no value.
func (c StageRestore) Apply(tx *Tx) (any, error) {
	old := tx.restore.staged
	switch {
	case c.Number == 0 && old != nil && !old.Abandoned(tx.Meta.Time):
		return nil, Errorf(Conflict, "snapshot", "", "cannot be restored while another one is").
			WithHint("wait for the other restore; one that was interrupted ends after %s", RestorePatience)
	case c.Number == 0:
		old = &stagedRestore{Restore: Restore{ID: c.ID}, state: NewState()}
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
	tx.State.restore.put(tx, next)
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
			at = slices.IndexFunc(into, func(t anyTable) bool { return t.Name() == string(name) })
			if at < 0 {
				return nil, fmt.Errorf("table %.64q is not known", name)
			}
		}
		if err := into[at].stageRow(tx, live[at], staged.generation, row); err != nil {
			return nil, err
		}
		data = r.b
	}
}

// CommitRestore replaces the state by the staged rows, if they are those that
// the proposer has read. The cluster keeps its identity, its feature level, its
// nodes, and the requests and batches that it remembers.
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
	r := tx.restore.staged
	if r == nil || len(r.Rest) > 0 || c != (CommitRestore{ID: r.ID, Pieces: r.Pieces, Bytes: r.Bytes, Checksum: r.Checksum}) {
		return nil, errRestoreLost()
	}
	if err := tx.checkNoMigration(); err != nil {
		return nil, err
	}
	next, old := *r.state, *tx.State
	next.keep(&old)
	next.restore = restoreTable{}
	next.index, next.term, next.time, next.revision = old.index, old.term, old.time, old.revision+1
	// No table counts as owned by this state: the staged one shares them.
	next.generation = max(old.generation, next.generation) + 1
	*tx.State, tx.changes, tx.reset = next, nil, true
	for name := range tx.Groups.All() {
		put(tx, &tx.State.ServiceIndexes, &ServiceIndex{Group: name, Index: tx.Meta.Index})
	}
	tx.loseRestoredRuns()
	tx.loseStrandedInstances()
	tx.freeShards(&old)
	tx.keepKeyspaces(&old)
	tx.renewMemories()
	return nil, nil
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
	r := tx.restore.staged
	if r == nil || r.ID != c.ID {
		return nil, nil
	}
	if c.Pieces != 0 && c.Pieces != r.Pieces {
		return nil, Errorf(Conflict, "snapshot", "", "is still being restored")
	}
	tx.State.restore.put(tx, nil)
	return nil, nil
}

// restoreTable holds the restore that is under way, if there is one.
type restoreTable struct{ staged *stagedRestore }

// stagedRestore is a snapshot that is not whole yet. It never changes.
type stagedRestore struct {
	Restore
	state *State // the rows so far
}

// put stores the restore as the one change that a command makes to it; nil
// removes it.
func (t *restoreTable) put(tx *Tx, next *stagedRestore) {
	tx.State.revision++
	c := Change{Table: restoreTableName, spec: withheldRows{}}
	if t.staged != nil {
		c.before, c.Key = t.staged, t.staged.ID
	}
	if next != nil {
		c.after, c.Key = next, next.ID
	}
	t.staged = next
	tx.changes = append(tx.changes, c)
}

// sumWith is the digest of the restore, given that of its rows. It is a hash
// of them all, because the rows must not count like those of the live state.
func (r *stagedRestore) sumWith(rows uint64) uint64 {
	return xxh3.HashSeed(r.head(), rows)
}

func (r *stagedRestore) head() []byte {
	b, err := json.Marshal(r.Restore)
	if err != nil {
		panic("fsm: a restore does not encode")
	}
	return b
}

// Name implements [anyTable].
func (t *restoreTable) Name() string { return restoreTableName }

// Len implements [anyTable].
func (t *restoreTable) Len() int {
	if t.staged == nil {
		return 0
	}
	return t.staged.Pieces
}

// digest implements [anyTable].
func (t *restoreTable) digest() uint64 {
	if t.staged == nil {
		return 0
	}
	return t.staged.sumWith(t.staged.state.Digest())
}

// recomputeSum implements [anyTable].
func (t *restoreTable) recomputeSum() uint64 {
	if t.staged == nil {
		return 0
	}
	return t.staged.sumWith(t.staged.state.recomputeDigest())
}

// undo implements [anyTable].
func (t *restoreTable) undo(_ string, before any) { t.staged, _ = before.(*stagedRestore) }

// writeRows implements [anyTable]: the head, and then each staged row with the
// name of its table.
func (t *restoreTable) writeRows(write func(row string) error) error {
	if t.staged == nil {
		return nil
	}
	if err := write(string(t.staged.head())); err != nil {
		return err
	}
	for _, of := range t.staged.state.tables() {
		err := of.writeRows(func(row string) error {
			return write(string(appendBytes(appendBytes(nil, of.Name()), row)))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// readRow implements [anyTable].
func (t *restoreTable) readRow(raw []byte) error {
	if t.staged == nil {
		t.staged = &stagedRestore{state: NewState()}
		return decodeJSON(raw, &t.staged.Restore)
	}
	r := reader{b: raw}
	name, row := string(r.bytes()), r.bytes()
	for _, of := range t.staged.state.tables() {
		if of.Name() == name && r.done() == nil {
			return of.readRow(row)
		}
	}
	return errRestoreRow
}

// stageRow implements [anyTable]. A snapshot that was taken during another
// restore does not bring it along.
func (t *restoreTable) stageRow(*Tx, anyTable, uint64, []byte) error { return errRestoreRow }

var errRestoreRow = errors.New("row of table restore does not decode")
