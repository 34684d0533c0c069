//go:build linux

package volumecopy

import (
	"bytes"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// readSpace has the chunk that is being compared, and the data of a response.
type readSpace struct {
	chunk [chunkSize]byte
	data  [responseData + chunkSize]byte
}

// readSpaces are reused: to allocate and collect them would take more CPU time than the copy itself.
var readSpaces = sync.Pool{New: func() any { return new(readSpace) }}

// reading builds the response to one read request.
type reading struct {
	sender *Sender
	root   *inode
	buffer []byte
	data   []byte
}

func (s *Sender) read(ranges []fileRange) ([]byte, error) {
	if err := validateRanges(ranges); err != nil {
		return nil, err
	}

	root, err := openRoot(s.dir)
	if err != nil {
		return nil, sourceError("", err)
	}
	defer root.close()

	space := readSpaces.Get().(*readSpace)
	defer readSpaces.Put(space) // the response is a copy

	r := reading{sender: s, root: root, buffer: space.chunk[:], data: space.data[:0]}
	var results []rangeResult
	for _, want := range ranges {
		result, err := r.readRange(want)
		if err != nil {
			return nil, sourceError(string(want.Path), err)
		}

		results = append(results, result)
		if r.isFull() {
			break
		}
	}
	return encode(results, r.data)
}

func validateRanges(ranges []fileRange) error {
	if len(ranges) == 0 || len(ranges) > maxRanges {
		return errMalformed("it reads %d files", len(ranges))
	}

	var total int64
	for _, r := range ranges {
		for name := range strings.SplitSeq(string(r.Path), "/") {
			if !isName(name) {
				return errMalformed("%q is not a path within the tree", shownPath(string(r.Path)))
			}
		}

		isOrdered := 0 <= r.Offset && r.Offset < r.Until && r.Until <= r.End && r.End <= maxFileSize
		isAligned := r.Offset%blockSize == 0 && (r.Until%blockSize == 0 || r.Until == r.End)
		total += r.Until - r.Offset
		if !isOrdered || !isAligned || total > windowSize {
			return errMalformed("a range is out of bounds")
		}
	}
	return nil
}

func (r *reading) isFull() bool { return len(r.data) >= responseData }

func (r *reading) readRange(want fileRange) (rangeResult, error) {
	node, err := r.root.resolve(string(want.Path))
	if isGone(err) {
		return rangeResult{Gone: true}, nil
	}
	if err != nil {
		return rangeResult{}, err
	}
	defer node.close()

	if node.kind() != unix.S_IFREG || inodeID(&node.stat) != want.Inode {
		return rangeResult{Gone: true}, nil
	}

	fd, err := node.open(unix.O_RDONLY)
	if err != nil {
		return rangeResult{}, err
	}
	defer closeFD(fd)

	result := rangeResult{Stamp: r.sender.stamp(&node.stat), Next: want.Offset}
	if isOldEnough(&node.stat, r.sender.now()) && timesShowAllWrites(fd) {
		result.Settled = writeBack(fd, want.Offset, want.Until) == nil
	}

	isSparse := node.stat.Blocks*512 < node.stat.Size
	for result.Next < want.Until && !r.isFull() {
		if err := r.readExtent(fd, isSparse, want, &result); err != nil {
			return rangeResult{}, err
		}
	}
	return result, nil
}

// readExtent extends a result by one hole, or by data up to the next.
func (r *reading) readExtent(fd int, isSparse bool, want fileRange, result *rangeResult) error {
	end, isHole, err := nextExtent(fd, result.Next, want.Until, want.End, isSparse)
	if err != nil {
		return err
	}
	if isHole {
		result.Runs = append(result.Runs, run{Offset: result.Next, Length: end - result.Next, Hole: true})
		result.Next = end
		return nil
	}

	for result.Next < end && !r.isFull() {
		chunk, err := readBlocks(fd, r.buffer, result.Next, min(chunkSize, end-result.Next))
		if err != nil {
			return err
		}
		r.addDifferences(chunk, want, result)
	}
	return nil
}

// addDifferences extends a result by a chunk, with those of its blocks that the receiver does not have.
func (r *reading) addDifferences(chunk []byte, want fileRange, result *rangeResult) {
	for len(chunk) > 0 {
		block := chunk[:min(len(chunk), blockSize)]
		offset := result.Next
		chunk = chunk[len(block):]
		result.Next += int64(len(block))

		if want.hasBlock(offset, block) {
			continue
		}
		r.data = append(r.data, block...)

		last := len(result.Runs) - 1
		if last >= 0 && !result.Runs[last].Hole && result.Runs[last].end() == offset {
			result.Runs[last].Length += int64(len(block))
		} else {
			result.Runs = append(result.Runs, run{Offset: offset, Length: int64(len(block))})
		}
	}
}

func (r *fileRange) hasBlock(offset int64, block []byte) bool {
	at := (offset - r.Offset) / blockSize * hashSize
	if at+hashSize > int64(len(r.Hashes)) {
		return false
	}

	sum := hashOf(block)
	return bytes.Equal(sum[:], r.Hashes[at:at+hashSize])
}
