package fsm

import (
	"cmp"
	"fmt"
	"path"
	"reflect"
	"slices"
	"strings"
	"unicode"
)

// VolumeMount gives the instance of a group one of the group's volumes, or a shared one of another group.
type VolumeMount struct {
	// Name is the volume's name within its group. A process finds it at $PACELINE_VOLUMES/NAME.
	Name string `json:"name"`
	// Path is where a container mounts the volume. It is required for containers, and not allowed for processes.
	Path string `json:"path,omitempty"`
	// Owner is the group that has the volume, if that is another one. This group is then its guest, and runs on its node.
	Owner string `json:"owner,omitempty"`
	// Shared lets other groups mount the volume as guests.
	Shared bool `json:"shared,omitempty"`
	// Overlap lets the group's next instance start on the volume before the last one has stopped. It takes effect if
	// all volumes of both versions have it. It corrupts the files of a database.
	Overlap bool `json:"overlap,omitempty"`
	// ReadOnly keeps a container from writing to the volume.
	ReadOnly bool `json:"readOnly,omitempty"`
	// Seed is the digest of an artifact whose files are copied into a container's volume once, when that is new.
	Seed string `json:"seed,omitempty"`
	// NoCopy keeps the image's files out of a new volume, despite container.imageDefaults.
	NoCopy bool `json:"noCopy,omitempty"`
	// MayBeEmpty says that the programs empty the volume on purpose, as one of sockets. Other volumes are reported as
	// missing when they lose all their files.
	MayBeEmpty bool `json:"mayBeEmpty,omitempty"`
}

// IsGuest reports whether the volume is another group's.
func (m VolumeMount) IsGuest() bool { return m.Owner != "" }

// title names the volume of a guest mount as users do, as in "db/data".
func (m VolumeMount) title() string { return m.Owner + "/" + m.Name }

const maxMountPath = 512

// reservedMountPaths belong to the engine or hold the instance's secrets. No mount may be at, in or above one.
var reservedMountPaths = []string{"/proc", "/sys", "/dev", "/run/paceline-secrets"}

func (t *Template) validateVolumes(f *fieldErrors, level int) {
	if len(t.Volumes) == 0 {
		return
	}

	limit, collide := MaxMountedVolumes, func(a, b string) bool { return a == b }
	slashRule := "must not contain a slash; another group's volume has that group as its owner"
	if level < LevelSafeguards {
		limit, collide = MaxVolumeMounts, pathsOverlap
		slashRule = "must not contain a slash; a volume belongs to one group, and no other group can mount it"
	}
	if len(t.Volumes) > limit {
		f.add("volumes", "has %d entries, at most %d are allowed", len(t.Volumes), limit)
		return
	}
	f.check(t.Driver != DriverWebhook, "volumes", "needs the driver process or docker; machines do not run on nodes")

	for k, m := range t.Volumes {
		field := fmt.Sprintf("volumes[%d].", k)
		if strings.Contains(m.Name, "/") {
			f.add(field+"name", "%s", slashRule)
		} else {
			f.name(field+"name", m.Name)
		}
		m.validatePath(f, field+"path", t.Driver)
		m.validateOptions(f, field, t)

		for _, earlier := range t.Volumes[:k] {
			f.check(earlier.Name != m.Name, field+"name", "is used twice")
			f.check(m.Path == "" || earlier.Path == "" || !collide(m.Path, earlier.Path), field+"path", "overlaps that of another volume")
		}
	}
}

func (m VolumeMount) validatePath(f *fieldErrors, field, driver string) {
	switch {
	case driver != DriverDocker:
		f.check(m.Path == "", field, "is for containers only; a process finds the volume at $PACELINE_VOLUMES/NAME")
	case m.Path == "":
		f.add(field, "is required for a container, as in --volume data:/var/lib/data")
	default:
		f.mountPath(field, m.Path)
	}
}

func (m VolumeMount) validateOptions(f *fieldErrors, field string, t *Template) {
	const forOwner = "is for the group that owns the volume"

	if m.IsGuest() {
		f.name(field+"owner", m.Owner)
		f.check(!m.Shared, field+"shared", forOwner)
		f.check(m.Seed == "", field+"seed", forOwner)
		f.check(!m.MayBeEmpty, field+"mayBeEmpty", forOwner)
	}
	f.check(!m.ReadOnly || t.Driver == DriverDocker, field+"readOnly", "is for containers only")
	f.check(m.Seed == "" || t.Driver == DriverDocker, field+"seed", "is for containers only")
	f.check(m.Seed == "" || ValidDigest(m.Seed), field+"seed", digestRule)

	hasFixedPort := valueOr(t.Networking, Networking{}).Port != 0
	f.check(!m.Overlap || !hasFixedPort, field+"overlap", "cannot be used with a fixed port, which only one instance on the volume's node can have")
}

// mountPath checks a path in a container at which something is mounted.
func (f *fieldErrors) mountPath(field, at string) {
	switch {
	case len(at) > maxMountPath || strings.ContainsFunc(at, unicode.IsControl) || strings.Contains(at, ":"):
		f.add(field, "must be at most %d bytes, without control characters or colons; mount options are not supported", maxMountPath)
	case !path.IsAbs(at) || path.Clean(at) != at:
		f.add(field, "must be an absolute path without ., .. or a trailing slash")
	case IsReservedMountPath(at):
		f.add(field, "must not be in or above %s", strings.Join(reservedMountPaths, ", "))
	}
}

// IsReservedMountPath reports whether a path of a container is in or above one of the system's, so that no volume can be there.
func IsReservedMountPath(at string) bool {
	return slices.ContainsFunc(reservedMountPaths, func(reserved string) bool { return pathsOverlap(at, reserved) })
}

// pathsOverlap reports whether two paths are the same, or one is below the other.
func pathsOverlap(a, b string) bool {
	a = strings.TrimSuffix(a, "/") + "/"
	b = strings.TrimSuffix(b, "/") + "/"
	return strings.HasPrefix(a, b) || strings.HasPrefix(b, a)
}

// MountsOf returns the volumes of its own group that a release mounts; none if its version is gone.
func (s *State) MountsOf(r Release) []VolumeMount {
	return s.mountsWhere(r, func(m VolumeMount) bool { return !m.IsGuest() })
}

// mountChange says how some mounts would drop or remount an attached volume, or "". The set may be nil.
func (vs *VolumeSet) mountChange(mounts []VolumeMount) string {
	for _, v := range vs.Attached() {
		k := slices.IndexFunc(mounts, func(m VolumeMount) bool { return m.Name == v.Name })
		switch {
		case k < 0:
			return "does not mount volume " + vs.Title(v.Name)
		case mounts[k].Path != v.Path:
			const ofProcess = "$PACELINE_VOLUMES"
			return fmt.Sprintf("mounts volume %s at %s instead of %s", vs.Title(v.Name), cmp.Or(mounts[k].Path, ofProcess), cmp.Or(v.Path, ofProcess))
		}
	}
	return ""
}

// CheckMounts refuses a release that does not mount exactly the attached volumes of a group, and those of which it is a guest.
func (s *State) CheckMounts(group string, r Release) error {
	vs, _ := s.VolumeSets.Get(group)
	if vs == nil && s.Level() < LevelOperations {
		return nil
	}

	mounts := s.MountsOf(r)
	change := vs.mountChange(mounts)
	if change == "" && len(mounts) != len(vs.Attached()) {
		change = "mounts a volume that is not attached"
	}
	if g, exists := s.Groups.Get(group); exists && change == "" {
		change = guestChange(s.guestMountsOf(g.Release()), s.guestMountsOf(r))
	}
	if change == "" {
		return s.checkGuestMounts(group, r)
	}
	return Errorf(Conflict, "group", group, "cannot run %s, which %s", r, change).
		WithHint("deploy it with the volumes that `paceline volume list` shows, or add --change-volumes")
}

// guestChange says how some guest mounts differ from those that a group has, or "".
func guestChange(present, mounts []VolumeMount) string {
	if m, has := firstAbsent(present, mounts); has {
		return "does not mount volume " + m.title() + " where the group does"
	}
	if m, has := firstAbsent(mounts, present); has {
		return "mounts volume " + m.title() + ", unlike the group"
	}
	return ""
}

// checkSingleton refuses what would need a second instance of a group with volumes, beyond the overlap of a rollout.
func (g *Group) checkSingleton(mayOverlap bool) error {
	const why = "cannot be used with volumes, which only one instance may use at a time"

	var f fieldErrors
	f.check(g.EveryNode || g.MaxSize <= 1, "maxSize", "must be 0 or 1 for a group with volumes, which only one instance may use at a time")
	f.check(!g.EveryNode, "everyNode", why)
	f.check(len(g.Update.Canary) == 0, "update.canary", why)
	f.check(!g.Update.BlueGreen, "update.blueGreen", why)
	f.check(mayOverlap || valueOr(g.Update.MaxSurge, 0) == 0, "update.maxSurge", "must be 0 for a group with volumes: its instance stops before the next one starts")
	return f.err("group", g.Name)
}

// attachVolumes makes the attached volumes of a group those of a release that a user gives it.
// It drops or remounts one only if change is set, and deletes none.
func (tx *Tx) attachVolumes(g *Group, to Release, change bool) error {
	if tx.Level() < LevelOperations {
		return nil
	}
	old, _ := tx.VolumeSets.Get(g.Name)
	mounts := tx.MountsOf(to)
	if err := cmp.Or(tx.checkAttach(g, old, to, change), tx.checkGuestChange(g.Name, to, change)); err != nil {
		return err
	}
	if old == nil && len(mounts) == 0 {
		return nil
	}

	vs := &VolumeSet{Group: g.Name}
	if old != nil {
		vs = old.clone()
	}
	if !tx.Groups.Has(g.Name) { // the numbers of versions and rollouts may begin again
		vs.Healthy, vs.Prepared = Release{}, VolumePreparation{}
	}
	vs.Held, vs.FormerSet = "", SetName{}
	if len(vs.Volumes) == 0 && len(mounts) > 0 {
		vs.ImageUser = g.ImageUser
	}
	if len(mounts) > 0 {
		isNew := len(vs.Volumes) == 0 || !tx.Groups.Has(g.Name)
		vs.FilesByDefault = vs.FilesByDefault || (isNew && tx.Level() >= LevelSafeguards)
		vs.Template = to.Template
		vs.KeepsOwners = vs.KeepsOwners || tx.hasOwnUser(g, to)
	}

	for k := range vs.Volumes {
		vs.Volumes[k].Attached = false
	}
	for _, m := range mounts {
		if vs.indexOf(m.Name) < 0 {
			vs.Volumes = append(vs.Volumes, tx.newVolume(g.Name, m.Name))
		}
		v := &vs.Volumes[vs.indexOf(m.Name)]
		v.Attached, v.Path = true, m.Path
	}
	return tx.storeAttached(vs, old)
}

func (tx *Tx) checkAttach(g *Group, old *VolumeSet, to Release, change bool) error {
	mounts := tx.MountsOf(to)
	if len(mounts) > 0 || len(tx.guestMountsOf(to)) > 0 {
		if err := tx.checkCanMount(g, to); err != nil {
			return err
		}
	}
	if old == nil {
		return nil
	}
	if change {
		if err := tx.mayTouch("template", old.Template); err != nil {
			return err
		}
	}

	if how := old.mountChange(mounts); how != "" && !change {
		return Errorf(Conflict, "group", g.Name, "would no longer find its data: %s %s", to, how).
			WithHint("keep the volume as it is, or add --change-volumes; the data is not deleted either way")
	}
	return tx.checkReachesData(old, to)
}

// checkReachesData refuses to give a group's data to another template, unless the token covers the templates that
// may have written it. These differ after an automatic rollback.
func (tx *Tx) checkReachesData(vs *VolumeSet, to Release) error {
	stored, exists := tx.Groups.Get(vs.Group)
	switch {
	case len(vs.Volumes) == 0:
		return nil
	case !exists:
		return tx.mayTouch("template", vs.Template)
	case tx.Level() < LevelSafeguards:
		return nil
	case to.Template != stored.Template:
		return cmp.Or(tx.mayTouch("template", stored.Template), tx.mayTouch("template", vs.Template))
	case len(vs.Attached()) < len(vs.Volumes) && len(tx.MountsOf(to)) > 0: // it could mount a detached one, now or next
		return tx.mayTouch("template", vs.Template)
	}
	return nil
}

func (tx *Tx) storeAttached(vs, old *VolumeSet) error {
	switch {
	case len(vs.Volumes) > MaxVolumes:
		return Errorf(Conflict, "group", vs.Group, "would have more than %d volumes", MaxVolumes).
			WithHint("delete detached ones first; see: paceline volume list")
	case vs.Move != nil && len(vs.Volumes) != len(old.Volumes):
		return errMoving(vs)
	case !reflect.DeepEqual(vs, old):
		tx.storeVolumes(vs)
	}
	return nil
}

// releaseHold lets a held group launch again, because a user has chosen its release.
func (tx *Tx) releaseHold(group string) {
	vs, exists := tx.VolumeSets.Get(group)
	if exists && vs.Held != "" {
		tx.edit(&tx.State.VolumeSets, vs, func(vs *VolumeSet) { vs.Held, vs.HeldFor = "", nil })
	}
}

// AutoRollbackObstacle says why only a user may roll a group back to a release, or "". Another version that was healthy
// on the data, or another program that has written to it, may have converted the files, unless both are made to run side by side.
func (s *State) AutoRollbackObstacle(group string, to Release) string {
	if s.CheckMounts(group, to) != nil || s.checkKeepsShares(group, to) != nil {
		return fmt.Sprintf("%s has other volumes", to)
	}

	for _, vs := range s.MountedSets(group, to) {
		healthy := vs.HealthyOf(group)
		if !healthy.IsZero() && !healthy.SameVersion(to) && (!s.MayOverlap(healthy) || !s.MayOverlap(to)) {
			return fmt.Sprintf("%s has been healthy on the volume, and may have converted its data", healthy)
		}
	}
	return s.volumeUseObstacle(group, to)
}

// writeVolumes attaches the volumes of a group that is being written; old is nil for a new one.
func (c PutGroup) writeVolumes(tx *Tx, g, old *Group) error {
	isNewVersion := old == nil || !g.Release().SameVersion(old.Release())
	if isNewVersion || c.ChangeVolumes {
		return tx.attachVolumes(g, g.Release(), c.ChangeVolumes)
	}

	if tx.mountsVolumes(g.Name, g.Release()) {
		return tx.checkCanMount(g, g.Release())
	}
	return nil
}
