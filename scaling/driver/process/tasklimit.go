//go:build linux

package process

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
)

// tasksNote is the note on the exit of an instance that could not start a process or thread.
const tasksNote = "reached its limit of processes and threads"

// limitTasks bounds the processes and threads of an instance that has some groups, and returns its groups. Version 1
// needs a further one. It may be repeated, and does nothing without the pids controller.
func (c *cgroups) limitTasks(id string, dirs []string, most int) ([]string, error) {
	if c.pids == "" || len(dirs) == 0 {
		return dirs, nil
	}
	if c.unified != "" {
		return dirs, setControl(dirs[0], "pids.max", strconv.Itoa(most))
	}

	// A node that was restarted in another group keeps the instance where it is.
	at := slices.IndexFunc(dirs, hasTaskLimit)
	if at < 0 {
		dir := filepath.Join(c.pids, groupPrefix+id)
		if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, os.ErrExist) {
			return dirs, err
		}
		at = len(dirs)
		dirs = append(slices.Clip(dirs), dir)
	}
	return dirs, setControl(dirs[at], "pids.max", strconv.Itoa(most))
}

func hasTaskLimit(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "pids.max"))
	return err == nil
}

// limitTasks returns an instance's groups with the node's limit of tasks. If that fails, its other limits still hold.
func (d *Driver) limitTasks(id string, dirs []string) []string {
	dirs, err := d.cgroups.limitTasks(id, dirs, d.cfg.Tasks)
	if err != nil {
		d.log.Warn("cannot limit the processes and threads of an instance", "instance", id, "error", err)
	}
	return dirs
}

// limitAdoptedTasks gives a running instance the node's limit of tasks: it may have another, or from an earlier
// release none.
func (d *Driver) limitAdoptedTasks(i *instance) {
	r := &i.rec
	if d.cgroups.pids == "" {
		return
	}
	if d.cgroups.unified != "" {
		if sharesCPU(r.Cgroup) {
			_ = share(filepath.Dir(r.Cgroup[0])) // passes the controller on; limitTasks reports if it has not
		}
		d.limitTasks(r.ID, r.Cgroup)
		return
	}

	dirs := d.limitTasks(r.ID, r.Cgroup)
	if len(dirs) > len(r.Cgroup) {
		r.Cgroup = dirs
		if err := r.save(i.dir, true); err != nil {
			d.log.Warn("cannot write instance record", "instance", i.id, "error", err)
		}
	}

	at := slices.IndexFunc(dirs, hasTaskLimit)
	if at < 0 || slices.Contains(cgroupMembers(dirs[at:at+1]), r.PID) {
		return
	}
	joinAfter(dirs[at:at+1], r.PID)
	for _, pid := range cgroupMembers(dirs) { // those that have left the session
		join(dirs[at], pid)
	}
}

// hasReachedTaskLimit reports whether the kernel has refused an instance a process or thread.
func hasReachedTaskLimit(dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return hasCounted(dir, "pids.events", "max ") })
}
