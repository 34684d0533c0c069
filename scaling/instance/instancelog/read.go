//go:build unix

package instancelog

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/scaling/driver"
)

// maxLine is how far a read goes back for the beginning of a line.
const maxLine = 64 << 10

// part is one file of a log and where it lies in the stream.
type part struct {
	path     string
	from, to int64
}

// text is the files of a log, oldest first.
type text []part

func (l Log) text() text {
	base := l.base()
	parts := text{{l.path(TextFile), base, base + fileSize(l.path(TextFile))}}

	end := base
	for k := 1; k <= l.Files; k++ {
		size := fileSize(l.rotated(k))
		if size == 0 { // an interrupted rotation leaves a name free
			continue
		}
		parts = append(parts, part{l.rotated(k), end - size, end})
		end -= size
	}

	slices.Reverse(parts)
	return parts
}

func (t text) first() int64 { return t[0].from }
func (t text) end() int64   { return t[len(t)-1].to }

// Read answers a query. For a plain log the caller keeps [Log.RotatePlain] out.
func (l Log) Read(q driver.LogQuery) (driver.LogChunk, error) {
	unlock, err := l.lock()
	if err == nil {
		defer unlock()
	} else if !errors.Is(err, fs.ErrNotExist) {
		return driver.LogChunk{}, err
	}

	t := l.text()
	var index times
	if q.Timestamps || !q.Since.IsZero() {
		index = l.openTimes()
		defer index.close()
	}

	first, err := t.since(q.Since, index)
	if err != nil {
		return driver.LogChunk{}, err
	}

	isTruncated := !q.Since.IsZero() && first > 0 && first == t.first() && q.Offset < first
	if isTruncated {
		first, err = t.firstWholeLine()
		if err != nil {
			return driver.LogChunk{}, err
		}
	}

	c, err := t.cut(first, q)
	c.Truncated = isTruncated && c.Offset == first
	if err == nil && q.Timestamps {
		err = index.stamp(&c)
	}
	return c, err
}

// since returns the offset of the first line that may have been written at or after a time.
func (t text) since(at time.Time, index times) (int64, error) {
	if at.IsZero() {
		return t.first(), nil
	}

	// Where there are no times, a file that was last written earlier has no such line.
	offset, known := index.offsetAt(at)
	if !known {
		offset = t.firstModified(at)
	}
	if offset >= t.end() {
		return t.end(), nil
	}

	offset = max(offset, t.first())
	from := max(t.first(), offset-maxLine)
	before, err := t.read(from, offset)
	return from + int64(bytes.LastIndexByte(before, '\n')+1), err
}

// firstWholeLine returns the offset after the line that rotation may have cut. It skips nothing of a very long line.
func (t text) firstWholeLine() (int64, error) {
	head, err := t.read(t.first(), min(t.end(), t.first()+maxLine))
	return t.first() + int64(bytes.IndexByte(head, '\n')+1), err
}

// firstModified returns the offset of the oldest file that was written at or after a time.
func (t text) firstModified(at time.Time) int64 {
	for _, p := range t {
		info, err := os.Stat(p.path)
		if err == nil && !info.ModTime().Before(at.Add(-time.Second)) { // the times of files are coarse
			return p.from
		}
	}
	return t.end()
}

// cut reads what a query selects of the text from an offset on.
func (t text) cut(first int64, q driver.LogQuery) (driver.LogChunk, error) {
	limit := int64(q.Bound())
	from := min(max(q.Offset, first), t.end())
	if q.Offset < 0 {
		from = max(first, t.end()-limit)
	}
	to := min(t.end(), from+limit)

	data, err := t.read(from, to)
	if err != nil {
		return driver.LogChunk{}, err
	}
	if q.Offset < 0 {
		data = driver.LastLines(data, q.TailLines)
	}
	return driver.LogChunk{Data: data, Offset: to - int64(len(data)), Next: to}, nil
}

// read returns the bytes between two offsets that the files cover.
func (t text) read(from, to int64) ([]byte, error) {
	data := make([]byte, to-from)
	for _, p := range t {
		a, b := max(from, p.from), min(to, p.to)
		if a >= b {
			continue
		}
		if err := readAt(p.path, data[a-from:b-from], a-p.from); err != nil {
			return nil, err
		}
	}
	return data, nil
}

func readAt(path string, b []byte, offset int64) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // only read

	_, err = io.ReadFull(io.NewSectionReader(f, offset, int64(len(b))), b)
	return err
}
