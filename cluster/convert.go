package cluster

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/wal"
	"github.com/pacelinehq/paceline/internal/sys/durable"
)

// convertedAtOnce is how many bytes are copied by one append, about.
const convertedAtOnce = 1 << 20

// unfinishedLog is the directory of a copy that is not complete.
const unfinishedLog = dirWAL + ".new"

// convertLog copies the log of a data directory into a new wal store. The old log
// stays in use until the whole copy is durable, whenever a crash comes.
func (d dirStorage) convertLog(old raft.LogStore) error {
	begun := time.Now()
	unfinished := filepath.Join(d.dir, unfinishedLog)
	files, err := wal.NewDir(unfinished)
	if err != nil {
		return err
	}
	log, err := wal.Open(files, wal.SegmentSize)
	if err != nil {
		return err
	}
	n, err := copyLog(log, old)
	if err = errors.Join(err, log.Close()); err != nil {
		return fmt.Errorf("copying the log into the wal store: %w", err)
	}
	if err := durable.Rename(unfinished, filepath.Join(d.dir, dirWAL)); err != nil {
		return err
	}
	d.log.Info("migrated the Raft log to the wal store", "entries", n, "took", time.Since(begun))
	return nil
}

// copyLog copies all entries. A log may have a gap, where Raft has installed a
// snapshot.
func copyLog(to, from raft.LogStore) (copied int, err error) {
	first, err := from.FirstIndex()
	if err != nil {
		return 0, err
	}
	last, err := from.LastIndex()
	if err != nil || last == 0 {
		return 0, err
	}
	var batch []*raft.Log
	size := 0
	flush := func() error {
		copied += len(batch)
		err := to.StoreLogs(batch)
		batch, size = batch[:0], 0
		return err
	}
	for index := first; index <= last; index++ {
		var l raft.Log
		err := from.GetLog(index, &l)
		missing := errors.Is(err, raft.ErrLogNotFound)
		switch {
		case err != nil && !missing:
			return copied, err
		case !missing:
			batch = append(batch, &l)
			size += len(l.Data) + len(l.Extensions) + 64 // the rest of an entry, about
		}
		if missing || size >= convertedAtOnce {
			if err := flush(); err != nil {
				return copied, err
			}
		}
	}
	return copied, flush()
}
