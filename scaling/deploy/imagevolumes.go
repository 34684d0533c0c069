package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// TemporaryPathsField is the field that the refusal of an image's VOLUME names, and by which clients recognize it.
const TemporaryPathsField = "container.temporaryPaths"

// ImageVolumes decides what becomes of the VOLUME paths of a template's image. It acts on what the nodes know already;
// a node refuses to launch an image with a VOLUME that it has missed.
type ImageVolumes struct {
	State *fsm.State
	// Groups are those that will run the template, as the request leaves them.
	Groups []fsm.Group
	// MayDrop says that the request may change volumes, and so drops one that the image does not declare, or adds one to
	// a group that serves.
	MayDrop bool
	// Declared returns the VOLUME paths of the image, if a node knows them. It is called at most once.
	Declared func() (paths []string, isKnown bool)
}

// Add mounts a volume at each VOLUME that a template does not cover, and returns the paths whose volume is not attached
// yet. It refuses a path at which the groups cannot have one.
func (v ImageVolumes) Add(t *fsm.Template) (added []string, _ error) {
	if !v.concerns(t) {
		return nil, nil
	}

	isGivenUp := func(m fsm.VolumeMount) bool {
		return fsm.IsImageVolume(m.Name, m.Path) && slices.Contains(t.ContainerOrDefault().TemporaryPaths, m.Path)
	}
	t.Volumes = slices.DeleteFunc(slices.Clone(t.Volumes), isGivenUp)

	// Attached volumes stay also if no node responds, so that a file which omits them has an empty plan.
	kept := t.UnmountedVolumes(v.attachedPaths(t))
	next := withImageVolumes(t, kept)
	if !v.MayDrop && v.isRunning(next) { // a node has checked this very version
		*t = *next
		return nil, nil
	}

	declared, isKnown := v.Declared()
	if isKnown && v.MayDrop {
		kept = slices.DeleteFunc(kept, func(at string) bool { return !slices.Contains(declared, at) })
	}

	missing := withImageVolumes(t, kept).UnmountedVolumes(declared)
	for _, at := range missing {
		if err := v.refusal(withImageVolumes(t, slices.Concat(kept, added)), at, missing); err != nil {
			return nil, err
		}
		added = append(added, at)
	}

	*t = *withImageVolumes(t, slices.Concat(kept, added))
	return added, nil
}

// concerns reports whether the rule applies. A template with requireVolumes comes with its own volumes.
func (v ImageVolumes) concerns(t *fsm.Template) bool {
	keeps := func(g fsm.Group) bool { return v.State.KeepsImageVolumes(g.Name, t) }
	isExempt := t.Driver != fsm.DriverDocker || t.IsJob() || t.ContainerOrDefault().RequireVolumes
	return !isExempt && slices.ContainsFunc(v.Groups, keeps)
}

// attachedPaths returns the paths of the groups' volumes that an image has brought, and whose names a template does not use.
func (v ImageVolumes) attachedPaths(t *fsm.Template) (paths []string) {
	for _, g := range v.Groups {
		set, _ := v.State.VolumeSets.Get(g.Name)
		for _, attached := range set.Attached() {
			isNamed := slices.ContainsFunc(t.Volumes, func(m fsm.VolumeMount) bool { return m.Name == attached.Name })
			if fsm.IsImageVolume(attached.Name, attached.Path) && !isNamed && !slices.Contains(paths, attached.Path) {
				paths = append(paths, attached.Path)
			}
		}
	}
	return paths
}

// isRunning reports whether each group has a healthy instance of a version that equals a template.
func (v ImageVolumes) isRunning(t *fsm.Template) bool {
	lacksIt := func(g fsm.Group) bool {
		for _, i := range v.State.InstancesOf(g.Name) {
			version, err := v.State.TemplateAt(i.Release().Template, i.Release().Version)
			if i.Serves() && err == nil && len(fsm.CompareTemplates(version, t)) == 0 {
				return false
			}
		}
		return true
	}
	return !slices.ContainsFunc(v.Groups, lacksIt)
}

// refusal returns why the groups cannot get a volume at one of the missing paths, or nil.
func (v ImageVolumes) refusal(t *fsm.Template, at string, missing []string) error {
	for _, g := range v.Groups {
		why, remedy := t.ImageVolumeObstacle(at), "mount a volume at exactly that path"
		switch {
		case !v.State.KeepsImageVolumes(g.Name, t):
			why, remedy = "it has run without one, and shares its template with a newer group", "give each group a template of its own"
		case g.EveryNode:
			why, remedy = "it runs on every node", "run one instance"
		case g.MaxSize > 1:
			why, remedy = fmt.Sprintf("it may have %d instances", g.MaxSize), "run one instance: --min 1 --max 1"
		case !g.CanHaveVolumes():
			why, remedy = "its rollouts run a second instance", "use no canary, blue-green or surge"
		case why == "" && !v.MayDrop && v.serves(g):
			why, remedy = "its running version has none, and could not be rolled back to automatically", "add --change-volumes"
		case why == "":
			continue
		}

		err := fsm.Errorf(fsm.Conflict, "group", g.Name,
			"would lose the files in its image's VOLUME %q with each instance, and it cannot get a volume, because %s", at, why)
		err.Fields = []fsm.FieldError{{Field: TemporaryPathsField, Message: "does not have that path"}}
		return err.WithHint("to keep them, %s; if they need not last, add %s (%s in a file, below x-paceline.template for Compose)",
			remedy, t.ContainerOrDefault().TemporaryFlags(missing...), TemporaryPathsField)
	}
	return nil
}

// serves reports whether a group has a healthy instance.
func (v ImageVolumes) serves(g fsm.Group) bool {
	for _, i := range v.State.InstancesOf(g.Name) {
		if i.Serves() {
			return true
		}
	}
	return false
}

// withImageVolumes returns a copy of a template with a volume at each path. They are sorted, so that the same request
// makes the same version whenever each path was found.
func withImageVolumes(t *fsm.Template, paths []string) *fsm.Template {
	next := *t
	next.Volumes = slices.Clone(t.Volumes)
	for _, at := range slices.Sorted(slices.Values(paths)) {
		isDatabase := slices.Contains(DatabaseVolumes(t.Image), at) // any other path may be a cache
		next.Volumes = append(next.Volumes, fsm.VolumeMount{Name: fsm.ImageVolumeName(at), Path: at, MayBeEmpty: !isDatabase})
	}
	if len(next.Volumes) == 0 {
		next.Volumes = nil
	}
	return &next
}

// ImageVolumeNotes tells the user of the volumes that a group gets at some paths, and how to give them up. The template may be nil.
func ImageVolumeNotes(group string, t *fsm.Template, added []string) []string {
	if len(added) == 0 {
		return nil
	}

	var paths, volumes []string
	for _, at := range added {
		paths = append(paths, strconv.Quote(at))
		volumes = append(volumes, group+"/"+fsm.ImageVolumeName(at))
	}

	flags := cmp.Or(t, &fsm.Template{}).ContainerOrDefault().TemporaryFlags(added...)
	return []string{fmt.Sprintf("the image declares VOLUME %s, so the group keeps it in volume %s, and stays on one node with one instance; "+
		"if the files need not last, deploy with: %s --change-volumes", strings.Join(paths, " and "), strings.Join(volumes, " and "), flags)}
}
