package store

import (
	"cmp"
	"context"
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

// Directory holds the files of a [Log].
type Directory interface {
	Path() string
	// IsDamage reports whether an error of the log says that its files are corrupt.
	IsDamage(err error) bool
	// SetAside moves the files away without deleting them, and returns where they are. The next log is empty.
	SetAside() (path string, err error)
}

// repairer replaces a damaged store by an empty one, which the leaders of its shards then fill. See ADR 50.
type repairer struct {
	*Store
	// advice is what was logged last, and advisedAt when.
	advice    string
	advisedAt time.Time
}

// replace sets the files aside if the cluster confirms that others have all their data, and reports whether it did.
func (r *repairer) replace(ctx context.Context, damage error) bool {
	dir := r.cfg.Directory
	if advice := r.retire(ctx); advice != "" {
		if ctx.Err() == nil {
			r.advise(damage, advice)
		}
		return false
	}

	path, err := dir.SetAside()
	if err != nil {
		r.advise(damage, fmt.Sprintf("other nodes have all its data, but it cannot be set aside: %v; stop the node, move all files out of %s, and start it", err, dir.Path()))
		return false
	}

	r.advice = ""
	r.cfg.Logger.Warn("the store is damaged, and other nodes have all its data; copying it from them", "error", damage, "damagedFiles", path)
	return true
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
