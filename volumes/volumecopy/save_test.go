//go:build linux

package volumecopy_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

func plenty() (volumecopy.Space, error) {
	return volumecopy.Space{Bytes: 1 << 50, Inodes: 1 << 40}, nil
}

// backup saves one tree, and remembers how that looked in the pause.
type backup struct {
	t     testing.TB
	dir   string
	cfg   volumecopy.SaveConfig
	clock volumecopy.Clock
	// beforePause is the program's last work, and resumed what it does next.
	beforePause func()
	resumed     func() error

	atPause  map[string]string
	isPaused atomic.Bool
	resumes  atomic.Int64
	stream   bytes.Buffer
	saved    volumecopy.Saved
}

func newBackup(t testing.TB, dir string) *backup {
	b := &backup{t: t, dir: dir, beforePause: func() {}, resumed: func() error { return nil }}
	b.cfg = volumecopy.SaveConfig{
		Trees: []volumecopy.Tree{{Name: "data", Dir: dir}}, Pause: b.pause, PauseLimit: time.Hour, SpoolDir: t.TempDir(), Free: plenty,
	}
	return b
}

func (b *backup) pause(context.Context) (func() error, error) {
	b.beforePause()
	b.atPause = snapshot(b.t, b.dir)
	b.isPaused.Store(true)

	return func() error {
		b.resumes.Add(1)
		b.isPaused.Store(false)
		return b.resumed()
	}, nil
}

func (b *backup) save() (err error) {
	b.saved, err = volumecopy.SaveWith(b.t.Context(), &b.stream, b.cfg, b.clock)
	return err
}

func (b *backup) path(name string) string { return filepath.Join(b.dir, name) }

func (b *backup) write(name string, data []byte) {
	b.t.Helper()
	must(b.t, os.MkdirAll(filepath.Dir(b.path(name)), 0o755))
	must(b.t, os.WriteFile(b.path(name), data, 0o644))
}

func into(dir string) volumecopy.ExtractConfig {
	return volumecopy.ExtractConfig{Free: plenty, Tree: func(string) (volumecopy.Tree, error) { return volumecopy.Tree{Dir: dir}, nil }}
}

// checkExtracted extracts the stream, and compares that with the tree in the pause.
func (b *backup) checkExtracted(to string) {
	b.t.Helper()
	checked, err := volumecopy.Check(bytes.NewReader(b.stream.Bytes()))
	must(b.t, err)
	extracted, err := volumecopy.Extract(b.t.Context(), bytes.NewReader(b.stream.Bytes()), into(to))
	must(b.t, err)

	if !reflect.DeepEqual(checked, b.saved.Contents) || !reflect.DeepEqual(extracted, checked) || checked.Files != int64(len(b.atPause)) {
		b.t.Errorf("saved %+v, checked %+v and extracted %+v of %d files", b.saved, checked, extracted, len(b.atPause))
	}

	got := snapshot(b.t, to)
	all := maps.Clone(got)
	maps.Copy(all, b.atPause)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if b.atPause[name] != got[name] {
			b.t.Fatalf("%q was\n%s in the pause, and is\n%s when extracted", name, b.atPause[name], got[name])
		}
	}
}

func (b *backup) finish() (to string) {
	b.t.Helper()
	to = memoryDir(b.t)
	must(b.t, b.save())
	b.checkExtracted(to)
	return to
}

// checkFailure also checks that the program runs again, and that what was written is no stream.
func (b *backup) checkFailure(err error, problem string, needsDump bool) {
	b.t.Helper()
	if err == nil || !strings.Contains(err.Error(), problem) || volumecopy.NeedsDump(err) != needsDump {
		b.t.Errorf("got %v, want %q and a recommendation of a dump: %v", err, problem, needsDump)
	}
	if b.isPaused.Load() || b.resumes.Load() > 1 {
		b.t.Errorf("paused: %v, after %d calls of resume", b.isPaused.Load(), b.resumes.Load())
	}
	if _, err := volumecopy.Check(&b.stream); err == nil {
		b.t.Error("the stream of a failed backup is accepted")
	}
}

func TestExtractedTreeIsThatOfThePause(t *testing.T) {
	seeds := 9
	if isLong() {
		seeds = 450
	}

	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			from, to := tempDir(t), memoryDir(t)
			if seed%4 == 3 { // stamps do not hold there
				from = memoryDir(t)
			}
			if isLong() && seed%25 == 0 {
				to = tempDir(t)
			}
			saveRandomTree(t, newBackup(t, from), to, seed)
		})
	}
}

func saveRandomTree(t *testing.T, b *backup, to string, seed int) {
	capabilities := []uint32{allCapabilities, rootUnit, shippedUnit}[seed%3]
	b.clock = []volumecopy.Clock{volumecopy.AllSettled, volumecopy.StoppedClock, volumecopy.RealClock}[seed/3%3]

	w := &writer{
		Rand: rand.New(rand.NewPCG(uint64(seed), 1)), dir: b.dir, outside: t.TempDir(),
		owners: os.Geteuid() == 0 && capabilities != shippedUnit, xattrs: hasXattrs(b.dir, to),
	}
	defer func() {
		for _, m := range w.mappings {
			_ = unix.Munmap(m)
		}
	}()
	must(t, os.WriteFile(filepath.Join(w.outside, "secret"), []byte("secret"), 0o600))
	outside := snapshot(t, w.outside)
	w.change(50)

	// The writer runs between two reads, which a seed repeats, or with the real clock during them.
	steps := rand.New(rand.NewPCG(uint64(seed), 2))
	var running sync.WaitGroup
	defer running.Wait()
	budget := 12
	b.cfg.Progress = func(volumecopy.Progress) {
		if budget == 0 || steps.IntN(5) != 0 {
			return
		}

		budget--
		if b.clock == volumecopy.RealClock {
			running.Go(func() { w.change(10) })
		} else {
			w.change(3)
		}
	}
	b.beforePause = func() {
		running.Wait()
		w.change(steps.IntN(15))
	}
	b.resumed = func() error {
		w.change(10)
		return nil
	}

	withCapabilities(t, capabilities, func() {
		must(t, b.save())
		b.checkExtracted(to)
	})
	if !maps.Equal(outside, snapshot(t, w.outside)) {
		t.Error("a directory that a link leads to has changed")
	}
}

func TestEachKindOfLastChangeIsSaved(t *testing.T) {
	const size = 3 * volumecopy.PieceSize
	changes := map[string]func(b *backup, mapped []byte) error{
		"a write through a mapping": func(_ *backup, mapped []byte) error {
			mapped[0]++
			return nil
		},
		"a hole": func(b *backup, _ []byte) error {
			return errors.Join(os.Truncate(b.path("dir/file"), 0), writeAt(b.path("dir/file"), []byte{1}, size-1))
		},
		"a shorter file": func(b *backup, _ []byte) error { return os.Truncate(b.path("dir/file"), volumecopy.PieceSize) },
		"a moved piece": func(b *backup, _ []byte) error {
			return writeAt(b.path("dir/file"), bytesOf(1, size)[volumecopy.PieceSize:], 0)
		},
		"an attribute": func(b *backup, _ []byte) error {
			if !hasXattrs(b.dir, memoryDir(b.t)) {
				b.t.Skip("needs extended attributes")
			}
			return unix.Setxattr(b.path("dir/file"), "user.new", []byte{1}, 0)
		},
		"a renamed directory": func(b *backup, _ []byte) error { return os.Rename(b.path("dir"), b.path("new")) },
		"a further name":      func(b *backup, _ []byte) error { return os.Link(b.path("dir/file"), b.path("link")) },
		"another type": func(b *backup, _ []byte) error {
			return errors.Join(os.RemoveAll(b.path("dir")), writeAt(b.path("dir"), []byte("now a file"), 0))
		},
	}

	for name, change := range changes {
		for _, clock := range []volumecopy.Clock{volumecopy.AllSettled, volumecopy.StoppedClock} {
			for _, dir := range []string{tempDir(t), memoryDir(t)} {
				t.Run(name, func(t *testing.T) {
					b := newBackup(t, dir)
					b.clock = clock
					b.write("dir/file", bytesOf(1, size))
					if hasXattrs(dir, memoryDir(t)) {
						b.write("labeled", nil)
						must(t, unix.Setxattr(b.path("labeled"), "user.old", []byte{1}, 0))
					}
					mapped := mapDirtyFile(t, b.path("mapped"))

					b.beforePause = func() {
						nextTick()
						must(t, change(b, mapped))
					}
					b.finish()
				})
			}
		}
	}
}

func mapDirtyFile(t *testing.T, path string) []byte {
	must(t, os.WriteFile(path, make([]byte, volumecopy.BlockSize), 0o644))
	fd, err := unix.Open(path, unix.O_RDWR, 0)
	must(t, err)
	mapped, err := unix.Mmap(fd, 0, volumecopy.BlockSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, errors.Join(err, unix.Close(fd)))
	t.Cleanup(func() { must(t, unix.Munmap(mapped)) })

	mapped[0]++
	return mapped
}

func TestStreamHasEachPieceOnceAndNoHoles(t *testing.T) {
	const size = 16 * volumecopy.PieceSize
	b := newBackup(t, memoryDir(t))
	b.write("random", randomBytes(size))
	b.write("text", bytes.Repeat([]byte("row\n"), size/4))
	must(t, os.Link(b.path("random"), b.path("link")))
	must(t, writeAt(b.path("sparse"), []byte{1}, 8*size))
	b.beforePause = func() { must(t, writeAt(b.path("random"), []byte("changed"), size/2)) }

	to := b.finish()
	if b.stream.Len() > size+2*volumecopy.PieceSize {
		t.Errorf("the stream has %d bytes for %d random ones", b.stream.Len(), size)
	}
	if disk := b.saved.Disk.Bytes; disk < 2*size || disk > 3*size {
		t.Errorf("the estimate for %d bytes of data is %d", 2*size, disk)
	}

	var stat unix.Stat_t
	must(t, unix.Stat(filepath.Join(to, "sparse"), &stat))
	if stat.Blocks*512 > stat.Size/2 {
		t.Errorf("a sparse file takes %d blocks", stat.Blocks)
	}
}

func TestSettledFilesAreReadOnce(t *testing.T) {
	b := newBackup(t, tempDir(t))
	if !volumecopy.TrustsTimes(b.dir) {
		t.Skip("needs ext4, XFS or Btrfs")
	}
	b.clock = volumecopy.AllSettled
	b.write("file", make([]byte, 10*volumecopy.PieceSize))

	calls := 0
	b.cfg.Progress = func(volumecopy.Progress) { calls++ }
	b.finish()
	if want := 10 + 2*2; calls != want {
		t.Errorf("%d reports of progress, want %d: one for each piece, and for each name in each round", calls, want)
	}
}

func TestSeveralTreesAndTheirOwners(t *testing.T) {
	needRoot(t)
	b, other := newBackup(t, memoryDir(t)), newBackup(t, memoryDir(t))
	b.write("file", []byte("first"))
	other.write("file", []byte("second"))
	must(t, errors.Join(os.Chown(b.path("file"), 1000, 1001), os.Chown(other.path("file"), 1000, 1001), unix.Chmod(other.path("file"), 0o4755)))
	b.cfg.Trees[0].InstanceOwner = &volumecopy.Owner{UID: 1000, GID: 1001}
	b.cfg.Trees = append(b.cfg.Trees, volumecopy.Tree{Name: "skipped", Dir: b.dir}, volumecopy.Tree{Name: "other", Dir: other.dir})
	must(t, b.save())

	for asCurrentUser, want := range map[bool]string{
		false: "first 2000:2001 644, second 1000:1001 4755",
		true:  fmt.Sprintf("first 0:%d 644, second 0:%[1]d 755", os.Getegid()),
	} {
		dirs := map[string]string{"data": memoryDir(t), "other": memoryDir(t)}
		cfg := volumecopy.ExtractConfig{AsCurrentUser: asCurrentUser, Free: plenty, Tree: func(name string) (volumecopy.Tree, error) {
			return volumecopy.Tree{Dir: dirs[name], InstanceOwner: &volumecopy.Owner{UID: 2000, GID: 2001}}, nil
		}}
		_, err := volumecopy.Extract(t.Context(), bytes.NewReader(b.stream.Bytes()), cfg)
		must(t, err)

		var got []string
		for _, name := range []string{"data", "other"} {
			var stat unix.Stat_t
			data, err := os.ReadFile(dirs[name] + "/file")
			must(t, errors.Join(err, unix.Stat(dirs[name]+"/file", &stat)))
			got = append(got, fmt.Sprintf("%s %d:%d %o", data, stat.Uid, stat.Gid, stat.Mode&0o7777))
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestWhatANodeCannotSetIsLeftOutOnRequest(t *testing.T) {
	needRoot(t)
	b := newBackup(t, memoryDir(t))
	b.write("program", []byte("code"))
	must(t, errors.Join(os.Chown(b.path("program"), 1000, 1000), unix.Chmod(b.path("program"), 0o6750), os.Link(b.path("program"), b.path("link"))))
	must(t, b.save())

	for capabilities, want := range map[uint32]string{
		rootUnit:    "1000 750 has mode 6750, which the target node cannot set",
		shippedUnit: "0 750 belongs to 1000:1000, which the target node cannot set",
	} {
		withCapabilities(t, capabilities, func() {
			_, refusal := volumecopy.Extract(t.Context(), bytes.NewReader(b.stream.Bytes()), into(memoryDir(t)))

			to := memoryDir(t)
			cfg := into(to)
			var problems []error
			cfg.Tolerate = func(problem error) { problems = append(problems, problem) }
			_, err := volumecopy.Extract(t.Context(), bytes.NewReader(b.stream.Bytes()), cfg)
			must(t, err)
			if len(problems) != 2 || refusal == nil || problems[0].Error() != refusal.Error() {
				t.Fatalf("refused: %v; tolerated: %v", refusal, problems)
			}

			var stat unix.Stat_t
			must(t, unix.Stat(to+"/program", &stat))
			_, problem, _ := strings.Cut(refusal.Error(), ": ")
			if got := fmt.Sprintf("%d %o %s", stat.Uid, stat.Mode&0o7777, problem); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

// largeLastChange makes the pause look at the free space after its last read, where a test can act within it.
func (b *backup) largeLastChange() {
	b.beforePause = func() { b.write("large", make([]byte, volumecopy.SpoolMemory)) }
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

func TestPauseDoesNotWaitForTheOutput(t *testing.T) {
	b := newBackup(t, memoryDir(t))
	b.beforePause = func() { b.write("large", randomBytes(volumecopy.SpoolMemory+1<<20)) }
	b.cfg.Progress = func(volumecopy.Progress) {
		if b.isPaused.Load() {
			t.Error("progress is reported in the pause")
		}
	}

	// What precedes the pause is less than a block of the compressor, so none of it is under way.
	var err error
	b.saved, err = volumecopy.Save(t.Context(), writerFunc(func(data []byte) (int, error) {
		if b.isPaused.Load() {
			t.Error("the output is written in the pause")
		}
		return b.stream.Write(data)
	}), b.cfg)
	must(t, err)
	b.checkExtracted(memoryDir(t))

	if left, _ := os.ReadDir(b.cfg.SpoolDir); len(left) > 0 {
		t.Errorf("the spool has left %v", left)
	}
}

// On a slow machine the limit passes before the read hangs, but the cancellation does not.
func TestPauseEndsWhileTheLastReadHangs(t *testing.T) {
	for problem, limit := range map[string]time.Duration{"could not be read in a pause of 50ms": 50 * time.Millisecond, "canceled": time.Hour} {
		b := newBackup(t, memoryDir(t))
		b.largeLastChange()
		b.cfg.PauseLimit = limit
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		resumed := make(chan struct{})
		b.resumed = func() error {
			close(resumed)
			return nil
		}
		b.cfg.Free = func() (volumecopy.Space, error) {
			if limit == time.Hour {
				cancel()
			}
			<-resumed
			return plenty()
		}

		_, err := volumecopy.Save(ctx, &b.stream, b.cfg)
		b.checkFailure(err, problem, limit != time.Hour)
	}
}

func TestFailuresOfASave(t *testing.T) {
	var writes int64
	for _, c := range []struct {
		problem   string
		needsDump bool
		prepare   func(t *testing.T, b *backup)
	}{
		{"did not hold until the last changes of the files were read: expired", true, func(_ *testing.T, b *backup) {
			b.resumed = func() error { return errors.New("expired") }
		}},
		{"too long for a pause of 1ns", true, func(t *testing.T, b *backup) {
			b.write("busy", make([]byte, 1<<20))
			b.clock = volumecopy.StoppedClock
			b.cfg.PauseLimit = time.Nanosecond
			b.beforePause = func() { t.Error("the program is paused although that cannot succeed") }
		}},
		{"too long for a pause of 2ns", true, func(t *testing.T, b *backup) {
			b.write("settled, and written to during each read", make([]byte, 1<<20))
			b.clock = volumecopy.AllSettled
			b.cfg.PauseLimit = 2 * time.Nanosecond
			b.cfg.Progress = func(volumecopy.Progress) {
				must(t, writeAt(b.path("settled, and written to during each read"), []byte{1}, 1<<20+writes))
				writes++
			}
			b.beforePause = func() { t.Error("the program is paused although that cannot succeed") }
		}},
		{"no freezer", false, func(_ *testing.T, b *backup) {
			b.cfg.Pause = func(context.Context) (func() error, error) { return nil, errors.New("no freezer") }
		}},
		{"its disk is nearly full", false, func(_ *testing.T, b *backup) {
			b.largeLastChange()
			b.cfg.Free = func() (volumecopy.Space, error) { return volumecopy.Space{Bytes: volumecopy.ReserveBytes}, nil }
		}},
		{`"large" changed in the pause`, true, func(t *testing.T, b *backup) {
			if !volumecopy.TrustsTimes(b.dir) {
				t.Skip("needs ext4, XFS or Btrfs")
			}
			b.largeLastChange()
			b.cfg.Free = func() (volumecopy.Space, error) {
				nextTick()
				must(t, writeAt(b.path("large"), []byte{1}, 0))
				nextTick()
				return plenty()
			}
		}},
		{`file "data/su": is setuid`, false, func(t *testing.T, b *backup) {
			needRoot(t)
			b.write("su", nil)
			must(t, unix.Chmod(b.path("su"), 0o4755))
			b.beforePause = func() { t.Error("the program is paused for a backup that is refused") }
		}},
		{`file "data/.": cannot be read`, false, func(_ *testing.T, b *backup) { b.cfg.Trees[0].Dir += "/absent" }},
	} {
		t.Run(c.problem, func(t *testing.T) {
			b := newBackup(t, tempDir(t))
			c.prepare(t, b)
			b.checkFailure(b.save(), c.problem, c.needsDump)
		})
	}
}

func TestErrorsOfTheCallerComeBackUnchanged(t *testing.T) {
	broken := &os.PathError{Op: "write", Path: "connection", Err: syscall.EPIPE}
	b := newBackup(t, memoryDir(t))
	b.write("file", randomBytes(1<<20))

	_, err := volumecopy.Save(t.Context(), writerFunc(func([]byte) (int, error) { return 0, broken }), b.cfg)
	if !errors.Is(err, broken) {
		t.Errorf("a broken output: %v", err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	b.beforePause = cancel
	_, err = volumecopy.Save(ctx, io.Discard, b.cfg)
	b.checkFailure(err, context.Canceled.Error(), false)

	must(t, b.save())
	_, err = volumecopy.Extract(ctx, bytes.NewReader(b.stream.Bytes()), into(memoryDir(t)))
	if !errors.Is(err, context.Canceled) {
		t.Errorf("a cancelled extraction: %v", err)
	}

	for _, cut := range []int{0, b.stream.Len() / 2, b.stream.Len()} {
		input := io.MultiReader(bytes.NewReader(b.stream.Bytes()[:cut]), iotest.ErrReader(broken))
		if _, err := volumecopy.Extract(t.Context(), input, into(memoryDir(t))); !errors.Is(err, broken) {
			t.Errorf("an input that breaks at %d: %v", cut, err)
		}
	}
}

func TestExtractionNeedsAnEmptyDirectoryAndSpace(t *testing.T) {
	b := newBackup(t, memoryDir(t))
	b.write("file", make([]byte, 3<<20))
	must(t, b.save())

	before := snapshot(t, b.dir)
	_, err := volumecopy.Extract(t.Context(), bytes.NewReader(b.stream.Bytes()), into(b.dir))
	if fsm.KindOf(err) != fsm.Invalid || !maps.Equal(before, snapshot(t, b.dir)) {
		t.Errorf("into a directory with a file: %v", err)
	}

	cfg, looks := into(memoryDir(t)), 0
	cfg.Free = func() (volumecopy.Space, error) {
		looks++
		if looks > 1 {
			return volumecopy.Space{Bytes: volumecopy.ReserveBytes, Inodes: 1 << 40}, nil
		}
		return plenty()
	}
	if _, err := volumecopy.Extract(t.Context(), &b.stream, cfg); !volumecopy.IsOutOfSpace(err) {
		t.Errorf("onto a disk that fills up: %v", err)
	}
}
