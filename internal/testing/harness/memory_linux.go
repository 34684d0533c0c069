package harness

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// MemoryLimit is a cgroup without swap. Its limit covers its processes and their page cache, as a small machine's memory would.
type MemoryLimit struct{ dir string }

// NewMemoryLimit creates a cgroup. It needs root, and the memory controller of cgroup v1.
func NewMemoryLimit(name string, mib int) (*MemoryLimit, error) {
	l := &MemoryLimit{filepath.Join("/sys/fs/cgroup/memory", name)}
	if err := os.Mkdir(l.dir, 0o755); err != nil {
		return nil, fmt.Errorf("needs root, and the memory controller of cgroup v1: %w", err)
	}

	if err := errors.Join(l.set("memory.limit_in_bytes", mib<<20), l.set("memory.swappiness", 0)); err != nil {
		return nil, errors.Join(err, l.Remove())
	}
	return l, nil
}

func (l *MemoryLimit) set(file string, value int) error {
	return os.WriteFile(filepath.Join(l.dir, file), []byte(strconv.Itoa(value)), 0)
}

// Command returns a command line that enters the cgroup, and then becomes argv with the same PID.
func (l *MemoryLimit) Command(argv ...string) []string {
	return append([]string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, l.dir}, argv...)
}

// CheckNoKills returns an error if the kernel has killed a process in the cgroup, or below it, for lack of memory.
func (l *MemoryLimit) CheckNoKills() error {
	for _, dir := range l.tree() {
		text, err := os.ReadFile(filepath.Join(dir, "memory.oom_control"))
		if err != nil && dir != l.dir { // its instance has just ended
			continue
		}
		if err != nil {
			return err
		}
		if !strings.Contains(string(text), "oom_kill 0\n") {
			return fmt.Errorf("a process in %s was killed for lack of memory: %q", dir, text)
		}
	}
	return nil
}

// Remove deletes the cgroup and those below it, once their processes have ended.
func (l *MemoryLimit) Remove() error {
	return Poll(context.Background(), 30*time.Second, 20*time.Millisecond, func() (err error) {
		for _, dir := range slices.Backward(l.tree()) {
			err = errors.Join(err, os.Remove(dir))
		}
		return err
	})
}

// tree returns the directories of the cgroup and of those below it, parents first.
func (l *MemoryLimit) tree() (dirs []string) {
	_ = filepath.WalkDir(l.dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() {
			dirs = append(dirs, path)
		}
		return nil
	})
	return dirs
}
