//go:build linux

package volumecopy_test

import (
	"context"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func isLong() bool { return tier.Includes(tier.Nightly) }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// pair is a sender and a receiver that call each other directly.
type pair struct {
	t        testing.TB
	from, to string
	sender   *volumecopy.Sender
	receiver *volumecopy.Receiver
	// before is called ahead of each request, and tamper may replace its response.
	before func(volumecopy.Request) error
	tamper func(r volumecopy.Request, response []byte) []byte

	free, copied, reads, largest atomic.Int64
}

// newPair has its source in a directory of the test, and its copy in memory, where syncing costs nothing.
func newPair(t testing.TB) *pair { return newPairIn(t, tempDir(t), memoryDir(t)) }

func newPairIn(t testing.TB, from, to string) *pair {
	p := &pair{t: t, from: from, to: to, sender: volumecopy.NewSender(from)}
	p.free.Store(1 << 50)
	p.restartReceiver()
	t.Cleanup(p.sender.Close)
	return p
}

// tempDir is removed even if the test leaves read-only directories in it.
func tempDir(t testing.TB) string {
	dir := t.TempDir()
	t.Cleanup(func() { openUp(dir) })
	return dir
}

func memoryDir(t testing.TB) string {
	dir, err := os.MkdirTemp("/dev/shm", "volumecopy")
	if err != nil {
		return tempDir(t)
	}
	t.Cleanup(func() {
		openUp(dir)
		must(t, os.RemoveAll(dir))
	})
	return dir
}

func openUp(dir string) {
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			_ = os.Chmod(path, 0o700)
		}
		return nil
	})
}

func (p *pair) restartReceiver() {
	p.receiver = volumecopy.NewReceiver(volumecopy.Config{
		Dir: p.to, Call: p.call,
		Free:     func() (volumecopy.Space, error) { return volumecopy.Space{Bytes: p.free.Load(), Inodes: 1 << 40}, nil },
		Progress: func(done volumecopy.Progress) { p.copied.Add(done.CopiedBytes) },
	})
}

func (p *pair) call(ctx context.Context, message []byte) ([]byte, error) {
	var r volumecopy.Request
	if _, err := volumecopy.Decode(message, &r); err != nil {
		return nil, err
	}
	p.reads.Add(int64(len(r.Read)))

	if p.before != nil {
		if err := p.before(r); err != nil {
			return nil, err
		}
	}

	response, err := p.sender.Serve(ctx, message)
	if size := int64(max(len(message), len(response))); size > p.largest.Load() {
		p.largest.Store(size)
	}
	if err == nil && p.tamper != nil {
		response = p.tamper(r, response)
	}
	return response, err
}

func (p *pair) pass() error { return p.receiver.Pass(p.t.Context(), volumecopy.PassOptions{}) }

func (p *pair) final() error {
	return p.receiver.Pass(p.t.Context(), volumecopy.PassOptions{Final: true})
}

// finish makes the final pass and compares the trees.
func (p *pair) finish() {
	p.t.Helper()
	must(p.t, p.final())
	checkEqual(p.t, p.from, p.to)
}

func (p *pair) path(name string) string { return filepath.Join(p.from, name) }

func (p *pair) write(name string, data []byte) {
	p.t.Helper()
	must(p.t, os.MkdirAll(filepath.Dir(p.path(name)), 0o755))
	must(p.t, os.WriteFile(p.path(name), data, 0o644))
}

func writeAt(path string, data []byte, offset int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // a test's file

	_, err = f.WriteAt(data, offset)
	return err
}

func randomBytes(size int) []byte { return bytesOf(rand.Uint64(), size) }

func bytesOf(seed uint64, size int) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8), byte(seed >> 16), byte(seed >> 24)}).Read(data)
	return data
}

// nextTick returns when the kernel's coarse clock, from which files get their times, has passed the present.
func nextTick() {
	now := time.Now()
	var coarse unix.Timespec
	for unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &coarse) == nil && !time.Unix(coarse.Unix()).After(now) {
		_ = unix.Nanosleep(&unix.Timespec{Nsec: 500_000}, nil)
	}
}

// snapshot describes a tree without any code of the package.
func snapshot(t testing.TB, dir string) map[string]string {
	t.Helper()
	tree := map[string]string{}
	firstName := map[uint64]string{}

	must(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil || info.Mode().Type() == fs.ModeSocket {
			return err
		}

		name := "." + path[len(dir):]
		stat := info.Sys().(*syscall.Stat_t)
		if firstName[stat.Ino] == "" {
			firstName[stat.Ino] = name
		}

		content, _ := os.Readlink(path)
		if info.Mode().IsRegular() {
			data, err := os.ReadFile(path)
			must(t, err)
			content = fmt.Sprint(len(data), crc32.ChecksumIEEE(data))
		}
		tree[name] = fmt.Sprintf("%v %d:%d %d %q same as %q %q",
			info.Mode(), stat.Uid, stat.Gid, info.ModTime().UnixNano(), content, firstName[stat.Ino], xattrsOf(path))
		return nil
	}))
	return tree
}

func xattrsOf(path string) (list []string) {
	buffer := make([]byte, 1024)
	n, _ := unix.Llistxattr(path, buffer)
	for _, name := range slices.Sorted(strings.SplitSeq(string(buffer[:max(n, 0)]), "\x00")) {
		if name != "" && !strings.HasPrefix(name, "security.") {
			n, _ := unix.Lgetxattr(path, name, buffer)
			list = append(list, name+"="+string(buffer[:max(n, 0)]))
		}
	}
	return list
}

func checkEqual(t testing.TB, from, to string) {
	t.Helper()
	want, got := snapshot(t, from), snapshot(t, to)
	all := maps.Clone(want)
	maps.Copy(all, got)

	for _, name := range slices.Sorted(maps.Keys(all)) {
		if want[name] != got[name] {
			t.Fatalf("%q is\n%s at the source, and\n%s in the copy", name, want[name], got[name])
		}
	}
}

// hasXattrs reports whether the file systems of some directories store user attributes and ACLs.
func hasXattrs(dirs ...string) bool {
	for _, dir := range dirs {
		for name, value := range map[string][]byte{"user.probe": {1}, "system.posix_acl_default": acl(1)} {
			if unix.Setxattr(dir, name, value, 0) != nil || unix.Removexattr(dir, name) != nil {
				return false
			}
		}
	}
	return true
}

// acl lets the owner read and search, and a further user read.
func acl(uid byte) []byte {
	const none = 0xff
	return []byte{
		2, 0, 0, 0,
		0x01, 0, 5, 0, none, none, none, none,
		0x02, 0, 4, 0, uid, 0, 0, 0,
		0x04, 0, 0, 0, none, none, none, none,
		0x10, 0, 4, 0, none, none, none, none,
		0x20, 0, 0, 0, none, none, none, none,
	}
}

// The capabilities of nodes.
const (
	allCapabilities = ^uint32(0)
	rootUnit        = 1<<unix.CAP_CHOWN | 1<<unix.CAP_DAC_OVERRIDE
	shippedUnit     = 0
)

// withCapabilities runs f with only some effective capabilities, in all threads.
func withCapabilities(t testing.TB, keep uint32, f func()) {
	header := &unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	data := new([2]unix.CapUserData)
	must(t, unix.Capget(header, &data[0]))
	before := data[0].Effective

	set := func(effective uint32) {
		if data[0].Effective == effective {
			return
		}

		data[0].Effective = effective
		_, _, errno := syscall.AllThreadsSyscall(unix.SYS_CAPSET, uintptr(unsafe.Pointer(header)), uintptr(unsafe.Pointer(data)), 0)
		runtime.KeepAlive(header)
		if errno != 0 {
			t.Skip("cannot change the capabilities of a program with cgo:", errno)
		}
	}

	set(before & keep)
	defer set(before)
	f()
}

func needRoot(t testing.TB) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
}
