package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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
	// Install sets the files aside, and puts the staged log in their place. Its error is [errors.ErrUnsupported] if
	// the directory cannot be renamed; the staged log is then in the path with the suffix ".salvaged".
	Install() (setAside string, err error)
	// Resume finishes an Install that has stopped halfway. It must precede each opening of the log.
	Resume() error
	// DiscardStaged deletes a log that was not installed.
	DiscardStaged() error
}

// repairer replaces the files of a damaged store. See "Damage and full disks" in DESIGN.md.
type repairer struct {
	*Store
	damaged damagedFiles
	// advice is what was logged last, and advisedAt when.
	advice    string
	advisedAt time.Time
}

// damagedFiles is what the repairer has found out about the present files.
type damagedFiles struct {
	// hasOtherDamage is set once they are known to have more than flipped bits.
	hasOtherDamage bool
	// isStaged is set if a good log is beside them, which only the operator can move into their place.
	isStaged bool
}

// repair takes the first step that applies to a store that does not open, and reports whether it has new files.
func (r *repairer) repair(ctx context.Context, damage error) bool {
	advice := r.retire(ctx)
	if advice == "" {
		return r.setAside(damage)
	}
	if ctx.Err() != nil {
		return false
	}

	if isTried, isInstalled := r.correct(ctx, damage); isTried {
		return isInstalled
	}
	if r.damaged.isStaged {
		advice = r.moveAdvice()
	}
	r.advise(damage, advice)
	return false
}

// setAside replaces a retired store by an empty one, which the leaders of its shards then fill.
func (r *repairer) setAside(damage error) bool {
	dir := r.cfg.Directory
	path, err := dir.SetAside()
	if err != nil {
		r.advise(damage, fmt.Sprintf("other nodes have all its data, but it cannot be set aside: %v; stop the node, move all files out of %s, and start it", err, dir.Path()))
		return false
	}

	r.forgetDamage()
	r.cfg.Logger.Warn("the store is damaged, and other nodes have all its data; copying it from them", "error", damage, "damagedFiles", path)
	return true
}

// correct repairs a log whose only damage is flipped bits. Once it has tried to install one, the log must be opened next.
func (r *repairer) correct(ctx context.Context, damage error) (isTried, isInstalled bool) {
	if r.damaged.hasOtherDamage || r.damaged.isStaged {
		return false, false
	}

	bits, err := r.cfg.Directory.Correct(ctx)
	if err != nil {
		if ctx.Err() == nil {
			r.cfg.Logger.Warn("cannot correct the store's files", "error", err)
		}
		return false, false
	}
	if bits == 0 {
		r.damaged.hasOtherDamage = true
		return false, false
	}

	path, isInstalled := r.install(damage)
	if isInstalled {
		r.cfg.Logger.Warn("corrected flipped bits in the store's files", "error", damage, "bits", bits, "damagedFiles", path)
	}
	return true, isInstalled
}

// install puts the staged log in the place of the damaged one, and returns where that is now.
func (r *repairer) install(damage error) (path string, isInstalled bool) {
	path, err := r.cfg.Directory.Install()
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		r.damaged.isStaged = true
		r.advise(damage, r.moveAdvice())
	case err != nil:
		r.advise(damage, fmt.Sprintf("its salvaged files cannot be put in place: %v; check the disk of node %s, and keep its store directory", err, r.cfg.Node))
	default:
		r.forgetDamage()
	}
	return path, err == nil
}

func (r *repairer) moveAdvice() string {
	return fmt.Sprintf("the salvaged files are in %[1]s.salvaged; stop the node, move the files of %[1]s to another directory, move the salvaged ones into %[1]s, and start it",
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
	if dir := r.cfg.Directory; dir != nil {
		if err := dir.DiscardStaged(); err != nil {
			r.cfg.Logger.Warn("cannot delete the files of an unfinished salvage", "error", err)
		}
	}
}

func (r *repairer) forgetDamage() {
	r.damaged, r.advice = damagedFiles{}, ""
}

func (r *repairer) advise(damage error, advice string) {
	if advice == r.advice && time.Since(r.advisedAt) < repeatAdviceEvery {
		return
	}

	r.advice, r.advisedAt = advice, time.Now()
	r.cfg.Logger.Error("the store is damaged, and is not replaced yet", "error", damage, "hint", advice)
}

// retire takes the store out of all in-sync sets. It returns "" if that is committed, and else advice for the operator.
func (r *repairer) retire(ctx context.Context) (advice string) {
	const waiting = "it repairs itself once the cluster confirms that other nodes have all its data: "

	ctx, cancel := context.WithTimeout(fsm.WithActor(ctx, "store of "+r.cfg.Node), repairTimeout)
	defer cancel()

	st, err := r.cfg.Cluster.StrongState(ctx)
	if err != nil {
		return waiting + err.Error()
	}

	cmd := fsm.RetireStore{Node: r.cfg.Node, Incarnation: r.cfg.Incarnation, Witnesses: r.witnesses(ctx, st)}
	if own, has := st.StoreOn(r.cfg.Node); has {
		cmd.Since = own.Since
	}

	// Apply decides. This check keeps refusals out of the Raft log.
	last := st.LastCopiesOn(r.cfg.Node, func(store *fsm.Store) bool { return cmd.Confirms(st, store) })
	if !last.None() {
		return last.Advice(r.cfg.Node, r.cfg.Directory.Path())
	}
	if st.Level() < fsm.LevelOperations {
		return "other nodes have all its data, and it repairs itself once all nodes are upgraded; to repair it now, rename " + r.cfg.Directory.Path()
	}

	if _, err := r.cfg.Cluster.Propose(ctx, cmd); err != nil {
		return waiting + err.Error()
	}
	return ""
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
