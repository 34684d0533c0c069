package volumes

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"
)

const (
	// measureEvery is how often a volume is measured although nobody asks.
	measureEvery = 10 * time.Minute
	// measureOnRequestEvery is how often it is measured at most.
	measureOnRequestEvery = time.Second
	// measureRest is how many times as long as a measurement took the next one waits.
	measureRest = 50
	// A volume with more files or deeper directories has no size.
	maxMeasuredFiles = 5_000_000
	maxMeasuredDepth = 128
)

var errTooLarge = errors.New("too many files to measure")

// usage is the outcome of a measurement.
type usage struct {
	Bytes      int64
	ModifiedAt time.Time
	// ChangedAt is the latest ctime, which a program cannot set back.
	ChangedAt time.Time
	files     int
}

// measurement is the last, or the running, one of a directory.
type measurement struct {
	// usage is nil if it is unknown.
	usage *usage
	// endedAt is zero while it runs.
	endedAt time.Time
	took    time.Duration
	done    chan struct{}
}

// sizes has the measurements of a node's directories.
type sizes struct {
	mu   sync.Mutex
	last map[Identity]*measurement
	// turn lets one measurement at a time use the disk.
	turn chan struct{}
}

// measureIfOld measures a directory in the background, unless that was done within some time. The channel is closed when no measurement runs.
func (m *Manager) measureIfOld(id Identity, age time.Duration) <-chan struct{} {
	z := &m.sizes
	z.mu.Lock()
	defer z.mu.Unlock()

	if z.last == nil {
		z.last, z.turn = map[Identity]*measurement{}, make(chan struct{}, 1)
	}

	next := &measurement{done: make(chan struct{})}
	last := z.last[id]
	if last != nil {
		if last.endedAt.IsZero() || time.Since(last.endedAt) < max(age, measureRest*last.took) {
			return last.done
		}
		next.usage = last.usage
	}

	z.last[id] = next
	m.work.Go(func() { z.measure(func() (*usage, error) { return m.measureVolume(m.life, id) }, next) })
	return next.done
}

func (z *sizes) measure(measure func() (*usage, error), into *measurement) {
	defer close(into.done)

	z.turn <- struct{}{}
	began := time.Now()
	u, err := measure()
	<-z.turn

	z.mu.Lock()
	defer z.mu.Unlock()

	into.usage, into.endedAt, into.took = u, time.Now(), time.Since(began)
	if err != nil {
		into.usage = nil
	}
}

func (z *sizes) usageOf(id Identity) *usage {
	z.mu.Lock()
	defer z.mu.Unlock()

	last := z.last[id]
	if last == nil {
		return nil
	}
	return last.usage
}

// forget has a directory measured again at the next request.
func (z *sizes) forget(id Identity) {
	z.mu.Lock()
	defer z.mu.Unlock()

	delete(z.last, id)
}

// keepOnly forgets the directories that are gone.
func (z *sizes) keepOnly(dirs []Directory) {
	z.mu.Lock()
	defer z.mu.Unlock()

	maps.DeleteFunc(z.last, func(id Identity, _ *measurement) bool {
		return !slices.ContainsFunc(dirs, func(d Directory) bool { return d.Identity == id })
	})
}

// measureDir adds up the disk space of all that is below a directory. No link leads it out of there.
func measureDir(ctx context.Context, dir string) (*usage, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close() //nolint:errcheck // only read

	u := &usage{}
	return u, u.addDir(ctx, root, ".", 0)
}

func (u *usage) addDir(ctx context.Context, root *os.Root, name string, depth int) error {
	dir, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may have become a FIFO
	if err != nil {
		return err
	}
	defer dir.Close() //nolint:errcheck // only read

	for ctx.Err() == nil {
		if u.files > maxMeasuredFiles || depth > maxMeasuredDepth {
			return errTooLarge
		}

		batch, err := dir.Readdir(256)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		for _, info := range batch {
			u.add(info)
			if !info.IsDir() || (depth == 0 && info.Name() == "lost+found") {
				continue
			}

			err := u.addDir(ctx, root, filepath.Join(name, info.Name()), depth+1)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return ctx.Err()
}

func (u *usage) add(info fs.FileInfo) {
	u.files++
	u.Bytes += diskSpace(info)
	if info.ModTime().After(u.ModifiedAt) {
		u.ModifiedAt = info.ModTime()
	}
	if changedAt(info).After(u.ChangedAt) {
		u.ChangedAt = changedAt(info)
	}
}
