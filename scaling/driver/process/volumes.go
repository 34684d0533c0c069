//go:build linux

package process

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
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
	if d.refusal != nil {
		return d.refusal
	}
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
		if !slices.Contains(s.Expand, name) { // those are expanded later, and only once
			s.Environment[name] = expandVolumes(value, s.Mounts.Dir)
		}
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
	known := d.instancesOn(volumes)
	for _, i := range known {
		users = append(users, i.id)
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
// Nothing else finds one without a lineage that has left its session and overwritten its environment,
// or one whose record was deleted. They are not killed, because they may be another program's.
func (d *Driver) strays(volumes []driver.Volume, known []*instance) (found []string) {
	dirs := resolvedDirs(volumes)
	for _, pid := range pids() {
		if !d.isStartedLikeInstance(pid) || !worksIn(pid, dirs) {
			continue
		}

		p, err := readStat(pid)
		if err == nil && p.alive() && !slices.ContainsFunc(known, func(i *instance) bool { return i.has(p) }) {
			found = append(found, fmt.Sprintf("process %d", pid))
		}
	}
	return found
}

// resolvedDirs returns the directories of volumes without links, each with a slash at its end.
func resolvedDirs(volumes []driver.Volume) (dirs []string) {
	for _, v := range volumes {
		dir, err := filepath.EvalSymlinks(v.Dir)
		if err == nil {
			dirs = append(dirs, dir+"/")
		}
	}
	return dirs
}

// has reports whether a process belongs to an instance, or descends from one that does.
func (i *instance) has(p procStat) bool {
	isMember := i.membership()
	for range maxAncestors {
		if isMember(p) {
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
