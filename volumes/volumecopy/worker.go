//go:build linux

package volumecopy

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"golang.org/x/sys/unix"
)

// worker compares spans with the source, writes what differs, and reads it back.
type worker struct {
	receiver *Receiver
	// buffer is large enough that the allocator aligns it to a page, as direct I/O needs.
	buffer []byte
}

// patch is a checked result with its data.
type patch struct {
	span *span
	rangeResult
	data []byte
}

func newWorker(r *Receiver) *worker { return &worker{receiver: r, buffer: make([]byte, chunkSize)} }

func (w *worker) run(ctx context.Context, job []*span) error {
	for len(job) > 0 {
		patches, err := w.fetch(ctx, job)
		if err != nil {
			return err
		}
		if err := w.apply(patches); err != nil {
			return err
		}
		job = slices.DeleteFunc(job, func(s *span) bool { return s.offset == s.end })
	}
	return nil
}

// fetch asks the source for what differs at the start of each span.
func (w *worker) fetch(ctx context.Context, job []*span) ([]patch, error) {
	ranges := make([]fileRange, len(job))
	for k, s := range job {
		if err := w.hashWindow(s); err != nil {
			return nil, targetError(s.file.path, err)
		}
		ranges[k] = fileRange{Path: []byte(s.file.path), Inode: s.file.want.Inode, Offset: s.offset, Until: s.until, End: s.end, Hashes: s.hashes}
	}

	var results []rangeResult
	data, err := w.receiver.call(ctx, request{Read: ranges}, &results)
	if err != nil {
		return nil, err
	}
	return splitResponse(job, results, data)
}

// hashWindow hashes the next window of a span, unless some of the last one is left.
func (w *worker) hashWindow(s *span) error {
	if s.offset < s.until {
		return nil
	}
	s.until, s.hashes = min(s.offset+windowSize, s.end), nil

	fd, err := w.openToCompare(s.file.node)
	if err != nil {
		return err
	}
	defer closeFD(fd)

	start, err := nextData(fd, s.offset, s.until)
	if err != nil || start == s.until {
		return err
	}

	s.hashes = make([]byte, 0, alignUp(s.until-s.offset)/blockSize*hashSize)
	for offset := s.offset; offset < s.until; offset += chunkSize {
		chunk, err := readBlocks(fd, w.buffer, offset, min(chunkSize, s.until-offset))
		if err != nil {
			return err
		}
		for block := range slices.Chunk(chunk, blockSize) {
			sum := hashOf(block)
			s.hashes = append(s.hashes, sum[:]...)
		}
	}
	return nil
}

func (w *worker) openToCompare(node *inode) (int, error) {
	if w.receiver.isVerified {
		return node.open(unix.O_RDONLY)
	}
	return openDirect(node)
}

// splitResponse checks that each result stays within its span, and pairs it with its data.
func splitResponse(job []*span, results []rangeResult, data []byte) ([]patch, error) {
	if len(results) == 0 || len(results) > len(job) {
		return nil, errMalformed("it has %d results for %d files", len(results), len(job))
	}

	patches := make([]patch, len(results))
	for k, result := range results {
		s := job[k]
		if result.Gone {
			result = rangeResult{Gone: true, Next: s.end}
		}

		length, isValid := s.dataLength(result)
		if !isValid || length > int64(len(data)) {
			return nil, errMalformed("a result is out of bounds")
		}
		patches[k] = patch{span: s, rangeResult: result, data: data[:length]}
		data = data[length:]
	}

	if len(data) > 0 {
		return nil, errMalformed("it has data beyond its results")
	}
	return patches, nil
}

// dataLength returns how much data belongs to a result, and whether the result is a possible one for the span.
func (s *span) dataLength(result rangeResult) (length int64, isValid bool) {
	isBoundary := func(offset int64) bool { return offset%blockSize == 0 || offset == s.end }
	if result.Next <= s.offset || result.Next > s.end || !isBoundary(result.Next) {
		return 0, false
	}

	// A block that no run covers is equal by its hash, so it must have had one.
	hashed := s.offset + int64(len(s.hashes))/hashSize*blockSize
	at := s.offset
	for _, r := range result.Runs {
		isInside := r.Offset >= at && r.Offset < result.Next && r.Length > 0 && r.Length <= result.Next-r.Offset
		if !isInside || r.Offset%blockSize != 0 || !isBoundary(r.end()) || r.Offset > max(at, hashed) {
			return 0, false
		}
		if !r.Hole {
			length += r.Length
		}
		at = r.end()
	}
	return length, result.Gone || result.Next <= max(at, hashed)
}

// apply writes all patches before it waits for the first, so that the disk gets them together.
func (w *worker) apply(patches []patch) error {
	var copied int64
	for _, p := range patches {
		copied += int64(len(p.data))
	}
	if copied > 0 {
		if err := w.receiver.CheckSpace(Space{Bytes: copied}); err != nil {
			return err
		}
	}

	for _, p := range patches {
		if err := w.write(p); err != nil {
			return targetError(p.span.file.path, err)
		}
	}

	progress := Progress{CopiedBytes: copied}
	for _, p := range patches {
		if err := w.readBack(p); err != nil {
			return targetError(p.span.file.path, err)
		}
		progress.Bytes += p.Next - p.span.offset
		p.span.advance(p.rangeResult)
	}

	w.receiver.cfg.Progress(progress)
	return nil
}

func (w *worker) write(p patch) error {
	if len(p.Runs) == 0 {
		return nil
	}

	fd, err := p.span.file.node.open(unix.O_WRONLY)
	if err != nil {
		return err
	}
	defer closeFD(fd)

	data := p.data
	for _, r := range p.Runs {
		if r.Hole {
			err = punchHole(fd, p.span.file.path, r)
		} else {
			err = writeAll(fd, data[:r.Length], r.Offset)
			data = data[r.Length:]
		}
		if err != nil {
			return err
		}
	}

	w.receiver.afterWrite(fd)
	return unix.SyncFileRange(fd, p.span.offset, p.Next-p.span.offset, unix.SYNC_FILE_RANGE_WRITE)
}

func punchHole(fd int, path string, r run) error {
	start, err := nextData(fd, r.Offset, r.end())
	if err != nil || start == r.end() {
		return err
	}

	err = unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, start, alignUp(r.end())-start)
	if errors.Is(err, unix.ENOTSUP) {
		return errRefused(path, "is sparse, which the target's file system does not support", "choose another node")
	}
	return err
}

// readBack waits until a patch is on the disk, and compares what the disk returns.
func (w *worker) readBack(p patch) error {
	if len(p.data) == 0 {
		return nil
	}

	fd, err := openDirect(p.span.file.node)
	if err != nil {
		return err
	}
	defer closeFD(fd)

	if err := writeBack(fd, p.span.offset, p.Next); err != nil {
		return err
	}

	data := p.data
	for _, r := range p.Runs {
		for offset := r.Offset; offset < r.end() && !r.Hole; offset += chunkSize {
			chunk, err := readBlocks(fd, w.buffer, offset, min(chunkSize, r.end()-offset))
			if err != nil {
				return err
			}
			if !bytes.HasPrefix(data, chunk) {
				return errRefused(p.span.file.path, "reads back differently from how it was written", "check the target's disk")
			}
			data = data[len(chunk):]
		}
	}
	return nil
}

func (s *span) advance(result rangeResult) {
	if result.Gone || result.Stamp != s.file.want.Stamp {
		s.file.changed.Store(true)
	}
	if !result.Settled {
		s.file.unsettled.Store(true)
	}

	used := (result.Next - s.offset) / blockSize * hashSize
	s.hashes = s.hashes[min(used, int64(len(s.hashes))):]
	s.offset = result.Next
}
