package cluster

import (
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/safeguard"
	"github.com/pacelinehq/paceline/fsm"
)

// ErrRestart is the reason of a node that stops in order to be started again in
// the same process. It then reads its log again, or begins with an empty one.
var ErrRestart = errors.New("the node must restart")

// raftFiles is what Raft keeps on this node's disk.
type raftFiles struct {
	*process
	Stores
	took atomic.Int64 // microseconds of the last append
	logs *logStore    // wraps Stores.Log once the role is chosen

	withdrawal *withdrawal
	forks      *forkGuard
}

func errUnusable(dir string, err error) error {
	return fsm.Errorf(fsm.Unavailable, "data directory", dir, "contains an unusable Raft log: %v", err).
		WithHint("if the other nodes have a leader, %s; a single node needs a backup", moveRaftAside)
}

// open opens the stores. If the log is damaged, the node gets empty stores in memory and waits
// outside of Raft.
func (f *raftFiles) open() (err error) {
	if f.self.identity().SetAside {
		if err := f.setAside(); err != nil {
			return err
		}
	}
	f.Stores, err = f.cfg.Storage.Open()
	if damage, is := errors.AsType[*damagedError](err); is {
		f.Stores = Stores{}
		f.drop(damage)
		return nil
	}
	if err != nil {
		return err
	}
	if err := f.restoreTerm(); err != nil {
		return errUnopened(f.cfg.DataDir, err)
	}
	return nil
}

// setAside moves log, vote and snapshots away, as an earlier process has decided.
func (f *raftFiles) setAside() error {
	if err := f.rememberTerm(); err != nil {
		return err
	}
	if err := f.cfg.Storage.SetAside(); err != nil {
		return fsm.Errorf(fsm.Unavailable, "data directory", f.cfg.DataDir, "contains an old Raft log that cannot be moved: %v", err).
			WithHint("check that the directory is writable")
	}
	return f.self.save(func(id *identity) {
		id.SetAside, id.Spans = false, nil
		id.Fork, id.Admission = entryID{}, entryID{}
		id.Abstains = id.Discarded.isSet()
		id.Since = max(id.Since, id.Discarded.Last)
	})
}

// chooseRole decides this node's role by its log, before Raft starts. An old copy of the log,
// or one with a hole, is dropped. remembered returns up to which index other nodes know that
// this one has acknowledged entries.
func (f *raftFiles) chooseRole(remembered func() uint64) error {
	last, err := f.Log.LastIndex()
	snaps, listErr := f.Snapshots.List()
	if err = errors.Join(err, listErr); err != nil {
		return errUnusable(f.cfg.DataDir, err)
	}
	if len(snaps) > 0 {
		last = max(last, snaps[0].Index)
	}
	id, held := f.self.identity(), uint64(0)
	if last > 0 || id.Discarded.isSet() {
		held = max(id.Held, remembered())
	}

	isBehind := held > max(last, id.Since)
	wasDistrusted := id.Held > max(last, id.Since) // it has been reported, or was merely stuck
	if isBehind && !wasDistrusted {
		if err := f.reportOldLog(last); err != nil {
			return err
		}
	}

	switch {
	case id.Discarded.isSet() && !isBehind:
		f.self.on(logComplete)
	case last == 0:
		f.self.on(logEmpty)
	case isBehind:
		f.drop(&damagedError{f.cfg.DataDir, fmt.Sprintf("it is an old copy or has a gap: it ends at entry %d but should include entry %d", last, held)})
	case id.Abstains:
		f.self.on(logPartial)
	default:
		f.self.on(logComplete)
	}
	f.logs = newLogStore(f.Log, snapshotStore{f.Snapshots}, f)
	f.logs.hidesNothing = f.cfg.Omit.Has(safeguard.LogFloor)
	return nil
}

// drop replaces the stores by empty ones in memory. The log in the data directory stays
// unchanged.
func (f *raftFiles) drop(why *damagedError) {
	f.log.Error("this node's Raft log is unusable; waiting for a leader that has a quorum without this node", "path", why.path, "reason", why.why)
	f.close()
	f.self.damage = why
	f.self.on(logDamaged)
	memory := raft.NewInmemStore()
	f.Stores = Stores{Log: memory, Stable: memory, Snapshots: raft.NewDiscardSnapshotStore()}
}

func (f *raftFiles) close() {
	if f.Close == nil {
		return
	}
	if err := f.Close(); err != nil {
		f.log.Warn("cannot close the Raft log", "error", err)
	}
}

// appended implements [logObserver].
func (f *raftFiles) appended(took time.Duration) {
	f.met.logStore.Observe(took.Seconds())
	f.took.Store(took.Microseconds())
}

// diskFailed implements [logObserver].
func (f *raftFiles) diskFailed(err error) {
	f.withdrawal.begin(fmt.Errorf("cannot write the Raft log: %w", err))
}

// lostPlace implements [logObserver]. It restarts the node, so that Raft reads the log again. If the disk is at fault, the
// restart waits for it.
func (f *raftFiles) lostPlace(err error) {
	if _, isErrno := errors.AsType[syscall.Errno](err); isErrno {
		f.diskFailed(err)
		return
	}
	f.fail(fmt.Errorf("%w: cannot write the Raft log while replacing entries: %v", ErrRestart, err))
}

// replaces implements [logObserver].
func (f *raftFiles) replaces(from, to uint64, isInSnapshot bool) error {
	return f.forks.beforeReplacing(from, to, isInSnapshot)
}
