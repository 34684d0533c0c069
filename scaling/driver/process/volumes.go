//go:build linux

package process

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/fileowner"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// maxAncestors bounds the search for the instance that a process descends from.
const maxAncestors = 64

var (
	_ driver.VolumeDriver = (*Driver)(nil)
	_ driver.Prefetcher   = (*Driver)(nil)
)

// VolumeOwner implements [driver.VolumeDriver].
func (d *Driver) VolumeOwner() (uid, gid int, ok bool) {
	u := d.cfg.user()
	return u.uid, u.gid, true
}

// Confines reports whether Landlock keeps instances from each other's files and volumes.
func (d *Driver) Confines() bool { return len(d.base.private) > 0 }

// Prefetch implements [driver.Prefetcher]. A process needs nothing fetched, so it only checks.
func (d *Driver) Prefetch(_ context.Context, s driver.Spec) error {
	if at := d.cfg.user().barrier(d.cfg.Dir, unix.X_OK); at != "" {
		return errOutOfReach(d.cfg.user(), at)
	}
	if err := d.checkLoaders(s); err != nil {
		return err
	}

	_, _, err := d.command(s)
	return err
}

// openVolumes gives new volumes to the instance's user, and fails unless that user can write to all of them.
func (d *Driver) openVolumes(mounts driver.Mounts) error {
	u := d.cfg.user()
	for _, v := range mounts.Volumes {
		if at := u.barrier(mounts.Dir, unix.X_OK); at != "" {
			return errOutOfReach(u, at)
		}
		if err := u.takeIfEmpty(v); err != nil {
			return fsm.Errorf(fsm.Unavailable, "volume", v.Name, "cannot be opened: %v", err)
		}

		const all = unix.R_OK | unix.W_OK | unix.X_OK
		if u.barrier(v.Dir, all) != "" || (u.own() && unix.Access(v.Dir, all) != nil) {
			return fsm.Errorf(fsm.Unavailable, "volume", v.Name, "is not writable by the instance's user; run: chown -R %d:%d %s", u.uid, u.gid, v.Dir)
		}
	}
	return nil
}

// errOutOfReach has its remedy in the message, because few see the hint of a failed launch.
func errOutOfReach(u user, at string) error {
	return fsm.Errorf(fsm.Unavailable, "", "", "the instance's user (uid %d) cannot reach this node's volumes; run: chmod o+x %s", u.uid, at)
}

// takeIfEmpty makes a user the owner of a volume without files. It never changes the owner of data.
func (u user) takeIfEmpty(v driver.Volume) error {
	info, err := os.Stat(v.Dir)
	if err != nil {
		return err
	}

	uid, _, _ := fileowner.Of(info)
	if uid == u.uid || !v.IsEmpty() {
		return nil
	}

	_ = os.Chmod(v.Dir, 0o700) // it has this mode unless a container has had it
	return os.Chown(v.Dir, u.uid, u.gid)
}

// withVolumesExpanded puts the directory of the volumes in the place of $PACELINE_VOLUMES in arguments and
// variables. No shell does it, and the path differs between nodes.
func withVolumesExpanded(s driver.Spec) driver.Spec {
	if s.Mounts.Dir == "" {
		return s
	}

	s.Args = slices.Clone(s.Args)
	for k, arg := range s.Args {
		s.Args[k] = expandVolumes(arg, s.Mounts.Dir)
	}

	s.Environment = maps.Clone(s.Environment)
	for name, value := range s.Environment {
		s.Environment[name] = expandVolumes(value, s.Mounts.Dir)
	}
	return s
}

// expandVolumes leaves the bare name alone unless a slash or nothing follows, since it may begin a longer one.
func expandVolumes(text, dir string) string {
	const bare = "$" + volumesVariable

	expanded := strings.NewReplacer("${"+volumesVariable+"}", dir, bare+"/", dir+"/").Replace(text)
	if strings.HasSuffix(text, bare) {
		return strings.TrimSuffix(expanded, bare) + dir
	}
	return expanded
}

// VolumeUsers implements [driver.VolumeDriver].
func (d *Driver) VolumeUsers(_ context.Context, _ string, volumes []driver.Volume) (users []string, _ error) {
	d.mu.Lock()
	all := slices.Collect(maps.Values(d.instances))
	d.mu.Unlock()

	var known []*instance
	for _, i := range all {
		if i.launched() && i.mountsAny(volumes) && (!i.over() || d.hasSurvivors(i)) {
			known = append(known, i)
			users = append(users, i.id)
		}
	}

	slices.Sort(users)
	return append(users, d.strays(volumes, known)...), nil
}

func (i *instance) mountsAny(volumes []driver.Volume) bool {
	return slices.ContainsFunc(i.record().Volumes, func(own driver.Volume) bool {
		return slices.ContainsFunc(volumes, func(v driver.Volume) bool { return v.ID == own.ID })
	})
}

// hasSurvivors reports whether processes of an ended instance have outlived SIGKILL until now, as in a write to a slow disk.
func (d *Driver) hasSurvivors(i *instance) bool {
	r := i.record()
	if !r.Survivors || r.Boot != bootID() {
		return false
	}
	if !d.killLeftovers(i.dir, &r) {
		return true
	}

	removeCgroups(r.Cgroup)

	i.mu.Lock()
	defer i.mu.Unlock()
	i.rec.Survivors = false
	_ = i.rec.save(i.dir, false) // or the next driver looks once more
	return false
}

// strays describes the processes that work in a volume and were started like instances, but belong to no known one.
// Nothing else finds a server that has left its session and overwritten its environment, as those of PostgreSQL do,
// or one whose record was deleted. They are not killed, because they may be another program's.
func (d *Driver) strays(volumes []driver.Volume, known []*instance) (found []string) {
	var dirs []string
	for _, v := range volumes {
		dir, err := filepath.EvalSymlinks(v.Dir)
		if err == nil {
			dirs = append(dirs, dir+"/")
		}
	}

	for _, pid := range pids() {
		if !d.worksIn(pid, dirs) {
			continue
		}

		p, err := readStat(pid)
		if err == nil && p.alive() && !slices.ContainsFunc(known, func(i *instance) bool { return i.has(p) }) {
			found = append(found, fmt.Sprintf("process %d", pid))
		}
	}
	return found
}

// worksIn reports whether a process has the user and the no_new_privs of instances, and its working directory in one of some.
func (d *Driver) worksIn(pid int, dirs []string) bool {
	proc := "/proc/" + strconv.Itoa(pid)

	var st unix.Stat_t
	if unix.Stat(proc, &st) != nil || int(st.Uid) != d.cfg.user().uid {
		return false
	}

	var cwd string
	err := asOwner(proc, func() (err error) {
		cwd, err = os.Readlink(proc + "/cwd")
		return err
	})
	if err != nil || !slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasPrefix(cwd+"/", dir) }) {
		return false
	}

	status, err := os.ReadFile(proc + "/status")
	return !errors.Is(err, fs.ErrNotExist) && !strings.Contains(string(status), "\nNoNewPrivs:\t0\n")
}

// has reports whether a process belongs to an instance, or descends from one that does.
func (i *instance) has(p procStat) bool {
	r := i.record()
	members := cgroupMembers(r.Cgroup)

	for range maxAncestors {
		if p.session == r.PID || slices.Contains(members, p.pid) || hasEnv(p.pid, marks(i.dir, i.id)) || writesTo(p.pid, outputPath(i.dir)) {
			return true
		}

		parent, err := readStat(p.ppid)
		if err != nil {
			return false
		}
		p = parent
	}
	return false
}
