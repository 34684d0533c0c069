//go:build linux

package process

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// forkGap is how long after the death of a node a process that it was just
// starting may not show its own environment yet.
const forkGap = 50 * time.Millisecond

// adoptAll finds out what became of every instance on disk.
func (d *Driver) adoptAll() error {
	records, err := loadAll(d.cfg.Dir)
	if err != nil {
		return fsm.Errorf(fsm.Unavailable, "driver", Name, "cannot read its directory: %v", err)
	}
	boot := bootID()
	for _, r := range records {
		i := d.newInstance(r.ID)
		i.rec, i.adopted = *r, true
		d.instances[r.ID] = i
		close(i.ready)
		d.logs.Adopt(i.id)
		d.adopt(i, boot)
	}
	for range sweepRounds { // a process may have started another one meanwhile
		if !d.endForgotten() {
			break
		}
	}
	return nil
}

// endForgotten kills the processes of instances whose directories were below this
// driver's and are gone, as after somebody has emptied the data directory: nobody
// would ever end them. So it does with those of earlier consoles. It reports whether there were any.
func (d *Driver) endForgotten() (found bool) {
	for _, p := range processes() {
		if !p.alive() || p.pid == os.Getpid() {
			continue
		}
		env, _ := readEnviron(p.pid)
		for kv := range strings.SplitSeq(string(env), "\x00") {
			dir, ours := strings.CutPrefix(kv, "PACELINE_DIR="+d.cfg.Dir+"/")
			if !ours {
				continue
			}
			if d.isStaleConsole(env, dir) || lacks(p.pid, filepath.Join(d.cfg.Dir, dir)) {
				d.log.Warn("killing a process of an unknown instance or of a closed console", "pid", p.pid, "directory", dir)
				killExactly(p)
				found = true
			}
		}
	}
	return found
}

// lacks reports whether an absolute path does not exist for a process: in another
// container it may be another directory.
func lacks(pid int, path string) bool {
	proc := "/proc/" + strconv.Itoa(pid)
	var root *os.File
	err := asOwner(proc, func() (err error) { root, err = os.OpenFile(proc+"/root", unix.O_PATH, 0); return err })
	if err != nil {
		return false
	}
	defer root.Close() //nolint:errcheck // only looked through
	var st unix.Stat_t
	err = unix.Fstatat(int(root.Fd()), "."+path, &st, unix.AT_SYMLINK_NOFOLLOW)
	return errors.Is(err, fs.ErrNotExist)
}

// adopt goes on with an instance where an earlier driver has left it.
func (d *Driver) adopt(i *instance, boot string) {
	r := &i.rec
	isStopping := r.Step == started && r.Boot == boot && r.Stop != nil
	if isStopping {
		i.shutdown.resume(*r.Stop)
	}

	switch {
	case r.Step == ended:
		d.logs.Finish(i.id) // an earlier release leaves the FIFO
		close(i.ended)
		return
	case r.Step == started && r.Boot == boot && exists(r.PID, r.Start):
		d.resume(i)
		return
	case isStopping && len(i.others()) > 0: // the first process is gone, but its children may still be saving
		d.ports.Adopt(r.Port)
		d.wg.Go(func() { d.watch(i) })
		return
	case r.Step == intent:
		if p, found := d.searchOrphan(i); found {
			d.log.Info("found the process of an instance whose start was not recorded", "instance", i.id, "pid", p.pid)
			r.Step, r.PID, r.Start, r.Boot = started, p.pid, p.start, boot
			if err := r.save(i.dir, true); err != nil {
				d.log.Warn("cannot write instance record", "instance", i.id, "error", err)
			}
			d.resume(i)
			return
		}
	}
	note := "the process was gone when the node restarted"
	if r.Boot != boot {
		note = "the machine or container was restarted"
		r.PID, r.Start = 0, 0 // the numbers are other processes' by now
	}
	d.conclude(i, driver.Exit{At: now(), Note: note, Unobserved: true})
}

// resume watches a process that runs, or that is waiting to be reaped.
func (d *Driver) resume(i *instance) {
	d.ports.Adopt(i.rec.Port)
	d.yield(i)
	d.limitAdoptedTasks(i)
	if oomScoreAdj(i.rec.PID) < instanceOOMScoreAdj() { // an earlier version has started it
		visitSession(i.rec.PID, raiseOOMScore)
	}
	d.follow(i)
}

// searchOrphan looks twice: the node may have died between the fork and the
// exec, when the process still looks like the node itself.
func (d *Driver) searchOrphan(i *instance) (procStat, bool) {
	if p, found := findOrphan(i.dir, i.id); found {
		return p, true
	}
	time.Sleep(forkGap)
	return findOrphan(i.dir, i.id)
}

// exists reports whether a process is there, even as a zombie whose exit
// status can still be had.
func exists(pid int, start uint64) bool {
	st, err := readStat(pid)
	return err == nil && st.start == start
}
