//go:build linux

package instancelog_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/instance/instancelog"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// piped is a log that the test drains by itself.
type piped struct {
	instancelog.Log
	t      *testing.T
	pipe   *instancelog.Pipe
	output *os.File
}

func newPiped(t *testing.T, dir string, bytes int64) *piped {
	t.Helper()
	l := instancelog.Log{Dir: dir, Bytes: bytes, Files: 3}
	pipe, output, err := l.CreatePipe()
	must(t, err)
	t.Cleanup(func() {
		pipe.Close()
		must(t, output.Close())
	})
	return &piped{l, t, pipe, output}
}

func (p *piped) write(text string) {
	p.t.Helper()
	_, err := p.output.WriteString(text)
	must(p.t, err)
	p.pipe.Drain()
}

func (p *piped) read(q driver.LogQuery) driver.LogChunk {
	p.t.Helper()
	c, err := p.Read(q)
	must(p.t, err)
	return c
}

func (p *piped) path(name string) string { return filepath.Join(p.Dir, name) }

func TestRotationIsExact(t *testing.T) {
	p := newPiped(t, t.TempDir(), 10)
	text := strings.Repeat("0123456", 9)
	p.write(text)

	if c := p.read(driver.LogQuery{}); c.Offset != 30 || string(c.Data) != text[30:] {
		t.Errorf("got %q at %d", c.Data, c.Offset)
	}
	if _, err := os.Stat(p.path("log.4")); err == nil {
		t.Error("a fourth old file is kept")
	}
}

// The writer is killed after each step of a rotation in turn.
func TestAnInterruptedRotationLosesNothing(t *testing.T) {
	steps := []func(p *piped) error{
		func(p *piped) error { return os.WriteFile(p.path("log"), []byte("dddd"), 0o600) },
		func(p *piped) error { return os.Remove(p.path("log.3")) },
		func(p *piped) error { return os.Rename(p.path("log.2"), p.path("log.3")) },
		func(p *piped) error { return os.Rename(p.path("log.1"), p.path("log.2")) },
		func(p *piped) error { return os.WriteFile(p.path("log.base.new"), nil, 0o600) },
		func(p *piped) error { return os.WriteFile(p.path("log.base.new"), []byte("16"), 0o600) },
		func(p *piped) error { return os.Rename(p.path("log"), p.path("log.1")) },
		func(p *piped) error { return os.Rename(p.path("log.base.new"), p.path("log.base")) },
	}
	for last := range steps {
		p := newPiped(t, t.TempDir(), 4)
		p.write("aaaabbbbcccc")
		for _, step := range steps[:last+1] {
			must(t, step(p))
		}

		if c := p.read(driver.LogQuery{Offset: 4}); string(c.Data) != "bbbbccccdddd" || c.Next != 16 {
			t.Errorf("after step %d: %q up to %d", last, c.Data, c.Next)
		}
		p.write("e")
		if c := p.read(driver.LogQuery{}); string(c.Data) != "bbbbccccdddde" || c.Next != 17 {
			t.Errorf("after step %d and a write: %q up to %d", last, c.Data, c.Next)
		}
	}
}

// seconds returns each line of a chunk with its time in seconds after a start.
func seconds(c driver.LogChunk, start time.Time) string {
	var out strings.Builder
	offset := c.Offset
	for line := range bytes.Lines(c.Data) {
		at := "-"
		for _, t := range c.Times {
			if t.Offset <= offset {
				at = fmt.Sprint(t.At.Sub(start).Seconds())
			}
		}
		fmt.Fprintf(&out, "%s:%s ", at, bytes.TrimSpace(line))
		offset += int64(len(line))
	}
	return out.String()
}

func TestLinesHaveTheTimeOfTheirFirstByte(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPiped(t, t.TempDir(), 64) // the times are rotated after four writes
		start := time.Now()
		for _, text := range []string{"a\nb", "b", "b\nc\n", "d\n", "e", "e\nf"} {
			p.write(text)
			<-time.After(time.Second)
		}

		since := func(s time.Duration) time.Time { return start.Add(s * time.Second) }
		for _, c := range []struct {
			query driver.LogQuery
			want  string
		}{
			{driver.LogQuery{}, "0:a 0:bbb 2:c 3:d 4:ee 5:f "},
			{driver.LogQuery{Offset: 3, Limit: 5}, "1:bb 2:c "},
			{driver.LogQuery{Offset: -1, TailLines: 2}, "4:ee 5:f "},
			{driver.LogQuery{Since: since(-1)}, "0:a 0:bbb 2:c 3:d 4:ee 5:f "},
			{driver.LogQuery{Since: since(2)}, "0:bbb 2:c 3:d 4:ee 5:f "},
			{driver.LogQuery{Since: since(3), Offset: -1, TailLines: 100}, "3:d 4:ee 5:f "},
			{driver.LogQuery{Since: since(6)}, ""},
		} {
			c.query.Timestamps = true
			if got := seconds(p.read(c.query), start); got != c.want {
				t.Errorf("%+v: got %q, want %q", c.query, got, c.want)
			}
		}

		for range 3 {
			p.write("\n")
		}
		if got := seconds(p.read(driver.LogQuery{Timestamps: true}), start); !strings.HasPrefix(got, "-:a -:bbb -:c -:d 4:ee ") {
			t.Errorf("after the oldest times were dropped: %q", got)
		}
	})
}

func TestSinceReportsWhatRotationHasDropped(t *testing.T) {
	p := newPiped(t, t.TempDir(), 10)
	const line = "012345\n"
	since := time.Now().Add(-time.Hour)

	p.write(line)
	if c := p.read(driver.LogQuery{Since: since}); c.Truncated || string(c.Data) != line {
		t.Errorf("before a rotation: %+v", c)
	}

	p.write(strings.Repeat(line, 8))
	for _, k := range []struct {
		query       driver.LogQuery
		lines       int
		isTruncated bool
	}{
		{driver.LogQuery{Since: since}, 4, true},
		{driver.LogQuery{Since: since, Offset: -1, TailLines: 100}, 4, true},
		{driver.LogQuery{Since: since, Offset: -1, TailLines: 2}, 2, false},
		{driver.LogQuery{Since: since, Offset: 42}, 3, false},
		{driver.LogQuery{Since: since.Add(2 * time.Hour)}, 0, false},
	} {
		if c := p.read(k.query); c.Truncated != k.isTruncated || string(c.Data) != strings.Repeat(line, k.lines) {
			t.Errorf("%+v: got %q, truncated: %t", k.query, c.Data, c.Truncated)
		}
	}
}

func TestAPlainLogIsSelectedByItsFiles(t *testing.T) {
	l := instancelog.Log{Dir: t.TempDir(), Bytes: 100, Files: 3}
	old, then := filepath.Join(l.Dir, "log.1"), time.Unix(1e9, 0)
	must(t, errors.Join(
		os.WriteFile(old, []byte("old\n"), 0o600), os.Chtimes(old, then, then),
		os.WriteFile(filepath.Join(l.Dir, "log.base"), []byte("4"), 0o600),
		os.WriteFile(filepath.Join(l.Dir, "log"), []byte("new\n"), 0o600),
	))

	c, err := l.Read(driver.LogQuery{Since: then.Add(time.Hour), Timestamps: true})
	if err != nil || string(c.Data) != "new\n" || c.Times != nil {
		t.Errorf("got %+v, %v", c, err)
	}
}

func TestOutputThatCannotBeStoredIsDroppedAndNoted(t *testing.T) {
	p := newPiped(t, t.TempDir(), 1<<20)
	must(t, errors.Join(os.Remove(p.path("log")), os.Mkdir(p.path("log"), 0o700)))
	for range 100 { // more than a FIFO holds
		p.write(strings.Repeat("x", 1000))
	}

	must(t, os.Remove(p.path("log")))
	p.write("again\n")
	if got, want := string(p.read(driver.LogQuery{}).Data), "\n[paceline: 100000 bytes of output were dropped: is a directory]\nagain\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAFullDiskLeavesOneNote(t *testing.T) {
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=512k"); err != nil {
		t.Skipf("cannot mount a small file system: %v", err)
	}
	t.Cleanup(func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) })

	p := newPiped(t, dir, 1<<20)
	p.write("before\n")
	if os.WriteFile(p.path("ballast"), make([]byte, 512<<10), 0o600) == nil {
		t.Fatal("the disk is not full")
	}
	const lines, line = 100, 1000
	for range lines {
		p.write(strings.Repeat("#", line))
	}

	must(t, os.Remove(p.path("ballast")))
	p.write("after\n")
	got := string(p.read(driver.LogQuery{}).Data)
	kept := strings.Count(got, "#")
	want := fmt.Sprintf("before\n%s\n[paceline: %d bytes of output were dropped: no space left on device]\nafter\n", strings.Repeat("#", kept), lines*line-kept)
	if got != want {
		t.Errorf("got %q", strings.ReplaceAll(got, "#", ""))
	}
}

func TestATestBinaryIsNoWriter(t *testing.T) {
	if instancelog.HasWriter() {
		t.Error("this binary would be started as a writer, and run its tests again")
	}
}
