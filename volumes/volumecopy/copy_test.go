//go:build linux

package volumecopy_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

const block = volumecopy.BlockSize

func TestOnlyChangedBlocksAreTransferred(t *testing.T) {
	p := newPairIn(t, tempDir(t), tempDir(t))
	p.sender.SettleAll()
	const size = 9<<20 + 123
	p.write("table", bytes.Repeat(randomBytes(1<<20+1), 10)[:size])
	p.write("other", randomBytes(100))

	must(t, p.pass())
	if copied := p.copied.Swap(0); copied != size+100 {
		t.Errorf("the first pass copied %d bytes", copied)
	}
	if largest := p.largest.Load(); largest > 2<<20 {
		t.Errorf("a message had %d bytes", largest)
	}

	p.reads.Store(0)
	must(t, p.pass())
	if reads := p.reads.Load(); reads > 0 && volumecopy.TrustsTimes(p.from) {
		t.Errorf("a pass over unchanged files read %d ranges", reads)
	}

	nextTick()
	for _, offset := range []int64{0, 8<<20 - 1, size - 2} {
		must(t, writeAt(p.path("table"), []byte("\x00\x01"), offset))
	}
	p.restartReceiver()
	p.finish()
	if copied := p.copied.Load(); copied == 0 || copied > 3*block+123 {
		t.Errorf("the final pass of a new receiver copied %d bytes", copied)
	}
}

func TestInterruptedCopyResumes(t *testing.T) {
	p := newPair(t)
	p.write("file", randomBytes(3<<20))

	var reads atomic.Int64
	p.before = func(r volumecopy.Request) error {
		if reads.Add(int64(len(r.Read))) == 3 {
			return errors.New("lost")
		}
		return nil
	}
	if err := p.pass(); err == nil || volumecopy.IsPermanent(err) {
		t.Fatal("the error is", err)
	}

	p.before = nil
	p.restartReceiver()
	p.finish()
	if copied := p.copied.Load(); copied != 3<<20 {
		t.Errorf("both passes together copied %d bytes", copied)
	}
}

func TestManyFilesShareRequests(t *testing.T) {
	files := 1100
	if isLong() {
		files = 100_000
	}
	p := newPairIn(t, memoryDir(t), memoryDir(t))
	for k := range files {
		must(t, os.WriteFile(p.path(fmt.Sprint(k)), []byte{byte(k)}, 0o600))
	}
	must(t, os.Link(p.path("0"), p.path("link")))

	var calls atomic.Int64
	p.before = func(volumecopy.Request) error {
		calls.Add(1)
		return nil
	}
	p.finish()
	if calls.Load() > int64(files/20) || p.largest.Load() > 1<<20 {
		t.Errorf("%d calls, with up to %d bytes", calls.Load(), p.largest.Load())
	}
}

func TestHolesStayHoles(t *testing.T) {
	p := newPair(t)
	const size = 1 << 40
	copyPath := filepath.Join(p.to, "sparse")
	check := func(want map[int64]string) {
		t.Helper()
		f, err := os.Open(copyPath)
		must(t, err)
		defer f.Close() //nolint:errcheck // only read

		var stat unix.Stat_t
		must(t, unix.Stat(copyPath, &stat))
		if stat.Size != size || stat.Blocks*512 > 8<<20 || p.reads.Load() > 100 {
			t.Errorf("size %d, %d sectors, %d ranges read", stat.Size, stat.Blocks, p.reads.Load())
		}
		for offset, text := range want {
			got := make([]byte, len(text))
			if _, err := f.ReadAt(got, offset); err != nil || string(got) != text {
				t.Errorf("at %d: %q, %v", offset, got, err)
			}
		}
	}

	must(t, writeAt(p.path("sparse"), []byte("one"), 1<<35+1))
	must(t, writeAt(p.path("sparse"), []byte("two"), size-3))
	must(t, p.pass())
	check(map[int64]string{1<<35 + 1: "one", size - 3: "two"})

	must(t, os.Truncate(p.path("sparse"), 0))
	must(t, os.Truncate(p.path("sparse"), size))
	must(t, p.final())
	check(map[int64]string{1<<35 + 1: "\x00", size - 3: "\x00"})
}

func TestWritesThroughAMappingAreFound(t *testing.T) {
	for name, dir := range map[string]string{"disk": tempDir(t), "tmpfs": memoryDir(t)} {
		t.Run(name, func(t *testing.T) {
			p := newPairIn(t, dir, memoryDir(t))
			p.sender.SettleAll()
			p.write("mapped", make([]byte, block))

			f, err := os.OpenFile(p.path("mapped"), os.O_RDWR, 0)
			must(t, err)
			mapping, err := unix.Mmap(int(f.Fd()), 0, block, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
			must(t, errors.Join(err, f.Close()))
			defer unix.Munmap(mapping) //nolint:errcheck // a test's mapping

			mapping[0] = 1 // the page is dirty from here on, so a further write does not reach the kernel
			must(t, p.pass())
			nextTick()
			mapping[1] = 2
			p.finish()
		})
	}
}

func TestWriteWithinATickIsFound(t *testing.T) {
	p := newPair(t)
	p.sender.StopClock()
	p.write("file", []byte("old"))
	must(t, p.pass())

	p.write("file", []byte("new"))
	p.finish()
}

func TestSplitHardLinkIsNotWrittenThrough(t *testing.T) {
	p := newPair(t)
	p.write("a", []byte("shared"))
	must(t, os.Link(p.path("a"), p.path("b")))
	must(t, p.pass())

	must(t, os.Remove(p.path("b")))
	p.write("b", []byte("itself"))
	p.finish()
}

func TestFileSwappedAfterTheListingIsNotRead(t *testing.T) {
	outside := t.TempDir()
	must(t, os.WriteFile(filepath.Join(outside, "file"), []byte("secret"), 0o600))

	for name, swap := range map[string]func(p *pair) error{
		"directory for a link": func(p *pair) error {
			return errors.Join(os.Rename(p.path("dir"), filepath.Join(outside, "moved")), os.Symlink(filepath.Join(outside, "moved"), p.path("dir")))
		},
		"file for a link": func(p *pair) error {
			return errors.Join(os.Remove(p.path("dir/file")), os.Symlink(filepath.Join(outside, "file"), p.path("dir/file")))
		},
		"file for a FIFO": func(p *pair) error {
			return errors.Join(os.Remove(p.path("dir/file")), unix.Mkfifo(p.path("dir/file"), 0o600))
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t)
			p.write("dir/file", []byte("public"))
			p.before = func(r volumecopy.Request) error {
				if len(r.Read) == 0 {
					return nil
				}
				return swap(p)
			}
			must(t, p.pass())
			if p.copied.Load() > 0 {
				t.Error("the sender has read what took the file's place")
			}

			p.before = nil
			p.finish()
		})
	}
}

func TestFinalPassFailsIfAnythingWrites(t *testing.T) {
	for name, write := range map[string]func(p *pair) error{
		"data":     func(p *pair) error { return writeAt(p.path("dir/file"), []byte("x"), 0) },
		"mode":     func(p *pair) error { return os.Chmod(p.path("dir/file"), 0o400) },
		"new file": func(p *pair) error { return os.WriteFile(p.path("dir/new"), nil, 0o600) },
		"removal":  func(p *pair) error { return os.Remove(p.path("dir/file")) },
	} {
		for _, at := range []int{2, 3} { // the read, and the second listing
			t.Run(fmt.Sprint(name, at), func(t *testing.T) {
				p := newPair(t)
				p.write("dir/file", []byte("data"))

				calls := 0
				p.before = func(volumecopy.Request) error {
					calls++
					if calls != at {
						return nil
					}
					nextTick()
					return write(p)
				}

				err := p.final()
				if err == nil || !strings.Contains(err.Error(), "changed during the final pass") || volumecopy.IsPermanent(err) {
					t.Fatal("the error is", err)
				}
				p.finish()
			})
		}
	}
}

func TestDataIsReadBack(t *testing.T) {
	p := newPair(t)
	p.write("file", randomBytes(3*block))
	p.receiver.AfterWrite(func(fd int) { _, _ = unix.Pwrite(fd, []byte("damage"), 2*block) })
	checkRefusal(t, p.pass(), `"file": reads back differently`, "disk")

	p.receiver.AfterWrite(func(int) {})
	p.finish()
}

func TestInstanceUserIsMapped(t *testing.T) {
	needRoot(t)
	p := newPair(t)
	p.write("own", nil)
	p.write("other", nil)
	must(t, errors.Join(os.Chown(p.path("own"), 10, 11), os.Chown(p.path("other"), 12, 13)))

	options := volumecopy.PassOptions{From: volumecopy.Owner{UID: 10, GID: 11}, To: volumecopy.Owner{UID: 20, GID: 21}}
	must(t, p.receiver.Pass(t.Context(), options))
	tree := snapshot(t, p.to)
	if !strings.Contains(tree["./own"], " 20:21 ") || !strings.Contains(tree["./other"], " 12:13 ") {
		t.Error(tree)
	}

	must(t, unix.Chmod(p.path("own"), 0o4755))
	options.To = volumecopy.Owner{}
	checkRefusal(t, p.receiver.Pass(t.Context(), options), `"own": is setuid`, "chmod")
}

// checkRefusal also checks that the remedy fits into the 256 bytes of a move's reason.
func checkRefusal(t *testing.T, err error, problem, remedy string) {
	t.Helper()
	e, is := errors.AsType[*fsm.Error](err)
	if !is || !volumecopy.IsPermanent(err) || !strings.Contains(e.Error(), problem) || !strings.Contains(e.Hint, remedy) || len(e.Error()+e.Hint) > 240 {
		t.Fatalf("got %#v, want %q with the remedy %q", err, problem, remedy)
	}
}

func TestRefusals(t *testing.T) {
	needRoot(t)
	chownAndChmod := func(uid int, mode uint32) func(string) error {
		return func(path string) error { return errors.Join(os.Chown(path, uid, uid), unix.Chmod(path, mode)) }
	}
	setXattr := func(name, value string) func(string) error {
		return func(path string) error { return unix.Setxattr(path, name, []byte(value), 0) }
	}

	for name, c := range map[string]struct {
		spoil           func(path string) error
		capabilities    uint32
		inSurvey        bool
		problem, remedy string
	}{
		"device":      {func(path string) error { return unix.Mknod(path+"2", unix.S_IFCHR, 0) }, allCapabilities, true, `file2": is a device`, "delete"},
		"setuid root": {chownAndChmod(0, 0o4755), allCapabilities, true, `file": is setuid`, "chmod"},
		"trusted":     {setXattr("trusted.x", "1"), allCapabilities, true, `"trusted.x"`, "setfattr"},
		"capability":  {setXattr("security.capability", "\x00\x00\x00\x02\x01"+strings.Repeat("\x00", 15)), allCapabilities, true, `"security.capability"`, "setfattr"},
		"unreadable":  {chownAndChmod(999, 0o600), shippedUnit, true, `file": cannot be read by the source node`, "CAP_DAC_OVERRIDE"},
		"owner":       {chownAndChmod(999, 0o644), shippedUnit, false, `file": belongs to 999:999`, "CAP_CHOWN"},
		"setuid":      {chownAndChmod(999, 0o4755), rootUnit, false, `file": has mode 4755`, "chmod ug-s"},
		"depth": {func(path string) error {
			return os.MkdirAll(path+strings.Repeat("d/", volumecopy.MaxDepth), 0o700)
		}, allCapabilities, true, "directories deep", "move it up"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t)
			file := strings.Repeat("\xff", 200) + "/file"
			p.write(file, []byte("data"))
			if err := c.spoil(p.path(file)); err != nil {
				t.Skip("cannot make such a file here:", err)
			}

			withCapabilities(t, c.capabilities, func() {
				if c.inSurvey {
					_, err := p.receiver.Survey(t.Context())
					checkRefusal(t, err, c.problem, c.remedy)
				}
				checkRefusal(t, p.pass(), c.problem, c.remedy)
			})
		})
	}
}

func TestAbsentSourceEmptiesNothing(t *testing.T) {
	p := newPairIn(t, filepath.Join(t.TempDir(), "data"), memoryDir(t))
	p.write("file", []byte("data"))
	must(t, p.pass())

	must(t, os.RemoveAll(p.from))
	checkRefusal(t, p.final(), "no such file", "source's disk")
	if tree := snapshot(t, p.to); len(tree) != 2 {
		t.Error("the copy is", tree)
	}
}

func TestSpace(t *testing.T) {
	p := newPair(t)
	p.write("file", randomBytes(4<<20))
	must(t, os.Link(p.path("file"), p.path("link")))

	survey, err := p.receiver.Survey(t.Context())
	must(t, err)
	if survey.Bytes != 8<<20 || survey.Missing.Bytes > 5<<20 {
		t.Errorf("the survey is %+v", survey)
	}
	p.free.Store(volumecopy.ReserveBytes + 1<<20)
	checkRefusal(t, p.receiver.CheckSpace(volumecopy.Space{Bytes: 4 << 20}), "257 MiB are free, the copy needs at least 4 MiB more", "free up")

	// Another program fills the disk during the copy.
	p.free.Store(1 << 40)
	p.receiver.AfterWrite(func(int) { p.free.Store(volumecopy.ReserveBytes) })
	if err := p.pass(); !volumecopy.IsOutOfSpace(err) || p.copied.Load() != 1<<20 {
		t.Fatalf("%v after %d bytes", err, p.copied.Load())
	}

	resumed, err := p.receiver.Survey(t.Context())
	if err != nil || resumed.Missing.Bytes >= survey.Missing.Bytes {
		t.Errorf("the partial copy does not count: %+v, %v", resumed, err)
	}

	for _, c := range []struct{ free, files int }{{volumecopy.ReserveBytes - 1, 3}, {1 << 20, 1}} {
		p.free.Store(int64(c.free))
		_, err := p.receiver.DiscardIfDiskFull(t.Context())
		if tree := snapshot(t, p.to); err != nil || len(tree) != c.files {
			t.Errorf("with %d bytes free, the copy is %v: %v", c.free, tree, err)
		}
	}
}

func TestFullFileSystem(t *testing.T) {
	to := t.TempDir()
	if err := unix.Mount("tmpfs", to, "tmpfs", 0, "size=1m"); err != nil {
		t.Skip("cannot mount:", err)
	}
	defer func() { must(t, unix.Unmount(to, 0)) }()

	p := newPairIn(t, t.TempDir(), to)
	p.write("file", make([]byte, 2<<20))
	checkRefusal(t, p.pass(), "no space left", "free up")

	p.receiver = volumecopy.NewReceiver(volumecopy.Config{Dir: to, Call: p.call})
	checkRefusal(t, p.pass(), "0 MiB are free", "free up")

	_, err := newPairIn(t, filepath.Dir(to), memoryDir(t)).receiver.Survey(t.Context())
	checkRefusal(t, err, "is a mount point", "unmount")
}
