package sim

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"

	"github.com/pacelinehq/paceline/keyvalue/store"
)

// records is the log with a machine's part of the data, on its [Disk].
type records struct {
	dropped uint64 // how many were there before those in the list
	list    [][]byte
	bytes   int64
	// flipped has the offset of a bad byte, by the number of its record.
	flipped map[uint64]int
}

func (r records) clone() records {
	r.list, r.flipped = slices.Clone(r.list), maps.Clone(r.flipped)
	return r
}

func (r *records) get(at uint64) ([]byte, error) {
	if at <= r.dropped || at > r.dropped+uint64(len(r.list)) {
		return nil, fmt.Errorf("there is no record %d", at)
	}
	return r.list[at-r.dropped-1], nil
}

// truncate keeps the oldest records. A log without any begins anew.
func (r *records) truncate(keep int) {
	for _, record := range r.list[keep:] {
		r.bytes -= int64(len(record))
	}
	r.list = r.list[:keep]
	maps.DeleteFunc(r.flipped, func(at uint64, _ int) bool { return at > r.dropped+uint64(keep) })
	if keep == 0 {
		*r = records{}
	}
}

// lostRecords is how many of the newest records a crash takes from a disk that loses them.
const lostRecords = 30

// lose drops the newest records, but not those that say whose disk it is.
func (r *records) lose() {
	for range lostRecords {
		last := len(r.list) - 1
		if last < 0 || r.list[last][0] == 'o' {
			return
		}
		r.truncate(last)
	}
}

// OpenStore opens the log for one process of the node. After its end, it writes nothing any more.
func (d *Disk) OpenStore() (store.Log, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return processRecords{&processDisk{disk: d, epoch: d.epoch}}, nil
}

// processRecords is the log as one process sees it.
type processRecords struct{ *processDisk }

// Append implements [store.Log].
func (p processRecords) Append(list [][]byte) error {
	err := error(errCrashed)
	_ = p.write(func() error {
		if p.disk.full {
			err = syscall.ENOSPC
			p.disk.counts.RefusedAppends++
			return nil
		}

		err = nil
		r := &p.disk.records
		for _, b := range list {
			r.list = append(r.list, append([]byte(nil), b...))
			r.bytes += int64(len(b))
		}
		return nil
	})
	return err
}

// Bounds implements [store.Log].
func (p processRecords) Bounds() (first, last uint64) {
	p.disk.mu.Lock()
	defer p.disk.mu.Unlock()
	r := &p.disk.records
	if len(r.list) == 0 {
		return 0, 0
	}
	return r.dropped + 1, r.dropped + uint64(len(r.list))
}

// Read implements [store.Log]. Like the real log, it checks the whole record.
func (p processRecords) Read(at uint64) ([]byte, error) {
	p.disk.mu.Lock()
	defer p.disk.mu.Unlock()

	if p.disk.failsReads {
		return nil, errUnreadable
	}
	if _, isFlipped := p.disk.records.flipped[at]; isFlipped {
		return nil, errFlipped
	}
	return p.disk.records.get(at)
}

// DropBefore implements [store.Log].
func (p processRecords) DropBefore(at uint64) error {
	return p.write(func() error {
		r := &p.disk.records
		for ; r.dropped+1 < at && len(r.list) > 1; r.dropped++ {
			r.bytes -= int64(len(r.list[0]))
			r.list = r.list[1:]
			delete(r.flipped, r.dropped+1)
			p.disk.counts.DroppedRecords++
		}
		return nil
	})
}

// Size implements [store.Log].
func (p processRecords) Size() int64 {
	p.disk.mu.Lock()
	defer p.disk.mu.Unlock()
	return p.disk.records.bytes + p.disk.padding
}

// Close implements [store.Log].
func (p processRecords) Close() error { return nil }

// Replay implements [store.Log].
func (p processRecords) Replay(take func(at uint64, record []byte) error) error {
	first, last := p.Bounds()
	for at := first; at <= last && last > 0; at++ {
		record, err := p.Read(at)
		if err != nil {
			return fmt.Errorf("reading record %d of the store: %w", at, err)
		}
		if err := take(at, record); err != nil {
			return err
		}
	}
	return nil
}

// EndSegment implements [store.Log]. This log has no segments.
func (processRecords) EndSegment() {}

// Free implements [store.Log]. A simulated disk has no size.
func (processRecords) Free() (int64, error) { return 0, errors.ErrUnsupported }
