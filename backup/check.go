package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// A server may pass its health check while it still reads its files, and refuse a dump until it has.
const (
	dumpAttempts = 30
	dumpPause    = 2 * time.Second
)

// dumpJitter is by how many bytes two dumps of the same data may differ, as by a counter in their header.
const dumpJitter = 8

// If an empty instance was not dumped, its dump is assumed to be a header, or at most a few pages.
const (
	largestHeader    = 1 << 10
	largestEmptyDump = 64 << 10
)

// dumpDigest is what is kept of a dump to compare it. The zero value is a dump that was not taken.
type dumpDigest struct {
	bytes int64
	hash  [sha256.Size]byte
}

// digester makes the digest of what is written to it.
type digester struct {
	bytes int64
	hash  hash.Hash
}

func newDigester() *digester { return &digester{hash: sha256.New()} }

// Write implements [io.Writer].
func (d *digester) Write(b []byte) (int, error) {
	d.bytes += int64(len(b))
	return d.hash.Write(b)
}

func (d *digester) sum() dumpDigest {
	return dumpDigest{bytes: d.bytes, hash: [sha256.Size]byte(d.hash.Sum(nil))}
}

// looksEmpty reports whether the dump of restored data resembles that of an empty instance more than the saved one.
// Equal data need not give equal dumps, so only their sizes count, unless two are the same.
func looksEmpty(restored, empty, saved dumpDigest) bool {
	isSuspicious := restored.bytes <= largestHeader || restored.bytes < saved.bytes*9/10
	if empty == (dumpDigest{}) && isSuspicious {
		empty.bytes = min(restored.bytes, largestEmptyDump)
	}

	isNearerToEmpty := saved.bytes > empty.bytes+dumpJitter && restored.bytes-empty.bytes < saved.bytes-restored.bytes
	return isNearerToEmpty || (restored == empty && restored != saved)
}

// dump runs the group's dump command in an instance.
func (l *loader) dump(ctx context.Context, i *fsm.Instance) (dumpDigest, error) {
	commands, err := l.commands(i)
	if err != nil {
		return dumpDigest{}, err
	}

	digest := newDigester()
	if err := l.exec(ctx, i, commands.Dump, commands.TimeoutOrDefault(), nil, digest); err != nil {
		return dumpDigest{}, err
	}
	return digest.sum(), nil
}

// checkServed fails unless an instance that has started on the loaded volumes has the data.
func (l *loader) checkServed(ctx context.Context, i *fsm.Instance) error {
	if !l.checksDump() {
		l.noteUncleanEnd(dumpDigest{})
		return nil
	}

	err := l.compareDumps(ctx, i)
	if err != nil && l.hasNodeRestarted() { // neither the commands nor the program are to blame
		return fmt.Errorf("node %s has restarted, and may have lost a part of what was loaded", l.node.Name)
	}
	return err
}

func (l *loader) compareDumps(ctx context.Context, i *fsm.Instance) error {
	part := l.partOf(l.group)
	l.progress.report("checking", client.BackupPart{Name: part})
	skip := "if the data is right, add --skip-dump-check " + part

	restored, err := l.dumpWhenReady(ctx, i)
	if _, hasExited := errors.AsType[*exitError](err); hasExited {
		return &remediedError{fmt.Errorf("the restored data cannot be dumped: %w", err), l.remedyForFiles() + "; " + skip}
	}
	if err != nil { // as from a node that is down, which says nothing about the data
		return fmt.Errorf("the restored data cannot be checked: %w", err)
	}

	sizes := fmt.Sprintf("its dump has %d bytes, and that in the backup %d", restored.bytes, l.saved.bytes)
	switch {
	case looksEmpty(restored, l.empty, l.saved):
		return &remediedError{errors.New("it looks empty after the load: " + sizes), l.remedyForFiles() + "; " + skip}
	case l.uncleanEnd.hasLostData(restored, l.saved):
		return &remediedError{fmt.Errorf("%w, and has lost data: %s", l.uncleanEnd.error, sizes), l.uncleanEnd.remedy + "; " + skip}
	}

	switch {
	case l.saved == l.empty:
		l.emptyDumps = append(l.emptyDumps, part)
	case l.empty != (dumpDigest{}) && l.saved.bytes <= l.empty.bytes+dumpJitter:
		l.smallDumps = append(l.smallDumps, part)
	}
	l.noteUncleanEnd(restored)
	return nil
}

func (l *loader) hasNodeRestarted() bool {
	n, exists := l.cfg.Cluster.State().Nodes.Get(l.node.Name)
	return exists && n.Incarnation != l.node.Incarnation
}

// remedyForFiles is for a program that does not serve the files which its restore command has written.
func (l *loader) remedyForFiles() string {
	if l.isBeforeStart() {
		return "check that the program reads the files that the restore command writes"
	}
	return "if the restore command writes files, add --load-before-start " + l.partOf(l.group)
}

func (l *loader) checksDump() bool {
	return !slices.Contains(l.options.SkipDumpCheck, l.partOf(l.group))
}

func (l *loader) dumpWhenReady(ctx context.Context, i *fsm.Instance) (dumpDigest, error) {
	for attempt := 1; ; attempt++ {
		restored, err := l.dump(ctx, i)
		_, hasExited := errors.AsType[*exitError](err)
		if !hasExited || attempt == dumpAttempts || !async.Sleep(ctx, dumpPause) {
			return restored, err
		}
	}
}

// remediedError is the failure of a load with what a user can do about it.
type remediedError struct {
	error
	remedy string
}

// Unwrap returns the failure.
func (e *remediedError) Unwrap() error { return e.error }
