//go:build linux

package volumecopy_test

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

// writer changes a tree at random, as an instance could. A change that does not fit the tree just fails.
type writer struct {
	*rand.Rand
	dir, outside    string
	owners, xattrs  bool
	mappings        [][]byte
	mu              sync.Mutex
	regular, others []string
	dirs            []string
}

var names = []string{"a", "b", "c", "A", "\xff\xfe", "new\nline", " ", "...", "-rf", "日本", `\`, strings.Repeat("n", 255)}

func pick[T any](w *writer, list []T) (item T) {
	if len(list) == 0 {
		return item
	}
	return list[w.IntN(len(list))]
}

func (w *writer) scan() {
	w.regular, w.others, w.dirs = nil, nil, nil
	_ = filepath.WalkDir(w.dir, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil, strings.HasPrefix(d.Name(), "mapped"):
		case d.IsDir():
			w.dirs = append(w.dirs, path)
		case d.Type().IsRegular():
			w.regular = append(w.regular, path)
		default:
			w.others = append(w.others, path)
		}
		return nil
	})
}

// freeName returns a path at which nothing is any more, or none.
func (w *writer) freeName() string {
	path := filepath.Join(pick(w, w.dirs), pick(w, names))
	if os.RemoveAll(path) != nil {
		return ""
	}
	return path
}

func (w *writer) size() int {
	if w.IntN(40) == 0 {
		return 1<<20 + w.IntN(1<<19)
	}
	return pick(w, []int{0, 1, volumecopy.BlockSize - 1, volumecopy.BlockSize, volumecopy.BlockSize + 1, w.IntN(50_000)})
}

func (w *writer) change(count int) {
	w.mu.Lock()
	defer w.mu.Unlock()

	nextTick()
	for range count {
		w.scan()
		switch w.IntN(3) {
		case 0:
			w.changeNames()
		case 1:
			w.changeData()
		default:
			w.changeNames()
			w.scan()
			w.changeAttributes()
		}
	}
}

func (w *writer) changeNames() {
	switch w.IntN(12) {
	case 0, 1, 2:
		_ = os.Mkdir(w.freeName(), 0o755)
	case 3:
		_ = os.Symlink(pick(w, []string{w.outside, w.outside + "/secret", "..", "a", "\xff"}), w.freeName())
	case 4:
		_ = unix.Mknod(w.freeName(), pick(w, []uint32{unix.S_IFIFO, unix.S_IFSOCK})|0o644, 0)
	case 5, 6:
		_ = os.Link(pick(w, append(w.others, w.regular...)), w.freeName())
	case 7:
		_ = os.Rename(pick(w, append(w.dirs[1:len(w.dirs):len(w.dirs)], w.regular...)), w.freeName())
	case 8: // a directory becomes a link that leads out of the tree
		dir := pick(w, w.dirs[1:])
		_ = os.RemoveAll(dir)
		_ = os.Symlink(w.outside, dir)
	default:
		_ = writeAt(w.freeName(), bytesOf(w.Uint64(), w.size()), 0)
	}
}

func (w *writer) changeData() {
	file := pick(w, w.regular)
	info, err := os.Stat(file)
	if err != nil {
		return
	}

	offset := w.Int64N(info.Size() + 1)
	switch w.IntN(7) {
	case 0:
		_ = os.Truncate(file, int64(w.size()))
	case 1:
		_ = writeAt(file, bytesOf(w.Uint64(), w.size()), info.Size()+int64(w.size()))
	case 2:
		w.withFile(file, func(fd int) {
			_ = unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, 20_000)
		})
	case 3:
		w.mapNewFile()
	case 4:
		for _, m := range w.mappings {
			m[w.IntN(len(m))]++
		}
	default: // neither the size nor the modification time shows it
		_ = writeAt(file, bytesOf(w.Uint64(), int(min(10, info.Size()-offset))), offset)
		_ = os.Chtimes(file, time.Time{}, info.ModTime())
	}
}

func (w *writer) withFile(path string, use func(fd int)) {
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_CREAT, 0o644)
	if err == nil {
		use(fd)
		_ = unix.Close(fd)
	}
}

// mapNewFile keeps its file out of the others' reach: truncating it would end the test with SIGBUS.
func (w *writer) mapNewFile() {
	const size = 2 * volumecopy.BlockSize
	w.withFile(filepath.Join(w.dir, fmt.Sprint("mapped", len(w.mappings))), func(fd int) {
		_ = unix.Ftruncate(fd, size)
		if m, err := unix.Mmap(fd, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED); err == nil {
			m[0]++
			w.mappings = append(w.mappings, m)
		}
	})
}

func (w *writer) changeAttributes() {
	path, modes := pick(w, w.regular), []uint32{0o400, 0o444, 0o600, 0o755}
	if w.IntN(2) == 0 {
		path, modes = pick(w, w.dirs), []uint32{0o500, 0o700, 0o1777, 0o2755}
	}

	switch k := w.IntN(7); {
	case k == 0 && w.owners:
		_ = os.Lchown(pick(w, append(w.others, path)), 1000+w.IntN(2), 1000+w.IntN(2))
	case k == 1 && w.xattrs:
		_ = unix.Setxattr(path, "user."+pick(w, names[:6]), bytesOf(w.Uint64(), w.IntN(20)), 0)
	case k == 2 && w.xattrs:
		_ = unix.Setxattr(path, pick(w, []string{"system.posix_acl_access", "system.posix_acl_default"}), acl(byte(w.IntN(9))), 0)
	case k == 3:
		_ = unix.Removexattr(path, pick(w, []string{"user.a", "user.b", "system.posix_acl_access"}))
	case k == 4:
		_ = os.Chtimes(path, time.Time{}, time.Unix(w.Int64N(2e9)-1e6, w.Int64N(1e9)))
	default:
		_ = unix.Chmod(path, pick(w, modes))
	}
}

func TestRandomTreesEndUpEqual(t *testing.T) {
	seeds := 6
	if isLong() {
		seeds = 300
	}

	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			to := memoryDir(t)
			if isLong() && seed%5 == 0 {
				to = tempDir(t)
			}
			copyRandomTree(t, newPairIn(t, tempDir(t), to), seed)
		})
	}
}

func copyRandomTree(t *testing.T, p *pair, seed int) {
	capabilities := []uint32{allCapabilities, rootUnit, shippedUnit}[seed%3]
	if seed%2 == 0 {
		p.sender.SettleAll()
	} else {
		p.sender.StopClock()
	}

	w := &writer{
		Rand: rand.New(rand.NewPCG(uint64(seed), 0)), dir: p.from, outside: t.TempDir(),
		owners: os.Geteuid() == 0 && capabilities != shippedUnit, xattrs: hasXattrs(p.from, p.to),
	}
	defer func() {
		for _, m := range w.mappings {
			_ = unix.Munmap(m)
		}
	}()
	must(t, os.WriteFile(filepath.Join(w.outside, "secret"), []byte("secret"), 0o600))
	outside := snapshot(t, w.outside)
	w.change(50)

	errLost := errors.New("the connection was lost")
	for range 4 {
		calls, lostAt := 0, w.IntN(12)
		p.before = func(volumecopy.Request) error {
			w.change(3)

			w.mu.Lock()
			defer w.mu.Unlock()
			calls++
			if calls == lostAt {
				return errLost
			}
			return nil
		}

		withCapabilities(t, capabilities, func() {
			if err := p.pass(); !errors.Is(err, errLost) {
				must(t, err)
			}
		})
		if w.IntN(6) == 0 {
			p.restartReceiver()
		}
		w.change(w.IntN(15))
	}

	p.before = nil
	withCapabilities(t, capabilities, func() { must(t, p.final()) })
	checkEqual(t, p.from, p.to)

	if fmt.Sprint(outside) != fmt.Sprint(snapshot(t, w.outside)) {
		t.Error("the copy has changed a directory that a link leads to")
	}
}
