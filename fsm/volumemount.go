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

// VolumeMount gives the instance of a group one of the group's volumes.
type VolumeMount struct {
	// Name is the volume's name within its group. A process finds it at $PACELINE_VOLUMES/NAME.
	Name string `json:"name"`
	// Path is where a container mounts the volume. It is required for containers, and not allowed for processes.
	Path string `json:"path,omitempty"`
}

const maxMountPath = 512

// reservedMountPaths belong to the engine or hold the instance's secrets. No volume may be at, in or above one.
var reservedMountPaths = []string{"/proc", "/sys", "/dev", "/run/paceline-secrets"}

func (t *Template) validateVolumes(f *fieldErrors) {
	if len(t.Volumes) == 0 {
		return
	}
	if len(t.Volumes) > MaxVolumeMounts {
		f.add("volumes", "has %d entries, at most %d are allowed", len(t.Volumes), MaxVolumeMounts)
		return
	}
	f.check(t.Driver != DriverWebhook, "volumes", "needs the driver process or docker; machines do not run on nodes")

	for k, m := range t.Volumes {
		field := fmt.Sprintf("volumes[%d].", k)
		if strings.Contains(m.Name, "/") {
			f.add(field+"name", "must not contain a slash; a volume belongs to one group, and no other group can mount it")
		} else {
			f.name(field+"name", m.Name)
		}
		m.validatePath(f, field+"path", t.Driver)

		for _, earlier := range t.Volumes[:k] {
			f.check(earlier.Name != m.Name, field+"name", "is used twice")
			f.check(m.Path == "" || earlier.Path == "" || !pathsOverlap(m.Path, earlier.Path), field+"path", "overlaps that of another volume")
		}
	}
}

func (m VolumeMount) validatePath(f *fieldErrors, field, driver string) {
	isReserved := func(reserved string) bool { return pathsOverlap(m.Path, reserved) }

	switch {
	case driver != DriverDocker:
		f.check(m.Path == "", field, "is for containers only; a process finds the volume at $PACELINE_VOLUMES/NAME")
	case m.Path == "":
		f.add(field, "is required for a container, as in --volume data:/var/lib/data")
	case len(m.Path) > maxMountPath || strings.ContainsFunc(m.Path, unicode.IsControl) || strings.Contains(m.Path, ":"):
		f.add(field, "must be at most %d bytes, without control characters or colons; mount options are not supported", maxMountPath)
	case !path.IsAbs(m.Path) || path.Clean(m.Path) != m.Path:
		f.add(field, "must be an absolute path without ., .. or a trailing slash")
	case slices.ContainsFunc(reservedMountPaths, isReserved):
		f.add(field, "must not be in or above %s", strings.Join(reservedMountPaths, ", "))
	}
}

// pathsOverlap reports whether two paths are the same, or one is below the other.
func pathsOverlap(a, b string) bool {
	a = strings.TrimSuffix(a, "/") + "/"
	b = strings.TrimSuffix(b, "/") + "/"
	return strings.HasPrefix(a, b) || strings.HasPrefix(b, a)
}

// MountsOf returns the volumes that a release mounts; none if its version is gone.
func (s *State) MountsOf(r Release) []VolumeMount {
	t, err := s.TemplateAt(r.Template, r.Version)
	if err != nil {
		return nil
	}
	return t.Volumes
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

// CheckMounts refuses a release that does not mount exactly the attached volumes of a group.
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
	if change == "" {
		return nil
	}
	return Errorf(Conflict, "group", group, "cannot run %s, which %s", r, change).
		WithHint("deploy it with the volumes that `paceline volume list` shows, or add --change-volumes")
}

// checkSingleton refuses what would need a second instance of a group with volumes.
func (g *Group) checkSingleton() error {
	const why = "cannot be used with volumes, which only one instance may use at a time"

	var f fieldErrors
	f.check(g.EveryNode || g.MaxSize <= 1, "maxSize", "must be 0 or 1 for a group with volumes, which only one instance may use at a time")
	f.check(!g.EveryNode, "everyNode", why)
	f.check(len(g.Update.Canary) == 0, "update.canary", why)
	f.check(!g.Update.BlueGreen, "update.blueGreen", why)
	f.check(valueOr(g.Update.MaxSurge, 0) == 0, "update.maxSurge", "must be 0 for a group with volumes: its instance stops before the next one starts")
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
	if old == nil && len(mounts) == 0 {
		return nil
	}
	if err := tx.checkAttach(g, old, to, change); err != nil {
		return err
	}

	vs := &VolumeSet{Group: g.Name}
	if old != nil {
		vs = old.clone()
	}
	if !tx.Groups.Has(g.Name) { // the numbers of versions and rollouts may begin again
		vs.Healthy, vs.Prepared = Release{}, VolumePreparation{}
	}
	vs.Held = ""
	if len(mounts) > 0 {
		isNew := len(vs.Volumes) == 0 || !tx.Groups.Has(g.Name)
		vs.FilesByDefault = vs.FilesByDefault || (isNew && tx.Level() >= LevelSafeguards)
		vs.Template = to.Template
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
	if len(mounts) > 0 {
		if err := g.checkSingleton(); err != nil {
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
		edit(tx, &tx.State.VolumeSets, vs, func(vs *VolumeSet) { vs.Held, vs.HeldFor = "", nil })
	}
}

// AutoRollbackObstacle says why only a user may roll a group back to a release, or "". Another
// version that was healthy on the data may have converted the files.
func (s *State) AutoRollbackObstacle(group string, to Release) string {
	vs, exists := s.VolumeSets.Get(group)
	switch {
	case s.CheckMounts(group, to) != nil:
		return fmt.Sprintf("%s has other volumes", to)
	case exists && len(vs.Attached()) > 0 && !vs.Healthy.IsZero() && !vs.Healthy.SameVersion(to):
		return fmt.Sprintf("%s has been healthy on the volume, and may have converted its data", vs.Healthy)
	}
	return ""
}

// writeVolumes attaches the volumes of a group that is being written; old is nil for a new one.
func (c PutGroup) writeVolumes(tx *Tx, g, old *Group) error {
	isNewVersion := old == nil || !g.Release().SameVersion(old.Release())
	if isNewVersion || c.ChangeVolumes {
		return tx.attachVolumes(g, g.Release(), c.ChangeVolumes)
	}

	if tx.VolumeSets.Has(g.Name) && len(tx.MountsOf(g.Release())) > 0 {
		return g.checkSingleton()
	}
	return nil
}
