package conditions

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/shirou/gopsutil/v4/disk"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// minFree is the free space below which a disk is full: what a log grows by in one step.
	minFree = 16 << 20
	// A disk is low when less than lowPercent of it, and less than lowBytes, are free.
	lowPercent = 10
	lowBytes   = 2 << 30
	// stallAfter is how long a write may take.
	stallAfter = 4 * time.Second
	// probeEvery is the least time between two probes of a healthy disk.
	probeEvery = 3 * time.Second
	// probeFile is the file in the data directory that probes write.
	probeFile = "disk-probe"
)

// Space is the size of a file system, and what is free on it.
type Space struct {
	Total, Free uint64
	OutOfInodes bool
	// WriteTime is how long the probe's write took to reach the disk.
	WriteTime time.Duration
}

// ProbeDir writes a byte to a directory, waits until it is on the disk, and returns the free space. The write finds
// a read-only or stalled disk on a node that has nothing else to write.
func ProbeDir(dir string) (Space, error) {
	usage, err := disk.Usage(dir)
	if err != nil {
		return Space{}, err
	}
	space := Space{Total: usage.Total, Free: usage.Free, OutOfInodes: usage.InodesTotal > 0 && usage.InodesFree == 0}

	f, err := os.OpenFile(filepath.Join(dir, probeFile), os.O_WRONLY|os.O_CREATE, 0o600) //archtest:ok a probe of the disk
	if err != nil {
		return space, err
	}

	began := time.Now()
	_, err = f.Write([]byte{'\n'})
	if err == nil {
		err = f.Sync()
	}
	space.WriteTime = time.Since(began)
	return space, errors.Join(err, f.Close())
}

// Disk checks the file system of a directory with a probe, such as [ProbeDir].
func Disk(dir string, probe func(dir string) (Space, error)) Check {
	d := &diskCheck{dir: dir, probe: probe}
	return d.check
}

// diskCheck runs one probe at a time, in a goroutine that a hanging disk may hold for ever.
type diskCheck struct {
	dir   string
	probe func(dir string) (Space, error)
	// pending gets the result of the running probe; nil if none runs.
	pending chan []fsm.NodeCondition
	// stallsAt is when the running probe counts as stalled, and healthyAt when one last found nothing.
	stallsAt, healthyAt time.Time
}

func (d *diskCheck) check(ctx context.Context) []fsm.NodeCondition {
	if time.Since(d.healthyAt) < probeEvery {
		return nil
	}
	if d.pending == nil {
		result := make(chan []fsm.NodeCondition, 1)
		d.pending, d.stallsAt = result, time.Now().Add(stallAfter)
		go func() { result <- d.judge(d.probe(d.dir)) }()
	}

	if len(d.pending) == 0 && time.Now().After(d.stallsAt) {
		return d.stalled()
	}
	select {
	case faults := <-d.pending:
		d.pending = nil
		if len(faults) == 0 {
			d.healthyAt = time.Now()
		}
		return faults
	case <-time.After(max(time.Until(d.stallsAt), time.Second)):
		return d.stalled()
	case <-ctx.Done():
		d.awaitProbe()
		return nil
	}
}

// awaitProbe gives the running probe a moment to end, so that a stopped node writes nothing.
func (d *diskCheck) awaitProbe() {
	select {
	case <-d.pending:
	case <-time.After(time.Second):
	}
}

func (d *diskCheck) stalled() []fsm.NodeCondition {
	return fault(fsm.ConditionDiskStalled, "", fmt.Sprintf("a write to %s has not finished within %s", d.dir, stallAfter))
}

// judge turns the result of a probe into faults. Their messages name limits and not measurements, so they
// stay true while the condition lasts.
func (d *diskCheck) judge(space Space, err error) []fsm.NodeCondition {
	low := min(space.Total*lowPercent/100, lowBytes)
	switch {
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE): // not the disk's fault
		return nil
	case errors.Is(err, syscall.EROFS):
		return fault(fsm.ConditionDiskStalled, "", "the file system of "+d.dir+" is read-only")
	case space.Total > 0 && space.Free < minFree:
		return fault(fsm.ConditionDiskFull, "", fmt.Sprintf("less than %d MiB of space is left for %s", minFree>>20, d.dir))
	case space.OutOfInodes:
		return fault(fsm.ConditionDiskFull, "", "no inodes are left for "+d.dir)
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return fault(fsm.ConditionDiskFull, "", err.Error())
	case err != nil:
		return fault(fsm.ConditionDiskStalled, "", "the data directory cannot be written: "+err.Error())
	case space.Free < low:
		return fault(fsm.ConditionDiskLow, "", fmt.Sprintf("less than %d MiB of space is left for %s", low>>20, d.dir))
	}
	return nil
}

// Appends checks the appends to a log. appendTime returns how long the current one has been running.
func Appends(log string, appendTime func() time.Duration) Check {
	return func(context.Context) []fsm.NodeCondition {
		if appendTime() < stallAfter {
			return nil
		}
		return fault(fsm.ConditionDiskStalled, "", fmt.Sprintf("an append to %s has not finished within %s", log, stallAfter))
	}
}

// Withdrawal checks whether a failed write has taken the node out of Raft. failure returns that write's error, or nil.
func Withdrawal(failure func() error) Check {
	return func(context.Context) []fsm.NodeCondition {
		err := failure()
		if err == nil {
			return nil
		}
		return fault(fsm.ConditionDiskStalled, "", "the node has withdrawn from Raft: "+err.Error())
	}
}
