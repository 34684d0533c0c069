//go:build linux

package volumecopy

import (
	"context"
	"errors"
	"io"
	"os"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// spoolMemory lets a small volume be saved from a node whose disk is full.
	spoolMemory = 2 << 20
	maxSpool    = 2 << 30
)

// spool holds the records of the pause. Its file has no name, so not even a crash leaves it behind.
type spool struct {
	dir  string
	free func() (Space, error)

	// file has the first size bytes, and buffer the rest.
	file   *os.File
	size   int64
	buffer []byte
}

// Write implements [io.Writer].
func (s *spool) Write(b []byte) (int, error) {
	if len(s.buffer)+len(b) > spoolMemory {
		if err := s.flush(); err != nil {
			return 0, err
		}
	}

	s.buffer = append(s.buffer, b...)
	return len(b), nil
}

func (s *spool) flush() error {
	s.size += int64(len(s.buffer))
	if s.size > maxSpool {
		return errNeedsDump(fsm.Conflict, "more than %d GiB of the files changed just before the pause", maxSpool>>30)
	}

	free, err := s.free()
	if err != nil {
		return errSpool(err)
	}
	if free.Bytes-spoolMemory < reserveBytes {
		return errSpool(errors.New("its disk is nearly full"))
	}

	if err := s.create(); err != nil {
		return errSpool(err)
	}
	if _, err := s.file.Write(s.buffer); err != nil {
		return errSpool(err)
	}
	s.buffer = s.buffer[:0]
	return nil
}

func (s *spool) create() (err error) {
	if s.file != nil {
		return nil
	}

	s.file, err = os.CreateTemp(s.dir, "backup-") //archtest:ok a scratch file
	if err != nil {
		return err
	}
	return os.Remove(s.file.Name())
}

func errSpool(err error) error {
	return fsm.Errorf(fsm.Exhausted, "", "", "the node cannot hold the last changes of the files: %v", err).
		WithHint("free up space in its data directory")
}

func (s *spool) copyTo(ctx context.Context, w io.Writer) error {
	chunk := make([]byte, min(s.size, chunkSize))
	for offset := int64(0); offset < s.size; offset += chunkSize {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}

		chunk = chunk[:min(chunkSize, s.size-offset)]
		if _, err := s.file.ReadAt(chunk, offset); err != nil {
			return errSpool(err)
		}
		if _, err := w.Write(chunk); err != nil {
			return err
		}
	}

	_, err := w.Write(s.buffer)
	return err
}

func (s *spool) close() {
	if s.file != nil {
		_ = s.file.Close() // nothing of it is needed any more
	}
}
