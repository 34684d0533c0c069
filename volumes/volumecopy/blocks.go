//go:build linux

package volumecopy

import (
	"errors"

	"golang.org/x/sys/unix"
)

// nextData returns the start of the first block with data at or after an aligned offset, or limit if that is less.
func nextData(fd int, offset, limit int64) (int64, error) {
	found, err := unix.Seek(fd, offset, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		return limit, nil
	}
	return min(alignDown(found), limit), err
}

// nextHole returns the end of the data in and after the block at an offset, or limit if that is less.
func nextHole(fd int, offset, limit int64) (int64, error) {
	found, err := unix.Seek(fd, offset, unix.SEEK_HOLE)
	if errors.Is(err, unix.ENXIO) { // the file has shrunk
		return limit, nil
	}
	return min(max(alignUp(found), offset+blockSize), limit), err
}

// nextExtent returns the end of the hole or the data at an aligned offset. A hole may go on up to holeLimit.
// Seeking also waits for a write that has set the file's times and is still copying its data.
func nextExtent(fd int, offset, dataLimit, holeLimit int64, isSparse bool) (end int64, isHole bool, err error) {
	start, err := nextData(fd, offset, holeLimit)
	if err != nil || start > offset {
		return start, true, err
	}
	if !isSparse { // the search would pass over all extents of a large file, for each request
		return dataLimit, false, nil
	}

	end, err = nextHole(fd, offset, dataLimit)
	return end, false, err
}

// writeBack writes the dirty pages of a range to the disk and waits for them. It also write-protects them,
// so that the next write through a memory mapping updates the file's times.
func writeBack(fd int, offset, end int64) error {
	const flags = unix.SYNC_FILE_RANGE_WAIT_BEFORE | unix.SYNC_FILE_RANGE_WRITE | unix.SYNC_FILE_RANGE_WAIT_AFTER
	return unix.SyncFileRange(fd, offset, end-offset, flags)
}

// openDirect opens a file to read from the disk rather than from the page cache, if its file system can.
func openDirect(n *inode) (int, error) {
	fd, err := n.open(unix.O_RDONLY | unix.O_DIRECT)
	if errors.Is(err, unix.EINVAL) {
		return n.open(unix.O_RDONLY)
	}
	return fd, err
}

// readBlocks reads length bytes at an aligned offset into a buffer of chunkSize. What the file lacks reads as zeros.
func readBlocks(fd int, buffer []byte, offset, length int64) ([]byte, error) {
	for done := int64(0); done < length; {
		n, err := pread(fd, buffer[done:alignUp(length)], offset+done)
		if err != nil {
			return nil, err
		}
		if n == 0 {
			clear(buffer[done:length])
			break
		}
		done += int64(n)
	}
	return buffer[:length], nil
}

// pread falls back to the page cache if direct I/O needs another alignment.
func pread(fd int, buffer []byte, offset int64) (int, error) {
	n, err := unix.Pread(fd, buffer, offset)
	if !errors.Is(err, unix.EINVAL) {
		return n, err
	}

	if _, err := unix.FcntlInt(uintptr(fd), unix.F_SETFL, 0); err != nil {
		return 0, err
	}
	return unix.Pread(fd, buffer, offset)
}

func writeAll(fd int, data []byte, offset int64) error {
	for len(data) > 0 {
		n, err := unix.Pwrite(fd, data, offset)
		if err != nil {
			return err
		}
		if n == 0 {
			return unix.EIO
		}
		data = data[n:]
		offset += int64(n)
	}
	return nil
}
