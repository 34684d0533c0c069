//go:build linux

package process

import (
	"bytes"
	"math"
	"math/rand/v2"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/internal/sys/spawn"
)

// Without cgroups, nothing else finds a child that has left its session, lost its parent and overwritten its
// environment, as PHP-FPM does. So each instance has a lineage: a random value of RLIMIT_LOCKS, which Linux does not
// enforce, which all descendants inherit, and which /proc shows to everybody (ADR 93).

// minLineage is far above any limit that an operator would set.
const minLineage = math.MaxInt / 2

// newLineage returns 0 if the machine's hard limit leaves no room for one.
func newLineage() uint64 {
	var own unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_LOCKS, &own) != nil || own.Max < math.MaxInt {
		return 0
	}
	return minLineage + rand.Uint64N(minLineage)
}

// forkWithLineage calls start, whose process inherits a lineage; none for 0. Meanwhile this process has it as its
// own limit: Go runs no code between fork and exec, and a limit that is set afterwards would miss the first children of a script.
func forkWithLineage(lineage uint64, start func() error) error {
	return spawn.Exclusive(func() error {
		var own unix.Rlimit
		if lineage != 0 && unix.Getrlimit(unix.RLIMIT_LOCKS, &own) == nil {
			_ = unix.Setrlimit(unix.RLIMIT_LOCKS, &unix.Rlimit{Cur: lineage, Max: own.Max}) // or the other marks must do
			defer unix.Setrlimit(unix.RLIMIT_LOCKS, &own)                                   //nolint:errcheck // a soft limit may rise to the hard one
		}
		return start()
	})
}

// hasMarked reports whether a process has inherited the instance's lineage, or the variables in marked.
func (r *record) hasMarked(pid int, marked []string) bool {
	if r.Lineage == 0 {
		return hasEnv(pid, marked)
	}

	limit := lockLimit(pid)
	if limit == r.Lineage { // no descendant is older than the first process
		p, err := readStat(pid)
		return (err == nil && p.start >= r.Start) || hasEnv(pid, marked)
	}

	// A stop asks this of every process, so it does not read the environments of other instances.
	hasOtherLineage := limit >= minLineage && limit < math.MaxInt
	return !hasOtherLineage && hasEnv(pid, marked)
}

// lockLimit returns the soft RLIMIT_LOCKS of a process, or 0 if it is unlimited or the process has ended.
func lockLimit(pid int) uint64 {
	limits, _ := readProc("/proc/" + strconv.Itoa(pid) + "/limits")
	_, row, _ := bytes.Cut(limits, []byte("\nMax file locks "))
	soft, _, _ := bytes.Cut(bytes.TrimLeft(row, " "), []byte(" "))

	limit, _ := strconv.ParseUint(string(soft), 10, 64)
	return limit
}
