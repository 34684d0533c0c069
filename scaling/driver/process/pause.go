//go:build linux

package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/sys/durable"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/instance/resumer"
)

const (
	// pausedFile is in the directory of an instance during a pause, for the next driver if the resumer dies with the node.
	pausedFile = "paused"
	// stopPoll is how often a process that has got SIGSTOP is looked at.
	stopPoll = time.Millisecond
)

// pause holds the processes that may write to some volumes.
type pause struct {
	driver  *Driver
	volumes []driver.Volume
	resumer *resumer.Resumer
	// signalled have got SIGSTOP, parents before their children. One that a user had stopped is not among them.
	signalled []procStat
	// stopped are all writers, once none of them runs.
	stopped []procStat
	// hasEnded has the writers that a listing has found ended, by pid.
	hasEnded map[int]bool
}

// PauseVolumeUsers stops all processes that may write to some volumes. They continue when resume is called, and
// otherwise at the deadline, whatever becomes of the node. resume fails unless they were stopped all that time.
// The caller must start no instance, check or console on the volumes meanwhile.
func (d *Driver) PauseVolumeUsers(ctx context.Context, _ string, volumes []driver.Volume, deadline time.Time) (resume func() error, err error) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()

	p := &pause{driver: d, volumes: volumes, hasEnded: map[int]bool{}}
	p.resumer, err = resumer.Start(ctx, deadline)
	if err != nil {
		return nil, err
	}

	users := d.instancesOn(volumes)
	for _, i := range users {
		_ = durable.WriteUnsynced(filepath.Join(i.dir, pausedFile), nil) // a full disk must not prevent a backup
	}
	end := func() {
		continueAll(p.signalled)
		p.resumer.Dismiss()
		for _, i := range users {
			_ = os.Remove(filepath.Join(i.dir, pausedFile))
		}
	}

	if err := p.stopAll(ctx); err != nil {
		end()
		return nil, err
	}
	return sync.OnceValue(func() error {
		defer end()
		return p.checkHeld()
	}), nil
}

// stopAll stops one generation after another, until a listing finds none that runs. So a shell never sees its
// job stop, and no parent is left waiting in vfork for a stopped child.
func (p *pause) stopAll(ctx context.Context) error {
	for {
		running, stopped, err := p.list()
		if err != nil {
			return err
		}
		if len(running) == 0 {
			p.stopped = stopped
			return nil
		}

		if err := p.stop(ctx, eldest(running)); err != nil {
			return err
		}
	}
}

// eldest returns those of some processes whose parent is not among them.
func eldest(all []procStat) []procStat {
	isListed := map[int]bool{}
	for _, p := range all {
		isListed[p.pid] = true
	}
	return slices.DeleteFunc(slices.Clone(all), func(p procStat) bool { return isListed[p.ppid] })
}

// stop returns when no thread of some processes runs. A thread stops only after its write has finished.
func (p *pause) stop(ctx context.Context, processes []procStat) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("new processes keep appearing: %w", err)
	}

	for _, each := range processes {
		if err := p.resumer.AddProcess(each.pid); err != nil {
			return err
		}
		p.signalled = append(p.signalled, each)
		signalExactly(each, unix.SIGSTOP)
	}

	for _, each := range processes {
		for activityOf(each) == activityRunning {
			if !async.Sleep(ctx, stopPoll) {
				return fmt.Errorf("process %d has not stopped: %w", each.pid, ctx.Err())
			}
		}
	}
	return nil
}

// checkHeld fails unless the writers are the same as at the start of the pause, and still stopped.
func (p *pause) checkHeld() error {
	running, _, err := p.list()
	if err != nil {
		return err
	}
	if len(running) > 0 {
		return fmt.Errorf("process %d ran during the pause", running[0].pid)
	}

	for _, each := range p.stopped {
		if activityOf(each) != activityStopped {
			return fmt.Errorf("process %d ended during the pause", each.pid)
		}
	}
	return nil
}

func (p *pause) list() (running, stopped []procStat, err error) {
	all := processes()
	if !slices.ContainsFunc(all, func(each procStat) bool { return each.pid == os.Getpid() }) {
		return nil, nil, errors.New("cannot list the processes in /proc")
	}

	for _, each := range p.driver.writersAmong(all, p.volumes) {
		switch activity := activityOf(each); {
		case activity == activityStopped:
			stopped = append(stopped, each)
		case activity == activityRunning:
			running = append(running, each)
		case !p.hasEnded[each.pid]: // it counts once more, because the listing may lack its last child
			p.hasEnded[each.pid] = true
			running = append(running, each)
		}
	}
	return running, stopped, nil
}

// activity is what the threads of a process do.
type activity int

const (
	activityEnded   activity = iota
	activityStopped          // all that have not ended
	activityRunning          // at least one
)

// activityOf looks at every thread: the state of a process is only that of its first.
func activityOf(p procStat) activity {
	tasks := "/proc/" + strconv.Itoa(p.pid) + "/task/"
	threads, err := os.ReadDir(tasks)
	if !exists(p.pid, p.start) {
		return activityEnded
	}
	if err != nil {
		return activityRunning
	}

	found := activityEnded
	for _, thread := range threads {
		raw, _ := readProc(tasks + thread.Name() + "/stat")
		st, err := parseStat(p.pid, raw)
		switch {
		case err != nil: // it may have started another one before it ended
			return activityRunning
		case st.state == 'T':
			found = activityStopped
		case st.alive():
			return activityRunning
		}
	}
	return found
}

func continueAll(processes []procStat) {
	for _, p := range slices.Backward(processes) {
		signalExactly(p, unix.SIGCONT)
	}
}

// endStalePauses continues the processes that an earlier driver has left stopped.
func (d *Driver) endStalePauses() {
	for _, i := range d.instances {
		marker := filepath.Join(i.dir, pausedFile)
		if _, err := os.Stat(marker); err != nil {
			continue
		}

		if r := i.record(); r.Boot == bootID() {
			continueAll(d.writersAmong(processes(), r.Volumes))
		}
		_ = os.Remove(marker)
	}
}
