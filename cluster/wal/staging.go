package wal

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/shirou/gopsutil/v4/disk"

	"github.com/pacelinehq/paceline/internal/sys/durable"
)

// A damaged log in the directory D is replaced in these steps. The parent is synced after each rename.
//
//	step              directories after it            after a crash
//	Stage or Correct  D, D.salvaging                  the salvage begins again
//	Install verifies  D, D.salvaged                   the salvage begins again
//	… sets D aside    D.damaged-TIME, D.salvaged      Resume takes the last step
//	… renames         D.damaged-TIME, D               the new log opens
const (
	stagedSuffix   = ".salvaging"
	verifiedSuffix = ".salvaged"
)

// copyHeadroom is the disk space that Correct leaves free, so that Raft's log can begin a segment meanwhile.
const copyHeadroom = 2 * SegmentSize

var errHole = errors.New("the log has a hole")

// Tests replace these to make them fail.
var (
	rename   = durable.Rename
	hardLink = os.Link
)

// StagedLog is a new log that is to replace a damaged one. It must be closed before [Directory.Install].
// It is an alias for the same reason as [Remains].
type StagedLog = interface {
	Append(records [][]byte) error
	Free() (int64, error)
	Close() error
}

func (d Directory) staged() string { return d.Path() + stagedSuffix }

func (d Directory) verified() string { return d.Path() + verifiedSuffix }

// Stage discards what was staged, and opens an empty log beside the directory.
func (d Directory) Stage() (StagedLog, error) {
	if err := d.DiscardStaged(); err != nil {
		return nil, err
	}

	log, err := OpenRecords(d.staged())
	if err != nil {
		return nil, err
	}
	return log, nil
}

// Correct stages a copy of the log without its flipped bits, and returns their number.
// It stages nothing and returns 0 if the log has any other damage, or none.
func (d Directory) Correct(ctx context.Context) (bits int, err error) {
	if err := d.DiscardStaged(); err != nil {
		return 0, err
	}
	r, err := d.openRemains(readOnlyDir{dir(d)})
	if err != nil {
		return 0, err
	}
	defer r.Close() //nolint:errcheck // it was only read

	scan := scanner{take: func(_, _ uint64, _ []byte) error { return nil }, hole: func() error { return errHole }}
	err = scan.run(ctx, r.segments)
	if errors.Is(err, errHole) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}

	for _, s := range r.opened {
		bits += len(s.flips)
	}
	if bits == 0 || scan.last == nil {
		return 0, nil
	}
	if err := d.stageSegments(ctx, r.segments, scan.last.number); err != nil {
		return 0, errors.Join(err, d.DiscardStaged())
	}
	return bits, nil
}

// stageSegments fills the staging directory. A segment is shared with the damaged log by a hard link if it is intact, and older
// than the segment of the last record: the log never writes to those.
func (d Directory) stageSegments(ctx context.Context, segments []*damagedSegment, last uint64) error {
	files, err := NewDir(d.staged())
	if err != nil {
		return err
	}

	for _, s := range segments {
		if err := ctx.Err(); err != nil {
			return err
		}

		mayShare := len(s.flips) == 0 && s.number < last
		if mayShare && hardLink(filepath.Join(d.Path(), s.name), filepath.Join(d.staged(), s.name)) == nil {
			continue
		}
		if err := checkSpace(d.staged(), s.size+copyHeadroom); err != nil {
			return err
		}
		if err := s.copyTo(files); err != nil {
			return fmt.Errorf("copying a log segment: %w", err)
		}
	}
	return files.Sync()
}

// checkSpace fails if a directory's file system is known to have fewer bytes free.
func checkSpace(path string, bytes int64) error {
	usage, err := disk.Usage(path)
	if err == nil && usage.Total > 0 && usage.Free < uint64(bytes) {
		return fmt.Errorf("%s needs %d free bytes: %w", path, bytes, syscall.ENOSPC)
	}
	return nil
}

// copyTo writes the corrected segment to another directory, and syncs it.
func (s *damagedSegment) copyTo(files Files) error {
	b, err := s.read(nil, s.size)
	if err != nil {
		return err
	}
	f, err := files.Create(s.name)
	if err != nil {
		return err
	}

	err = f.Allocate(s.size)
	if err == nil {
		_, err = f.WriteAt(b[:writtenEnd(b)], 0)
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// Install verifies the staged log, sets the directory aside, and puts the staged log in its place. It returns where the damaged
// files are. After an error, [Directory.Resume] must succeed before the log is opened.
//
// The error matches [errors.ErrUnsupported] if the directory is a link or a mount point. The verified log then stays beside it.
func (d Directory) Install() (setAside string, err error) {
	if err := verifyLog(d.staged()); err != nil {
		return "", fmt.Errorf("verifying the salvaged log: %w", err)
	}
	if err := rename(d.staged(), d.verified()); err != nil {
		return "", err
	}
	if setAside, err = d.moveAside(); err != nil {
		return "", err
	}
	return setAside, rename(d.verified(), d.Path())
}

// verifyLog reads a log from the disk, and fails unless it has records and all their checksums match.
func verifyLog(path string) error {
	if _, err := os.Stat(path); err != nil { // PrepareRecords would create it
		return err
	}
	log, err := PrepareRecords(path)
	if err != nil {
		return err
	}

	err = log.Replay(func(uint64, []byte) error { return nil })
	if _, last := log.Bounds(); err == nil && last == 0 {
		err = fmt.Errorf("%s has no records", path)
	}
	return errors.Join(err, log.Close())
}

// Resume finishes an Install that has stopped between its last two renames. It must succeed before the log is opened, which would
// create an empty one.
func (d Directory) Resume() error {
	if isThere, err := exists(d.Path()); isThere || err != nil {
		return err
	}
	if isThere, err := exists(d.verified()); !isThere {
		return err
	}
	return rename(d.verified(), d.Path())
}

// DiscardStaged removes a staged log. It refuses while the directory is missing, because the staged log is then the current one.
func (d Directory) DiscardStaged() error {
	if _, err := os.Lstat(d.Path()); err != nil {
		return err
	}
	if err := os.RemoveAll(d.staged()); err != nil {
		return err
	}
	if isThere, err := exists(d.verified()); !isThere {
		return err
	}

	// The name goes first, so that no crash leaves a part of a log for Resume.
	if err := rename(d.verified(), d.staged()); err != nil {
		return err
	}
	return os.RemoveAll(d.staged())
}

func exists(path string) (bool, error) {
	_, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
