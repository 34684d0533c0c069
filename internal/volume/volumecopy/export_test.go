//go:build linux

package volumecopy

import (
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
