package volumemove

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/volumes"
	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

const (
	// maxErrors is how many attempts in a row may end in an error before the move fails.
	maxErrors = 10
	// forgivingBytes, copied by an attempt, show that the errors before it have passed.
	forgivingBytes = 64 << 20
	// restAfterStop is the least pause after an attempt that has stopped the instance.
	restAfterStop = 5 * time.Second
	// prefetchTimeout bounds the fetching of an image or a program.
	prefetchTimeout = 30 * time.Minute
	// refreshEvery is the pause between passes while the move waits for the end of runs.
	refreshEvery = 10 * time.Second
	// switchEvery is the pause between proposals of a switch that waits for other volumes.
	switchEvery = time.Second
)

// errorBackoff is the pause after an error.
var errorBackoff = async.Backoff{First: time.Second, Max: 30 * time.Second}

// target is the part of the node that gets the volumes. Only one goroutine at a time uses it.
type target struct {
	mover *Mover
	id    moveID
	// from is the source node.
	from     string
	volumes  []*incoming
	progress progress

	// header is that of the current pass.
	header header
	// fetched has, by group, the last release whose program was fetched.
	fetched map[string]fsm.Release
	// leaveSlot ends the attempt's turn among the incoming moves. It may be called again.
	leaveSlot func()
	// errors counts the attempts in a row that have ended in one, and pause precedes the next.
	errors int
	pause  time.Duration
}

// incoming is one volume of a move. Its receiver outlives attempts, and so knows what is unchanged.
type incoming struct {
	id       volumes.Identity
	receiver *volumes.Receiver
}

func newTarget(m *Mover, id moveID, vs *fsm.VolumeSet) *target {
	t := &target{mover: m, id: id, from: vs.Node, fetched: map[string]fsm.Release{}, progress: progress{group: id.group, volumes: m.cfg.Volumes}}
	for _, v := range vs.Volumes {
		in := &incoming{id: volumes.IdentityOf(vs.Group, v)}
		in.id.Generation = id.generation

		call := func(ctx context.Context, request []byte) ([]byte, error) {
			h := t.header
			h.Volume = v.Name
			return m.call(ctx, t.from, methodCopy, h, request)
		}
		in.receiver = m.cfg.Volumes.CopierOf(vs).NewReceiver(in.id, volumecopy.Config{Call: call, Free: m.cfg.Free, Progress: t.progress.add})
		t.volumes = append(t.volumes, in)
	}
	return t
}

func (t *target) run(ctx context.Context) {
	// After a cancel, the copies are deleted only when nothing here writes to them any more.
	for _, in := range t.volumes {
		unlock, err := t.mover.cfg.Volumes.LockDirectory(ctx, in.id)
		if err != nil {
			return
		}
		defer unlock()
		defer in.receiver.Close()
	}

	t.mover.eachAttempt(ctx, t.id, t.runAttempt)
}

func (t *target) runAttempt(ctx context.Context, attempt fsm.MoveAttempt) {
	// An earlier process may have proposed the switch, so nothing is written until this attempt is over.
	if t.mover.lookup(attempt).IsFrozen() {
		t.pause = restAfterStop
		t.mover.thaw(ctx, attempt, fmt.Errorf("node %s restarted during the final pass", t.mover.cfg.Node), false)
		return
	}
	if !t.awaitTurn(ctx) {
		return
	}
	t.leaveSlot = sync.OnceFunc(func() { <-t.mover.slots })
	defer t.leaveSlot()

	copiedBefore := t.progress.copied()
	err := t.move(ctx, attempt)
	if err == nil || ctx.Err() != nil {
		return
	}

	if t.progress.copied()-copiedBefore >= forgivingBytes {
		t.errors = 0
	}
	t.errors++
	t.pause = max(t.pause, errorBackoff.Nth(t.errors))

	// Neither waits for the other: the instance may be stopped, and the log may need the space that the copy has.
	var wg sync.WaitGroup
	if volumecopy.IsOutOfSpace(err) {
		wg.Go(t.discardIfDiskFull)
	}
	t.mover.thaw(ctx, attempt, err, volumecopy.IsPermanent(err) || t.errors >= maxErrors)
	wg.Wait()
}

// awaitTurn waits out the pause, for both nodes to be up, and for a slot. It reports false if ctx ended first.
func (t *target) awaitTurn(ctx context.Context) bool {
	isUp := func(name string) bool {
		n, exists := t.mover.cfg.Cluster.State().Nodes.Get(name)
		return exists && n.State != fsm.NodeStateDown
	}
	if !async.Sleep(ctx, t.pause) || !t.mover.await(ctx, func() bool { return isUp(t.from) && isUp(t.mover.cfg.Node) }) {
		return false
	}
	t.pause = 0

	select {
	case t.mover.slots <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// discardIfDiskFull follows a pass that has failed, so no switch has been proposed for this attempt.
func (t *target) discardIfDiskFull() {
	for _, in := range t.volumes {
		discarded, err := in.receiver.DiscardIfDiskFull(t.mover.life)
		if discarded {
			t.mover.log.Warn("deleted the partial copy of a volume, because the disk is full", "volume", in.id.Title())
		}
		if err != nil {
			t.mover.log.Error("cannot delete the partial copy of a volume from the full disk", "volume", in.id.Title(), "error", err)
		}
	}
}

// move takes an attempt from its first pass to the switch.
func (t *target) move(ctx context.Context, attempt fsm.MoveAttempt) error {
	t.header = header{MoveAttempt: attempt}
	if err := t.prepare(ctx); err != nil {
		return err
	}
	if err := t.converge(ctx); err != nil {
		return err
	}
	if err := t.freeze(ctx); err != nil {
		return err
	}

	frozenAt := time.Now()
	t.pause = restAfterStop
	t.header.Final = true
	elapsed, err := t.pass(ctx)
	if err != nil {
		return err
	}

	// The source confirms that its directories are still the volumes, and that nothing has run on them.
	if _, err := t.begin(ctx); err != nil {
		return err
	}
	for _, in := range t.volumes {
		if err := t.mover.cfg.Volumes.Store().MarkComplete(in.id, attempt.Attempt); err != nil {
			return t.errStore(err)
		}
	}

	t.mover.log.Info("copied and verified the volumes of a group", "group", t.id.group, "from", t.from,
		"copiedBytes", t.progress.copied(), "finalPass", elapsed, "frozen", time.Since(frozenAt))
	return t.switchOver(ctx)
}

// switchOver proposes the switch until the attempt is over. Volumes that move with these may not be complete yet.
func (t *target) switchOver(ctx context.Context) error {
	attempt := t.header.MoveAttempt
	isOver := func() bool { return t.mover.lookup(attempt) == nil }

	for {
		if err := t.mover.propose(ctx, fsm.SwitchVolumes{MoveAttempt: attempt}); err != nil {
			return err
		}

		limited, cancel := context.WithTimeout(ctx, switchEvery)
		hasEnded := t.mover.await(limited, isOver)
		cancel()
		if hasEnded {
			return nil
		}

		if _, err := t.begin(ctx); err != nil { // the source would take silence for a failure
			return err
		}
	}
}

// prepare finds out all that can be known before anything is copied.
func (t *target) prepare(ctx context.Context) error {
	if _, err := t.begin(ctx); err != nil {
		return err
	}

	var total int64
	var missing volumecopy.Space
	for _, in := range t.volumes {
		if _, err := t.mover.cfg.Volumes.Store().Receive(in.id); err != nil {
			return t.errStore(err)
		}

		survey, err := in.receiver.Survey(ctx)
		if err != nil {
			return t.errOf(in, err)
		}
		total += survey.Bytes
		missing.Bytes += survey.Missing.Bytes
		missing.Inodes += survey.Missing.Inodes
	}
	t.progress.beginAttempt(total)

	if err := t.volumes[0].receiver.CheckSpace(missing); err != nil {
		return err
	}
	_, err := t.prefetch(ctx)
	return err
}

// prefetch brings the programs of the group and its guests here, and reports whether they were here already.
func (t *target) prefetch(ctx context.Context) (wasHere bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, prefetchTimeout)
	defer cancel()

	s := t.mover.cfg.Cluster.State()
	wasHere = true
	for _, name := range append(s.GuestsOf(t.id.group), t.id.group) {
		g, exists := s.Groups.Get(name)
		if !exists || g.Deleting || !s.NeedsVolumes(g) || g.Release() == t.fetched[name] {
			continue
		}

		if err := t.mover.cfg.Volumes.Prefetch(ctx, name, g.Release()); err != nil {
			return false, fmt.Errorf("node %s cannot fetch the program of %s: %w", t.mover.cfg.Node, g.Release(), err)
		}
		t.fetched[name] = g.Release()
		wasHere = false
	}
	return wasHere, nil
}

// freeze stops the group and its guests. Until it may, it keeps the copy and the programs up to date.
func (t *target) freeze(ctx context.Context) error {
	attempt := t.header.MoveAttempt
	mayFreeze := func() bool { return !t.mover.cfg.Cluster.State().FreezeWaits(t.id.group) }
	if len(t.mover.cfg.Cluster.State().ConnectedSets(t.id.group)) > 0 { // it waits for their moves, which need a turn too
		t.leaveSlot()
	}

	for {
		wasHere, err := t.prefetch(ctx)
		if err != nil {
			return err
		}

		if wasHere {
			if err := t.mover.propose(ctx, fsm.FreezeVolumes{MoveAttempt: attempt}); err != nil {
				return err
			}

			vs := t.mover.lookup(attempt)
			if vs == nil { // the node cannot run the group, and the move has failed
				<-ctx.Done()
				return ctx.Err()
			}
			if vs.IsFrozen() {
				return nil
			}

			limited, cancel := context.WithTimeout(ctx, refreshEvery)
			t.mover.await(limited, mayFreeze)
			cancel()
		}

		if err := t.converge(ctx); err != nil {
			return err
		}
	}
}

func (t *target) errStore(err error) error {
	return fsm.Errorf(fsm.Invalid, "node", t.mover.cfg.Node, "cannot store the copy: %v", err)
}

// errOf names the volume of an error, unless there is only one.
func (t *target) errOf(in *incoming, err error) error {
	if len(t.volumes) == 1 {
		return err
	}
	return fmt.Errorf("volume %s: %w", in.id.Name, err)
}
