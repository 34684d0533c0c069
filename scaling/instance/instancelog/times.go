//go:build unix

package instancelog

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"os"
	"sort"
	"time"

	"github.com/pacelinehq/paceline/scaling/driver"
)

// Times are stored beside the text, as records of an offset in the stream and Unix
// nanoseconds, both 64 bits and big-endian. A record holds up to the next one. The
// file is rotated at the same size as the text, and one older file is kept.
const (
	timesFile    = "log.times"
	oldTimesFile = "log.times.1"
	recordSize   = 16
	// maxTimes is how many times one chunk has at most; it ends early otherwise.
	maxTimes = 16 << 10
)

// noteTime records that the bytes from an offset on are written now.
func (l Log) noteTime(offset int64) error {
	size := fileSize(l.path(timesFile))
	if size >= l.Bytes {
		if err := os.Rename(l.path(timesFile), l.path(oldTimesFile)); err != nil {
			return err
		}
		size = 0
	}

	f, err := l.openFile(timesFile, os.O_WRONLY|os.O_CREATE)
	if err != nil {
		return err
	}
	var record [recordSize]byte
	binary.BigEndian.PutUint64(record[:8], uint64(offset))
	binary.BigEndian.PutUint64(record[8:], uint64(time.Now().UnixNano()))

	_, err = f.WriteAt(record[:], size-size%recordSize) // over a record that a full disk has cut
	return errors.Join(err, f.Close())
}

func decodeTime(record [recordSize]byte) driver.LogTime {
	return driver.LogTime{
		Offset: int64(binary.BigEndian.Uint64(record[:8])),
		At:     time.Unix(0, int64(binary.BigEndian.Uint64(record[8:]))).UTC(),
	}
}

// times is the open files of records, oldest first.
type times []timesPart

type timesPart struct {
	file    *os.File
	records int
}

// openTimes opens the files that there are.
func (l Log) openTimes() times {
	var index times
	for _, name := range []string{oldTimesFile, timesFile} {
		f, err := l.openFile(name, os.O_RDONLY)
		if err == nil {
			index = append(index, timesPart{f, int(fileSize(f.Name()) / recordSize)})
		}
	}
	return index
}

func (t times) close() {
	for _, p := range t {
		_ = p.file.Close()
	}
}

func (t times) count() (n int) {
	for _, p := range t {
		n += p.records
	}
	return n
}

// from returns a reader of the records from one on.
func (t times) from(k int) io.Reader {
	var readers []io.Reader
	for _, p := range t {
		skip := min(k, p.records)
		k -= skip
		readers = append(readers, io.NewSectionReader(p.file, int64(skip)*recordSize, int64(p.records-skip)*recordSize))
	}
	return io.MultiReader(readers...)
}

// at returns one record. One that cannot be read is older than all others.
func (t times) at(k int) driver.LogTime {
	var record [recordSize]byte
	_, _ = io.ReadFull(t.from(k), record[:])
	return decodeTime(record)
}

// offsetAt returns the offset of the first byte that was written at or after a time.
// It is not known if the records begin later.
func (t times) offsetAt(at time.Time) (offset int64, known bool) {
	k := sort.Search(t.count(), func(k int) bool { return !t.at(k).At.Before(at) })
	switch k {
	case 0:
		return 0, false
	case t.count():
		return math.MaxInt64, true
	}
	return t.at(k).Offset, true
}

// stamp gives a chunk the times of its lines. It leaves out a record that no line begins under.
func (t times) stamp(c *driver.LogChunk) error {
	after := sort.Search(t.count(), func(k int) bool { return t.at(k).Offset > c.Offset })
	records := bufio.NewReader(t.from(max(0, after-1)))

	line := c.Offset // where the first line begins that the last record of c.Times applies to
	for {
		var record [recordSize]byte
		_, err := io.ReadFull(records, record[:])
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		next := decodeTime(record)
		switch {
		case next.Offset <= line && len(c.Times) > 0:
			c.Times[len(c.Times)-1] = next
			continue
		case next.Offset > line:
			line = lineFrom(c, next.Offset)
		}

		if line >= c.Next {
			return nil
		}
		if len(c.Times) == maxTimes {
			c.Data, c.Next = c.Data[:line-c.Offset], line
			return nil
		}
		c.Times = append(c.Times, next)
	}
}

// lineFrom returns where the first line of a chunk begins that does not begin before
// an offset, which lies after the chunk's first byte.
func lineFrom(c *driver.LogChunk, offset int64) int64 {
	if offset >= c.Next {
		return c.Next
	}
	end := bytes.IndexByte(c.Data[offset-c.Offset-1:], '\n')
	if end < 0 {
		return c.Next
	}
	return offset + int64(end)
}
