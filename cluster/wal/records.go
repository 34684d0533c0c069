package wal

import (
	"errors"
	"syscall"

	"github.com/hashicorp/raft"
	"github.com/shirou/gopsutil/v4/disk"
	"github.com/zeebo/xxh3"
)

// typeRecord is the type of a plain record. The log checks its content when it is read, as it does for
// all entries that are no commands.
const typeRecord = raft.LogConfiguration

const (
	// maxOpenSegments bounds the open files of a log of plain records. They have 16 GiB.
	maxOpenSegments = 1024
	// recordStride keeps its index below 0.4 % of its size.
	recordStride = 4 << 10
)

// Records is a log of plain records, which are numbered from 1.
type Records struct {
	log *Log
	dir string
}

// OpenRecords opens the log in a directory, which is made when it is not there.
func OpenRecords(dir string) (*Records, error) {
	r, err := PrepareRecords(dir)
	if err != nil {
		return nil, err
	}
	if err := r.Replay(nil); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r.Records, nil
}

// UnreadRecords is a log that must be replayed before any other use but Close.
type UnreadRecords struct{ *Records }

// PrepareRecords is [OpenRecords] for a caller that needs all records. It reads the files once instead of twice.
func PrepareRecords(dir string) (UnreadRecords, error) {
	files, err := NewDir(dir)
	if err != nil {
		return UnreadRecords{}, err
	}

	log := &Log{files: newBoundedFiles(files, maxOpenSegments), segmentSize: SegmentSize, index: index{stride: recordStride}}
	return UnreadRecords{&Records{log, dir}}, nil
}

// Replay opens the log, and passes each record to take, which must not keep it. A bad sector is a [*DamagedError].
func (r UnreadRecords) Replay(take func(at uint64, record []byte) error) error {
	err := r.log.open(take)
	if errors.Is(err, syscall.EIO) {
		return &DamagedError{File: r.dir, Reason: err.Error()}
	}
	return err
}

// Append puts records at the end. They are on the disk when it returns; after an error none is.
func (r *Records) Append(records [][]byte) error {
	_, last := r.Bounds()
	logs := make([]*raft.Log, len(records))
	for i, data := range records {
		logs[i] = &raft.Log{Index: last + 1 + uint64(i), Term: xxh3.Hash(data), Type: typeRecord, Data: data}
	}
	return r.log.StoreLogs(logs)
}

// Bounds returns the numbers of the oldest and the newest record, 0 if there is none.
func (r *Records) Bounds() (first, last uint64) {
	r.log.mu.RLock()
	defer r.log.mu.RUnlock()
	if r.log.index.isEmpty() {
		return 0, 0
	}
	return r.log.index.first, r.log.next() - 1
}

// Read returns a record.
func (r *Records) Read(at uint64) ([]byte, error) {
	var l raft.Log
	err := r.log.GetLog(at, &l)
	return l.Data, err
}

// EndSegment has the next append begin a new segment, so that [Records.DropBefore] can delete the files of all records so far.
func (r *Records) EndSegment() {
	r.log.change.Lock()
	defer r.log.change.Unlock()
	r.log.full = true
}

// DropBefore deletes the records before one. Those that share a segment with it stay in the file, and may be there again after
// a restart. Appends go on between one segment and the next.
func (r *Records) DropBefore(at uint64) error {
	for {
		first, last := r.Bounds()
		if at = min(at, last); at <= first {
			return r.reclaim()
		}
		if err := r.log.DeleteRange(first, min(at, r.secondSegment())-1); err != nil {
			return err
		}
	}
}

// reclaim deletes the segments that an earlier call has failed to delete.
func (r *Records) reclaim() error {
	r.log.change.Lock()
	defer r.log.change.Unlock()
	if r.log.closed {
		return errClosed
	}
	return r.log.reclaim()
}

// secondSegment returns the first record that is not in the oldest segment.
func (r *Records) secondSegment() uint64 {
	r.log.mu.RLock()
	defer r.log.mu.RUnlock()
	return r.log.index.secondSegment()
}

// Size is what the log takes on the disk.
func (r *Records) Size() (size int64) {
	r.log.mu.RLock()
	defer r.log.mu.RUnlock()
	for _, s := range r.log.segments {
		size += s.end
	}
	return size
}

// Free is how many more bytes the log can take: what is free on its file system, and the rest of its newest segment.
func (r *Records) Free() (int64, error) {
	usage, err := disk.Usage(r.dir)
	if err != nil {
		return 0, err
	}
	if usage.Total == 0 {
		return 0, errors.ErrUnsupported
	}

	r.log.mu.RLock()
	defer r.log.mu.RUnlock()
	free := int64(usage.Free)
	if n := len(r.log.segments); n > 0 {
		free += r.log.segments[n-1].size - r.log.segments[n-1].end
	}
	return free, nil
}

// Close closes the files.
func (r *Records) Close() error { return r.log.Close() }
