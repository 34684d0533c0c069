package node

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/durable"
)

// fileIncarnation is beside the Raft directory, so that a node that gives up
// its log keeps it.
const fileIncarnation = "incarnation"

// nextIncarnation returns the number of a process that starts now: the time, or
// one more than that of the process before where the clock was set back. It is
// on the disk before anybody hears of it.
func nextIncarnation(dir string, now time.Time) (uint64, error) {
	last, err := readIncarnation(dir)
	if err != nil {
		return 0, err
	}
	next := max(uint64(now.UnixNano()), last+1)
	return next, writeIncarnation(dir, next)
}

// readIncarnation returns the incarnation of the newest process of a data
// directory, 0 for none. A file that does not hold a number counts as none: the
// cluster knows the number as well.
func readIncarnation(dir string) (uint64, error) {
	b, err := os.ReadFile(filepath.Join(dir, fileIncarnation))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, incarnationError(dir, err)
	}
	last, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64)
	if err != nil {
		return 0, nil //nolint:nilerror // see above
	}
	return last, nil
}

// writeIncarnation keeps the number of a process.
func writeIncarnation(dir string, n uint64) error {
	// Whoever the instances run as reaches their directories through this one.
	if err := durable.MkdirAll(dir, 0o711); err != nil {
		return incarnationError(dir, err)
	}
	return incarnationError(dir, durable.WriteFile(filepath.Join(dir, fileIncarnation), []byte(strconv.FormatUint(n, 10)+"\n")))
}

func incarnationError(dir string, err error) error {
	if err == nil {
		return nil
	}
	return fsm.Errorf(fsm.Unavailable, "data directory", dir, "cannot save the node's incarnation number: %v", err).
		WithHint("check that the directory is writable and the disk is not full")
}

// newestProcess returns the highest incarnation of a node that a state knows.
func newestProcess(s *fsm.State, name string) (newest uint64) {
	if row, ok := s.Nodes.Get(name); ok {
		newest = row.Incarnation
	}
	if row, ok := s.Origins.Get(name); ok {
		newest = max(newest, row.Boot)
	}
	return newest
}
