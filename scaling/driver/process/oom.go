//go:build linux

package process

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// maxOOMScoreAdj is the highest value that the kernel accepts.
const maxOOMScoreAdj = 1000

// instanceOOMScoreAdj is above the node's own value, also where a container runtime has raised that.
var instanceOOMScoreAdj = sync.OnceValue(func() int {
	return min(max(oomScoreAdj(os.Getpid()), 0)+driver.OOMScoreAdj, maxOOMScoreAdj)
})

// oomScoreAdj returns the value of a process; 0 if it has ended.
func oomScoreAdj(pid int) int {
	text, _ := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "oom_score_adj"))
	value, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return value
}

// raiseOOMScore makes the kernel kill a process before the node when memory runs out. Lowering the node's own score would
// need privileges, and instances would inherit it. A process that has chosen a higher value keeps it.
func raiseOOMScore(pid int) {
	want := instanceOOMScoreAdj()
	if oomScoreAdj(pid) >= want {
		return
	}

	dir := filepath.Join("/proc", strconv.Itoa(pid))
	_ = asOwner(dir, func() error { return setExisting(dir, "oom_score_adj", strconv.Itoa(want)) }) // it may have ended
}

// raiseOOMScoresAgain covers a child whose fork was under way at the launch: it has copied the old value, but was not listed yet.
func (d *Driver) raiseOOMScoresAgain(session int) {
	if !async.Sleep(d.ctx, time.Second) {
		return
	}

	for _, pid := range pids() {
		if own, err := unix.Getsid(pid); err == nil && own == session {
			raiseOOMScore(pid)
		}
	}
}
