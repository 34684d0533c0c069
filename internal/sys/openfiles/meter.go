package openfiles

import (
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/prometheus/procfs"
)

// pausePerEntry is how long a [Meter] rests for each descriptor that it had to list. Listing one takes about a microsecond.
const pausePerEntry = 300 * time.Microsecond

// Use is a process's number of open descriptors, and its soft limit. Both are 0 if they are unknown.
type Use struct{ Open, Limit int64 }

// Meter measures the descriptors of a set of processes, such as an instance. It is not safe for concurrent use.
//
// Since Linux 6.2, the size of /proc/PID/fd is the count, which any user can read in one system call. Older kernels need a
// listing, and the right to make it. The meter then repeats its result for a time that grows with the listing's length.
type Meter struct {
	last Use
	next time.Time
}

// Fullest returns the use of the process that is closest to its own limit. It ignores processes that it cannot read.
func (m *Meter) Fullest(pids []int) Use { return m.fullest("/proc", pids, reportedCount) }

func (m *Meter) fullest(proc string, pids []int, reported func(dir string) int64) Use {
	if time.Now().Before(m.next) {
		return m.last
	}

	files, err := procfs.NewFS(proc)
	if err != nil {
		return Use{}
	}

	var fullest Use
	var listed int64
	for _, pid := range pids {
		dir := filepath.Join(proc, strconv.Itoa(pid))
		u := Use{Open: reported(dir), Limit: softLimit(files, pid)}
		if u.Open == 0 {
			u.Open = listedCount(dir)
			listed += u.Open
		}
		if u.share() > fullest.share() {
			fullest = u
		}
	}

	m.last = fullest
	m.next = time.Now().Add(time.Duration(listed) * pausePerEntry)
	return fullest
}

// share is 0 for a limit of 0, which a process sets to sandbox itself.
func (u Use) share() float64 {
	if u.Limit == 0 {
		return 0
	}
	return float64(u.Open) / float64(u.Limit)
}

func reportedCount(dir string) int64 {
	info, err := os.Stat(filepath.Join(dir, "fd"))
	if err != nil {
		return 0
	}
	return info.Size()
}

func listedCount(dir string) (count int64) {
	fds, err := os.Open(filepath.Join(dir, "fd"))
	if err != nil {
		return 0
	}
	defer fds.Close() //nolint:errcheck // only read

	for {
		names, err := fds.Readdirnames(1024)
		count += int64(len(names))
		if err != nil {
			return count
		}
	}
}

// softLimit returns 0 if the limit cannot be read. It is read from /proc, because prlimit needs CAP_SYS_RESOURCE for another
// user's process.
func softLimit(proc procfs.FS, pid int) int64 {
	p, err := proc.Proc(pid)
	if err != nil {
		return 0
	}
	limits, _ := p.Limits() //nolint:errcheck // they are zero after an error
	return int64(limits.OpenFiles)
}
