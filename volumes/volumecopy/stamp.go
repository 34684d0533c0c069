//go:build linux

package volumecopy

import (
	"encoding/binary"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"
)

// settleTime is longer than any tick of a file system's clock, so a write to a file whose ctime is older changes it.
const settleTime = 2 * time.Second

// isOldEnough reports whether the next write to a file falls into another tick than the last.
func isOldEnough(stat *unix.Stat_t, now time.Time) bool {
	return now.Sub(time.Unix(stat.Ctim.Unix())) > settleTime
}

// stampOf hashes all that stat reports about a change of a file.
func stampOf(stat *unix.Stat_t, seed uint64) uint64 {
	return hashNumbers(seed, inodeID(stat), uint64(stat.Mode), uint64(stat.Size),
		uint64(stat.Mtim.Sec), uint64(stat.Mtim.Nsec), uint64(stat.Ctim.Sec), uint64(stat.Ctim.Nsec))
}

// inodeID is the same for all names of a file.
func inodeID(stat *unix.Stat_t) uint64 { return hashNumbers(0, uint64(stat.Dev), stat.Ino) }

func hashNumbers(seed uint64, numbers ...uint64) uint64 {
	buffer := make([]byte, 0, 64)
	for _, n := range numbers {
		buffer = binary.LittleEndian.AppendUint64(buffer, n)
	}
	return xxh3.HashSeed(buffer, seed)
}

// timesShowAllWrites reports whether the file system updates a file's times at the first write through a memory
// mapping after [writeBack]. tmpfs does not, and of others it is not known.
func timesShowAllWrites(fd int) bool {
	var fs unix.Statfs_t
	if unix.Fstatfs(fd, &fs) != nil {
		return false
	}

	magic := uint32(fs.Type)
	return magic == unix.EXT4_SUPER_MAGIC || magic == unix.XFS_SUPER_MAGIC || magic == unix.BTRFS_SUPER_MAGIC
}
