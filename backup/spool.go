package backup

import (
	"io"
	"os"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// diskReserve is the space that stays free for the logs of Raft and the store.
	diskReserve = 256 << 20
	// checkDiskEvery is how many bytes are spooled between two looks at the free space.
	checkDiskEvery = 16 << 20
)

// spool holds the encrypted file during a restore, because damage shows only at its end. The file has no name, so not
// even a crash leaves it behind.
type spool struct {
	cfg           *Config
	file          *os.File
	size, checked int64
}

func newSpool(cfg *Config) (*spool, error) {
	s := &spool{cfg: cfg, checked: -checkDiskEvery}

	var err error
	s.file, err = os.CreateTemp(cfg.SpoolDir, "restore-") //archtest:ok a scratch file
	if err != nil {
		return nil, s.blame(err.Error())
	}
	if err := os.Remove(s.file.Name()); err != nil {
		s.close()
		return nil, s.blame(err.Error())
	}
	return s, nil
}

func (s *spool) blame(why string) error {
	return fsm.Errorf(fsm.Exhausted, "node", s.cfg.Node, "cannot hold the backup while it is verified: %s", why).
		WithHint("nothing has changed; free up disk space in its data directory, or restore through another node")
}

// Write implements [io.Writer].
func (s *spool) Write(b []byte) (int, error) {
	if s.size-s.checked >= checkDiskEvery {
		s.checked = s.size
		if free, err := s.cfg.Free(); err == nil && free < diskReserve {
			return 0, s.blame("its disk is nearly full")
		}
	}

	n, err := s.file.Write(b)
	s.size += int64(n)
	if err != nil {
		return n, s.blame(err.Error())
	}
	return n, nil
}

func (s *spool) reader() io.Reader { return io.NewSectionReader(s.file, 0, s.size) }

func (s *spool) close() { _ = s.file.Close() }
