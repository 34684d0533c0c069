//go:build linux

package volumecopy

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"time"

	"golang.org/x/sys/unix"
)

type (
	Entry        = entry
	Xattr        = xattr
	Request      = request
	FileRange    = fileRange
	ListResponse = listResponse
	RangeResult  = rangeResult
	Run          = run
)

const (
	BlockSize    = blockSize
	ReserveBytes = reserveBytes
	MaxDepth     = maxDepth
	PieceSize    = pieceSize
	SpoolMemory  = spoolMemory
)

var (
	Encode = encode
	Decode = decode
)

// SettleAll makes every file look as if it had last changed long ago.
func (s *Sender) SettleAll() { s.now = func() time.Time { return time.Now().Add(time.Hour) } }

// StopClock makes all writes fall into the present tick of the file system's clock.
func (s *Sender) StopClock() {
	stopped := time.Now()
	s.now = func() time.Time { return stopped }
	s.stamp = func(stat *unix.Stat_t) uint64 { return hashNumbers(0, stat.Ino, uint64(stat.Size)) }
}

func (r *Receiver) AfterWrite(f func(fd int)) { r.afterWrite = f }

// TrustsTimes reports whether unchanged files in a directory are not read again.
func TrustsTimes(dir string) bool {
	root, err := openRoot(dir)
	if err != nil {
		return false
	}
	defer root.close()
	return timesShowAllWrites(root.fd)
}

// Clock says how the times of files look to [SaveWith].
type Clock int

const (
	RealClock Clock = iota
	// AllSettled is as [Sender.SettleAll], and StoppedClock as [Sender.StopClock].
	AllSettled
	StoppedClock
)

func SaveWith(ctx context.Context, w io.Writer, cfg SaveConfig, clock Clock) (Saved, error) {
	s := newSaver(cfg)
	switch clock {
	case AllSettled:
		s.now = func() time.Time { return time.Now().Add(time.Hour) }
	case StoppedClock:
		s.now = func() time.Time { return time.Unix(0, 0) }
		s.stamp = func(stat *unix.Stat_t) uint64 { return hashNumbers(0, stat.Ino, uint64(stat.Size)) }
	}
	return s.save(ctx, w)
}

// CheckPlain is [Check] for a stream that is not compressed.
func CheckPlain(plain []byte) (Contents, error) {
	return readRecords(bufio.NewReader(bytes.NewReader(plain)), func(*checker, *record) error { return nil })
}
