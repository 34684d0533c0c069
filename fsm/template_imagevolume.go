package fsm

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm/frozen"
)

// maxTemporaryPaths is as many VOLUME paths as a node reads of an image.
const maxTemporaryPaths = 32

// ImageVolumeName returns the name of the volume that a group gets for a VOLUME of its image, such as at-var-lib-mysql.
func ImageVolumeName(at string) string { return Shortened(Slug("at-"+at), maxName) }

// IsImageVolume reports whether a volume has the name that a VOLUME at its path gets.
func IsImageVolume(name, at string) bool { return at != "" && name == ImageVolumeName(at) }

// UnmountedVolumes returns the VOLUME paths of an image whose files a container would lose, and that are not called temporary.
// Only a mount at the very path counts: the engine makes an anonymous volume also inside another mount.
func (t *Template) UnmountedVolumes(declared []string) []string {
	covered := slices.Concat(t.MountPaths(), t.ContainerOrDefault().TemporaryPaths)
	return slices.DeleteFunc(slices.Clone(declared), func(at string) bool { return slices.Contains(covered, at) || IsReservedMountPath(at) })
}

// ImageVolumeObstacle says why a template cannot get a volume for a VOLUME of its image, or "".
func (t *Template) ImageVolumeObstacle(at string) string {
	var f fieldErrors
	if f.mountPath("path", at); f.err("template", t.Name) != nil {
		return "nothing can be mounted at such a path"
	}

	// A volume inside a mount would hide its files, and a mount inside a volume needs a node that allows root.
	for _, mounted := range t.MountPaths() {
		if pathsOverlap(at, mounted) {
			return frozen.Sprintf("it would overlap the mount at %q", mounted)
		}
	}

	name := ImageVolumeName(at)
	switch {
	case slices.ContainsFunc(t.Volumes, func(m VolumeMount) bool { return m.Name == name }):
		return "another volume has the name " + name
	case slices.ContainsFunc(t.Volumes, func(m VolumeMount) bool { return m.Overlap }):
		return "its other volumes let two instances overlap"
	}
	return ""
}

// validateTemporaryPaths accepts more than a mount does: an image may declare a path such as /data:/data by mistake.
func (c *Container) validateTemporaryPaths(f *fieldErrors) {
	if len(c.TemporaryPaths) > maxTemporaryPaths {
		f.add("container.temporaryPaths", "has %d entries, at most %d are allowed", len(c.TemporaryPaths), maxTemporaryPaths)
		return
	}

	for k, at := range c.TemporaryPaths {
		field := fmt.Sprintf("container.temporaryPaths[%d]", k)
		f.check(len(at) <= maxMountPath, field, "must be at most %d bytes", maxMountPath)
		f.check(path.IsAbs(at) && path.Clean(at) == at, field, "must be an absolute path without ., .. or a trailing slash")
		f.check(!slices.Contains(c.TemporaryPaths[:k], at), field, "is named twice")
	}
}

// KeepsImageVolumes returns the [Group.KeepsImageVolumes] that a group has once it is written with a template. The group need not exist.
func (s *State) KeepsImageVolumes(group string, t *Template) bool {
	old, exists := s.Groups.Get(group)
	switch {
	case exists && old.KeepsImageVolumes:
		return true
	case s.Level() < LevelDefaults || t.Driver != DriverDocker || t.CopyOf != "":
		return false
	case !exists:
		return true
	}

	running, err := s.TemplateAt(old.Template, old.Version)
	return err == nil && running.Driver != DriverDocker
}

// keepsImageVolumesOf returns [Group.KeepsImageVolumes] for a group that is being written.
func (tx *Tx) keepsImageVolumesOf(g *Group) bool {
	t, err := tx.TemplateAt(g.Template, g.Version)
	return err == nil && tx.KeepsImageVolumes(g.Name, t)
}

// CanHaveVolumes reports whether a group's size and rollouts keep it to one instance at a time.
func (g *Group) CanHaveVolumes() bool { return g.checkSingleton(false) == nil }

// checkCanMount refuses a group that needs more instances than the volumes of a release allow. If an image has brought
// them all, the user may not know of them, so the error says how to give them up.
func (s *State) checkCanMount(g *Group, r Release) error {
	err := g.checkSingleton(s.MayOverlap(r))
	refusal, isRefused := errors.AsType[*Error](err)
	mounts := s.MountsOf(r)
	isChosen := func(m VolumeMount) bool { return !IsImageVolume(m.Name, m.Path) }
	if !isRefused || !g.KeepsImageVolumes || len(mounts) == 0 || slices.ContainsFunc(mounts, isChosen) {
		return err
	}

	var paths []string
	for _, m := range mounts {
		paths = append(paths, m.Path)
	}
	t, _ := s.TemplateAt(r.Template, r.Version) // it has mounts, so it exists
	return refusal.WithHint("the group keeps the files of its image's VOLUME; if they need not last, deploy with: %s --change-volumes",
		t.ContainerOrDefault().TemporaryFlags(paths...))
}

// TemporaryFlags returns the flags that call further paths temporary. They repeat the present ones, because the flag replaces all.
func (c Container) TemporaryFlags(further ...string) string {
	var flags []string
	for _, at := range slices.Concat(c.TemporaryPaths, further) {
		flags = append(flags, "--temporary-path "+PathInHint(at))
	}
	return strings.Join(flags, " ")
}

var plainPathPattern = newLazyPattern(`^[\w/.:@+-]+$`)

// PathInHint returns a path for a command that users paste, or a placeholder if a shell could read more into it.
func PathInHint(at string) string {
	if plainPathPattern.MatchString(at) {
		return at
	}
	return "PATH"
}
