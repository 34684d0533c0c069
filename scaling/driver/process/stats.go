//go:build linux

package process

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// procTable knows the members of each session. One walk over /proc serves every
// instance for a moment, so that measuring n instances does not walk n times.
type procTable struct {
	mu       sync.Mutex
	at       time.Time
	sessions map[int][]int
}

// members returns the pids of a session. The walk takes one system call for each
// process of the machine, where reading its stat takes several.
func (t *procTable) members(session int) []int {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sessions == nil || time.Since(t.at) >= statsFresh {
		t.at, t.sessions = time.Now(), map[int][]int{}
		for _, pid := range pids() {
			if sid, err := unix.Getsid(pid); err == nil {
				t.sessions[sid] = append(t.sessions[sid], pid)
			}
		}
	}
	return t.sessions[session]
}

// use returns what a session uses now. Cgroups that have its first process list the others, which saves the walk.
func (t *procTable) use(session int, cgroups []string) (u sessionUse) {
	members := cgroupMembers(cgroups)
	if !slices.Contains(members, session) {
		members = t.members(session)
	}

	for _, pid := range members {
		if p, err := readStat(pid); err == nil && p.session == session {
			u.cpu += p.cpu
			u.rss += p.rss
			u.processes++
			u.pids = append(u.pids, pid)
		}
	}
	return u
}

// Stats implements [driver.Driver].
func (d *Driver) Stats(_ context.Context, id string) (driver.Usage, error) {
	i, err := d.get(id)
	if err != nil {
		return driver.Usage{}, err
	}
	if i.over() {
		return driver.Usage{}, fsm.Errorf(fsm.Conflict, "instance", id, "has exited")
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	use := d.table.use(i.rec.PID, i.rec.Cgroup)
	u := i.measure(use, d.memory)

	files := i.usage.files.Fullest(use.pids)
	u.OpenFiles, u.OpenFilesLimit = files.Open, files.Limit
	return u, nil
}
