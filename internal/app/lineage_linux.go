package app

import (
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// dropLineage is for a helper or a successor that a node has forked in the same moment as an instance. With that
// instance's lineage (ADR 93), it would be paused and killed with it.
func dropLineage() {
	var limit unix.Rlimit
	if os.Getenv("PACELINE_INSTANCE") == "" && unix.Getrlimit(unix.RLIMIT_LOCKS, &limit) == nil && limit.Cur >= math.MaxInt/2 {
		_ = unix.Setrlimit(unix.RLIMIT_LOCKS, &unix.Rlimit{Cur: limit.Max, Max: limit.Max}) // a soft limit may rise to the hard one
	}
}
