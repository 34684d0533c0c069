package sim

import (
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/monitoring/conditions"
)

// slowAftermath is how long a disk still counts as slow after it has recovered.
const slowAftermath = 2 * time.Second

// Disk is the storage of one simulated machine, which survives crashes: log, vote
// and snapshots. A write is durable when it returns, as after fsync. A write that
// was under way during a crash is lost.
type Disk struct {
	mu        sync.Mutex
	logs      *raft.InmemStore
	stable    stableValues
	snapshots *snapshots
	epoch     int // counts crashes: a write of an earlier epoch is dropped
	latency   time.Duration
	stalled   chan struct{} // not nil while the disk hangs; closed when it goes on
	full      bool          // appends fail; votes and snapshots still fit

	// losesWrites plants a bug: the disk keeps appends in memory and loses them
	// in a crash, as a disk without fsync does.
	losesWrites bool
	pending     []*raft.Log

	// healthySince is when the disk last recovered.
	healthySince time.Time

	identity []byte
	records  records // of the node's part of the data
	// keepsEveryValue has the store leave all values in its records, and padding is added to their size.
	keepsEveryValue bool
	padding         int64
	// readLatency and failsReads affect the reads of records.
	readLatency time.Duration
	failsReads  bool
	counts      ValueStats
	// losesRecords plants a bug: a crash takes the newest of them.
	losesRecords bool
	// failure is the error of every write; nil while the disk works.
	failure error
	// observer is called with every entry that is written.
	observer func(*raft.Log)
}

// NewDisk returns an empty disk.
func NewDisk() *Disk {
	return &Disk{logs: raft.NewInmemStore(), stable: newStableValues(), snapshots: &snapshots{}}
}

// SetLatency makes every further append take this long.
func (d *Disk) SetLatency(latency time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.latency, d.healthySince = latency, time.Now()
}

// Stall makes appends hang until Resume.
func (d *Disk) Stall() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stalled == nil {
		d.stalled = make(chan struct{})
	}
}

// Resume ends a Stall.
func (d *Disk) Resume() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stalled != nil {
		close(d.stalled)
		d.stalled, d.healthySince = nil, time.Now()
	}
}

// SetFull makes every further append fail, or work again.
func (d *Disk) SetFull(full bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.full, d.healthySince = full, time.Now()
}

// SetFailure makes every further write fail with an error, or work again with nil.
func (d *Disk) SetFailure(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failure, d.healthySince = err, time.Now()
}

func (d *Disk) hasFailed() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.failure != nil
}

// faults reports whether the disk is full, and whether it is stalled.
func (d *Disk) faults() (isFull, isStalled bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.full, d.stalled != nil
}

// diskSize is the size that a disk reports.
const diskSize = 100 << 30

// Probe takes the place of [conditions.ProbeDir]. It hangs while the disk is stalled.
func (d *Disk) Probe(string) (conditions.Space, error) {
	d.mu.Lock()
	full, stalled, failure := d.full, d.stalled, d.failure
	d.mu.Unlock()

	if stalled != nil {
		<-stalled
	}
	if full {
		return conditions.Space{Total: diskSize}, syscall.ENOSPC
	}
	return conditions.Space{Total: diskSize, Free: diskSize / 2}, failure
}

// recentlySlow reports whether the disk is slow, stalled or full, or was until a moment
// ago. Its node may then acknowledge a write before its own state has it.
func (d *Disk) recentlySlow() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.stalled != nil || d.full || d.failure != nil || d.latency > 0 || time.Since(d.healthySince) < slowAftermath
}

// Crash drops all writes that are not durable. It also ends a Stall.
func (d *Disk) Crash() {
	d.mu.Lock()
	d.epoch++
	d.pending = nil
	if d.losesRecords {
		d.records.lose()
	}
	d.mu.Unlock()
	d.Resume()
}

// Observe registers a function that is called with every entry that is written.
func (d *Disk) Observe(observer func(*raft.Log)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.observer = observer
}

// Plant makes a crash lose acknowledged appends, which the checks must notice.
func (d *Disk) Plant(b Bug) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.losesWrites, d.losesRecords = b == BugLostWrites, b == BugLostRecords
}

// Open implements [cluster.Storage]. The stores belong to one process of the node:
// after its end, they write nothing any more.
func (d *Disk) Open() (cluster.Stores, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	v := &processDisk{disk: d, epoch: d.epoch}
	return cluster.Stores{Log: v, Stable: v, Snapshots: d.snapshots, Close: func() error { return nil }}, nil
}

// ReadIdentity implements [cluster.Storage].
func (d *Disk) ReadIdentity() ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.identity, nil
}

// WriteIdentity implements [cluster.Storage].
func (d *Disk) WriteIdentity(b []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failure != nil {
		return d.failure
	}
	d.identity = append([]byte(nil), b...)
	return nil
}

// SetAside implements [cluster.Storage].
func (d *Disk) SetAside() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.logs, d.stable, d.snapshots = raft.NewInmemStore(), newStableValues(), &snapshots{}
	return nil
}

// processDisk is the disk as one process of the node sees it. After a crash the
// process can no longer write.
type processDisk struct {
	disk  *Disk
	epoch int
}

// write waits for the disk's latency and then runs do, unless the process has
// crashed meanwhile.
func (v *processDisk) write(do func() error) error {
	d := v.disk
	d.mu.Lock()
	latency, stalled := d.latency, d.stalled
	d.mu.Unlock()
	if latency > 0 {
		time.Sleep(latency)
	}
	if stalled != nil {
		<-stalled
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if v.epoch != d.epoch {
		return nil
	}
	if d.failure != nil {
		return d.failure
	}
	return do()
}

// StoreLog implements [raft.LogStore].
func (v *processDisk) StoreLog(l *raft.Log) error { return v.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements [raft.LogStore].
func (v *processDisk) StoreLogs(logs []*raft.Log) error {
	return v.write(func() error {
		if v.disk.full {
			return syscall.ENOSPC
		}
		if v.disk.observer != nil {
			for _, l := range logs {
				v.disk.observer(l)
			}
		}
		if v.disk.losesWrites {
			v.disk.pending = append(v.disk.pending, logs...)
			return nil
		}
		return v.disk.logs.StoreLogs(logs)
	})
}

// FirstIndex implements [raft.LogStore].
func (v *processDisk) FirstIndex() (uint64, error) {
	v.disk.mu.Lock()
	defer v.disk.mu.Unlock()
	first, err := v.disk.logs.FirstIndex()
	if first == 0 && len(v.disk.pending) > 0 {
		first = v.disk.pending[0].Index
	}
	return first, err
}

// LastIndex implements [raft.LogStore].
func (v *processDisk) LastIndex() (uint64, error) {
	v.disk.mu.Lock()
	defer v.disk.mu.Unlock()
	last, err := v.disk.logs.LastIndex()
	if k := len(v.disk.pending); k > 0 {
		last = v.disk.pending[k-1].Index
	}
	return last, err
}

// GetLog implements [raft.LogStore].
func (v *processDisk) GetLog(index uint64, out *raft.Log) error {
	v.disk.mu.Lock()
	defer v.disk.mu.Unlock()
	for _, entry := range slices.Backward(v.disk.pending) {
		if entry.Index == index {
			*out = *entry
			return nil
		}
	}
	return v.disk.logs.GetLog(index, out)
}

// DeleteRange implements [raft.LogStore].
func (v *processDisk) DeleteRange(from, to uint64) error {
	return v.write(func() error {
		kept := v.disk.pending[:0]
		for _, l := range v.disk.pending {
			if l.Index < from || l.Index > to {
				kept = append(kept, l)
			}
		}
		v.disk.pending = kept
		return v.disk.logs.DeleteRange(from, to)
	})
}

// Set implements [raft.StableStore].
func (v *processDisk) Set(key, value []byte) error {
	return v.write(func() error {
		v.disk.stable.texts[string(key)] = value
		return v.disk.logs.Set(key, value)
	})
}

// Get implements [raft.StableStore].
func (v *processDisk) Get(key []byte) ([]byte, error) {
	v.disk.mu.Lock()
	defer v.disk.mu.Unlock()
	return v.disk.logs.Get(key)
}

// SetUint64 implements [raft.StableStore].
func (v *processDisk) SetUint64(key []byte, value uint64) error {
	return v.write(func() error {
		v.disk.stable.numbers[string(key)] = value
		return v.disk.logs.SetUint64(key, value)
	})
}

// GetUint64 implements [raft.StableStore].
func (v *processDisk) GetUint64(key []byte) (uint64, error) {
	v.disk.mu.Lock()
	defer v.disk.mu.Unlock()
	return v.disk.logs.GetUint64(key)
}
