package backup

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// renewEvery is how often a restore tells the leader that it is alive. Several renewals fit into a lease.
const renewEvery = 10 * time.Second

// loadDumps loads the dumps in their order. After a failure, it rolls back all that are not loaded.
func (r *restorer) loadDumps(ctx context.Context) error {
	renewal, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { r.renewLoads(renewal) })
	defer wg.Wait()
	defer stop()

	for _, group := range r.plan.named(archive.Volume) {
		if err := r.loadDump(ctx, group); err != nil {
			return r.errDumpNotLoaded(r.rollBack(context.WithoutCancel(ctx)), group, err)
		}
	}
	return nil
}

func (r *restorer) renewLoads(ctx context.Context) {
	for async.Sleep(ctx, renewEvery) {
		if len(r.revocableLoads(r.cfg.Cluster.State())) > 0 {
			_, _ = r.propose(ctx, fsm.RenewLoads{Attempt: r.attempt}) // if all fail, the load is rolled back
		}
	}
}

// revocableLoads returns the groups that await a dump from this attempt, and can be rolled back.
func (r *restorer) revocableLoads(st *fsm.State) (groups []string) {
	for group, vs := range st.VolumeSets.All() {
		if vs.IsLoadedBy(r.attempt) && vs.HasLease() {
			groups = append(groups, group)
		}
	}
	return groups
}

// rollBack lets the earlier volumes serve again, and returns the state after that.
func (r *restorer) rollBack(ctx context.Context) *fsm.State {
	for _, group := range r.revocableLoads(r.newestState(ctx)) {
		if _, err := r.propose(ctx, fsm.RollBackLoad{Group: group, Attempt: r.attempt}); err != nil {
			r.cfg.Log.Warn("cannot roll back a restore; the leader does it at its deadline", "group", group, "error", err)
		}
	}
	return r.newestState(ctx)
}

// newestState returns a strong state, or this node's if there is none.
func (r *restorer) newestState(ctx context.Context) *fsm.State {
	st, err := r.currentState(ctx)
	if err != nil {
		return r.cfg.Cluster.State()
	}
	return st
}

// hasLoaded reports whether a group is routed on the dump that this attempt has loaded.
func (r *restorer) hasLoaded(st *fsm.State, group string) bool {
	return r.isRouted(st, group) && slices.Contains(r.synced, group)
}

// wasSkipped reports whether a user has given up a group's dump before this attempt had loaded it.
func (r *restorer) wasSkipped(st *fsm.State, group string) bool {
	return r.isRouted(st, group) && !slices.Contains(r.synced, group)
}

// isRouted reports whether a group is routed on the volumes that this attempt has created, or on the empty ones that
// have replaced them when their files were skipped.
func (r *restorer) isRouted(st *fsm.State, group string) bool {
	own, attached := r.volumes[group], st.AttachedVolumes(group).Attached()
	if own == nil || len(attached) == 0 || st.IsLoading(group) {
		return false
	}

	wasEmptied := attached[0].Replaces == own.LoadID() && !slices.Contains(r.synced, group)
	return attached[0].ID == own.LoadID() || wasEmptied
}

// causeAndRemedy says why a load has failed, with the output of its command, and what to do.
func causeAndRemedy(err error) (cause, remedy string) {
	cause = err.Error()
	if output := outputOf(err); output != "" {
		cause += ": " + output
	}
	remedy = "fix the cause"
	if known, has := errors.AsType[*remediedError](err); has {
		remedy = known.remedy
	}
	return cause, remedy
}

// errDumpNotLoaded says why a load has failed, and what has become of its group in a state.
func (r *restorer) errDumpNotLoaded(st *fsm.State, group string, err error) error {
	cause, remedy := causeAndRemedy(err)

	vs, _ := st.VolumeSets.Get(group)
	notLoaded := slices.DeleteFunc(r.plan.named(archive.Volume), func(group string) bool { return r.isRouted(st, group) })
	retry := remedy + "; " + retryHint(archive.Volume+strings.Join(notLoaded, ","+archive.Volume))
	isRolledBack := vs != nil && vs.RolledBack == r.backup.Summary.ID
	switch {
	case r.wasSkipped(st, group):
		return fsm.Errorf(fsm.Conflict, "group", group, "was not restored, because its dump was skipped").
			WithHint("%s", retryHint(archive.Volume+strings.Join(append(notLoaded, group), ","+archive.Volume)))
	case errors.Is(err, errUnconfirmed) && !isRolledBack:
		return fsm.Errorf(fsm.UnknownOutcome, "group", group, "may or may not have been restored: %s", cause).
			WithHint("repeat the command without --again, which restores nothing twice, and says what is left")
	case vs.Fallback() != nil:
		return fsm.Errorf(fsm.Conflict, "group", group, "was not restored, and the leader will roll it back to its earlier volumes: %s", cause).WithHint("%s", retry)
	case isRolledBack && vs.Held != "":
		return fsm.Errorf(fsm.Conflict, "group", group, "was not restored: %s; it is back on its earlier volumes, and is held: %s", cause, vs.Held).
			WithHint("to start it on them: `paceline group restart %s`; or %s", group, retry)
	case isRolledBack:
		return fsm.Errorf(fsm.Conflict, "group", group, "was not restored, and was rolled back to its earlier volumes: %s", cause).WithHint("%s", retry)
	}
	return fsm.Errorf(fsm.Conflict, "backup", "", "was restored up to the dump of group %s: %s", group, cause).
		WithHint("%s; then restore the same file without --again, which only loads the remaining dumps; or give up this one: `paceline backup skip-dump %s --yes`", remedy, group)
}

// rolledBackDumps names the dumps of a backup whose last load was rolled back.
func rolledBackDumps(b *archive.Contents, live *fsm.State) (names []string) {
	for group, vs := range live.VolumeSets.All() {
		if vs.RolledBack == b.Summary.ID {
			names = append(names, archive.Volume+group)
		}
	}
	return names
}

// retryHint says how to load dumps once more after a rollback. That needs --again, because the earlier volumes have
// served since.
func retryHint(dumps ...string) string {
	return "to try once more, restore the same file with --again --only " + strings.Join(dumps, ",")
}
