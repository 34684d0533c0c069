package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// repairTimeout bounds one attempt to retire a damaged store.
	repairTimeout = 10 * time.Second
	// repeatAdviceEvery is how often the log repeats why a damaged store is not replaced.
	repeatAdviceEvery = 5 * time.Minute
)

// Directory holds the files of a [Log]. A repair never changes them: it stages a new log beside them, and installs that.
type Directory interface {
	Path() string
	// IsDamage reports whether an error of the log says that its files are corrupt.
	IsDamage(err error) bool
	// SetAside moves the files away without deleting them, and returns where they are. The next log is empty.
	SetAside() (path string, err error)

	// Correct stages the log without its flipped bits, and counts them. It returns 0 if the log has other damage.
	Correct(ctx context.Context) (bits int, err error)
	// OpenRemains opens the files for a salvage, which only reads them.
	OpenRemains() (DamagedLog, error)
	// Stage returns an empty log, in the place of any that was staged before.
	Stage() (StagedLog, error)
	// Install sets the files aside, and puts the staged log in their place. Its error is [errors.ErrUnsupported] if
	// the directory cannot be renamed; the staged log is then in the path with the suffix ".salvaged".
	Install() (setAside string, err error)
	// Resume finishes an Install that has stopped halfway. It must precede each opening of the log.
	Resume() error
	// DiscardStaged deletes a log that was not installed.
	DiscardStaged() error
}

// DamagedLog has the records of a log that can still be verified. Like [StagedLog] it is an alias, so that a package can
// implement [Directory] without importing this one.
type DamagedLog = interface {
	// Scan passes the records to take, in order, and calls hole for each run of missing ones. at locates a record for ReadPart.
	Scan(ctx context.Context, take func(index, at uint64, record []byte) error, hole func()) error
	ReadPart(at uint64, offset int, b []byte) error
	// IsInPlace reports whether the directory's path still leads to these files.
	IsInPlace() bool
	Close() error
}

// StagedLog is the new log of a salvage.
type StagedLog = interface {
	Append(records [][]byte) error
	Free() (int64, error)
	Close() error
}

// repairer replaces the files of a damaged store. See "Damage and full disks" in DESIGN.md.
type repairer struct {
	*Store
	damaged damagedFiles
	// advisedAt has the times at which the advices about the present files were logged.
	advisedAt map[string]time.Time
}

// damagedFiles is what the repairer has found out about the present files.
type damagedFiles struct {
	// failures counts the attempts to open them.
	failures int
	// hasOtherDamage is set once they are known to have more than flipped bits.
	hasOtherDamage bool
	// isStaged is set if a good log is beside them, which only the operator can move into their place.
	isStaged bool
}

// repair takes the first step that applies to a store that does not open, and reports whether it has new files.
func (r *repairer) repair(ctx context.Context, damage error) bool {
	r.damaged.failures++
	refusal, result := r.retireOrCorrect(ctx, damage)
	switch {
	case result != notYet:
	case refusal.last.None():
		r.advise(damage, refusal.advice)
	case r.damaged.failures > 1: // one failure may be a passing one
		result = r.salvage(ctx, damage, refusal)
	}
	return result == renewed
}

// retireOrCorrect takes the steps that need no other log. Retiring comes first, because a correction can be mistaken.
func (r *repairer) retireOrCorrect(ctx context.Context, damage error) (refusal retirement, result outcome) {
	refusal = r.retire(ctx)
	switch {
	case refusal.isDone:
		return refusal, r.setAside(damage)
	case ctx.Err() != nil:
		return refusal, reopen
	}
	return refusal, r.correct(ctx, damage)
}

// setAside replaces a retired store by an empty one, which the leaders of its shards then fill.
func (r *repairer) setAside(damage error) outcome {
	dir := r.cfg.Directory
	path, err := dir.SetAside()
	if err != nil {
		r.advise(damage, fmt.Sprintf("other nodes have all its data, but it cannot be set aside: %v; stop the node, move all files of %[2]s into a new directory %[2]s.damaged-1, and start it", err, dir.Path()))
		return reopen
	}

	r.forgetDamage()
	r.cfg.Logger.Warn("the store is damaged, and other nodes have all its data; copying it from them", "error", damage, "damagedFiles", path)
	return renewed
}

// correct repairs a log whose only damage is flipped bits.
func (r *repairer) correct(ctx context.Context, damage error) outcome {
	if r.damaged.hasOtherDamage || r.damaged.isStaged {
		return notYet
	}

	bits, err := r.cfg.Directory.Correct(ctx)
	switch {
	case ctx.Err() != nil:
		return reopen
	case err != nil:
		r.cfg.Logger.Warn("cannot correct the store's files", "error", err)
		return notYet
	case bits == 0:
		r.damaged.hasOtherDamage = true
		return notYet
	}

	path, result := r.install(damage)
	if result == renewed {
		r.cfg.Logger.Warn("corrected flipped bits in the store's files", "error", damage, "bits", bits, "damagedFiles", path)
	}
	return result
}

// install puts the staged log in the place of the damaged one, and returns where that is now. After an error the directory
// may be missing, so the next step must be [repairer.openLog].
func (r *repairer) install(damage error) (path string, result outcome) {
	path, err := r.cfg.Directory.Install()
	switch {
	case err == nil:
		r.forgetDamage()
		return path, renewed
	case errors.Is(err, errors.ErrUnsupported):
		r.damaged.isStaged = true
		r.advise(damage, r.moveAdvice())
	default:
		r.advise(damage, fmt.Sprintf("its salvaged files cannot be put in place: %v; check the disk of node %s, and keep its store directory", err, r.cfg.Node))
	}
	return "", reopen
}

func (r *repairer) moveAdvice() string {
	return fmt.Sprintf("the salvaged files are in %[1]s.salvaged; stop the node, move the files of %[1]s into a new directory %[1]s.damaged-1, move the salvaged ones into %[1]s, and start it",
		r.cfg.Directory.Path())
}

// openLog opens the log, after it has finished a repair that a crash or an error has interrupted.
func (r *repairer) openLog() (Log, error) {
	if dir := r.cfg.Directory; dir != nil {
		if err := dir.Resume(); err != nil {
			return nil, err
		}
	}
	return r.cfg.Open()
}

// noteOpened ends a repair, because the log has been read to its end.
func (r *repairer) noteOpened() {
	r.forgetDamage()
	if r.cfg.Directory != nil {
		r.discardStaged()
	}
}

func (r *repairer) discardStaged() {
	if err := r.cfg.Directory.DiscardStaged(); err != nil {
		r.cfg.Logger.Warn("cannot delete the files of an unfinished salvage", "error", err)
	}
}

func (r *repairer) forgetDamage() {
	r.damaged = damagedFiles{}
	clear(r.advisedAt)
	r.status.reset()
	r.remains.Store(nil)
}

// advise tells the operator what the repair is doing, or what it needs.
func (r *repairer) advise(damage error, advice string) {
	r.status.setAdvice(advice)

	maps.DeleteFunc(r.advisedAt, func(_ string, at time.Time) bool { return time.Since(at) >= repeatAdviceEvery })
	if _, isLogged := r.advisedAt[advice]; !isLogged {
		r.advisedAt[advice] = time.Now()
		r.cfg.Logger.Error("the store is damaged, and is not replaced yet", "error", damage, "hint", advice)
	}
}

// retirement is the result of an attempt to retire the store.
type retirement struct {
	isDone bool
	// advice says why it was refused, and last what only this store may have.
	advice string
	last   fsm.LastCopies
	// state is the one that was judged; nil if the cluster has not responded.
	state     *fsm.State
	witnesses []fsm.StoreWitness
}

func (r retirement) isWitness(store *fsm.Store) bool {
	return slices.Contains(r.witnesses, fsm.StoreWitness{Number: store.Number, Since: store.Since})
}

// witnessIn returns a witness that is in sync in a shard, or else another store.
func (r retirement) witnessIn(row fsm.Replicas, otherwise uint64) uint64 {
	for _, w := range r.witnesses {
		if slices.Contains(row.InSync, w.Number) {
			return w.Number
		}
	}
	return otherwise
}

// retire takes the store out of all in-sync sets, if witnesses have all its shards.
func (r *repairer) retire(ctx context.Context) retirement {
	const waiting = "it repairs itself once the cluster confirms that other nodes have all its data: "

	ctx, cancel := context.WithTimeout(fsm.WithActor(ctx, "store of "+r.cfg.Node), repairTimeout)
	defer cancel()

	st, err := r.cfg.Cluster.StrongState(ctx)
	if err != nil {
		return retirement{advice: waiting + err.Error()}
	}

	cmd := fsm.RetireStore{Node: r.cfg.Node, Incarnation: r.cfg.Incarnation, Witnesses: r.witnesses(ctx, st)}
	if own, has := st.StoreOn(r.cfg.Node); has {
		cmd.Since = own.Since
	}

	// Apply decides. This check keeps refusals out of the Raft log.
	out := retirement{state: st, witnesses: cmd.Witnesses}
	out.last = st.LastCopiesOn(r.cfg.Node, func(store *fsm.Store) bool { return cmd.Confirms(st, store) })
	if !out.last.None() {
		out.advice = "it may hold the only copy of some data, so keep its store directory; start the nodes that are down, and see docs/troubleshooting.md#a-damaged-store"
	} else if _, err := r.cfg.Cluster.Propose(ctx, cmd); err != nil {
		out.advice = waiting + err.Error()
	}
	out.isDone = out.advice == ""
	return out
}

// witnesses returns the other stores that serve.
func (r *repairer) witnesses(ctx context.Context, st *fsm.State) (list []fsm.StoreWitness) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, store := range st.Stores.All() {
		if store.Node == "" || store.Node == r.cfg.Node {
			continue
		}

		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, callTimeout)
			defer cancel()
			if _, err := r.cfg.Cluster.CallData(ctx, store.Node, callServes, nil); err != nil {
				return
			}

			mu.Lock()
			defer mu.Unlock()
			list = append(list, fsm.StoreWitness{Number: store.Number, Since: store.Since})
		})
	}
	wg.Wait()

	slices.SortFunc(list, func(a, b fsm.StoreWitness) int { return cmp.Compare(a.Number, b.Number) })
	return list
}
