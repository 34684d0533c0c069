package compose

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

// requireVolumes has the nodes refuse a container that would lose the files of a VOLUME. Only they are sure to see the image.
func (t *translation) requireVolumes(s *service) {
	declared, isKnown := t.facts.ImageVolumes[cmp.Or(s.template.Artifact, s.Image)]
	_, isScaled := t.scaleOf(s)
	running := t.runningTemplate(s)
	keepsImage := t.facts.Groups[s.group.Name] != nil && running.Image == s.template.Image
	if s.template.Artifact != "" && len(declared) > 0 && !s.hasReplicas() { // a build's digest is not known yet, and its VOLUME may be new
		keepsImage = false
	}

	switch {
	case s.choosesRequireVolumes():
		s.template.Container.RequireVolumes = s.extension.Template.ContainerOrDefault().RequireVolumes
		t.checkOptOut(s)
	case isScaled && keepsImage: // a change of the template would replace the running containers
		s.template.Container.RequireVolumes = running.ContainerOrDefault().RequireVolumes
	case !s.hasReplicas() && (!s.isTask || t.lendsVolumes(s)):
		s.template.Container.RequireVolumes = true
	}

	mayLoseFiles := !s.template.Container.RequireVolumes && (!isKnown || len(declared) > 0)
	if mayLoseFiles && !t.keepsImageVolumes(s) && !s.choosesRequireVolumes() {
		t.note(t.at(s), "a one-off service, or one with several replicas, gets no volume for a VOLUME of its image: what it writes there is lost with each container")
	}

	if !s.template.Container.RequireVolumes || s.template.Image == "" {
		return
	}
	t.result.Pulled = append(t.result.Pulled, s.group.Name)

	_, isOnNodes := t.facts.UnmountedVolumes[s.group.Name]
	wasTask := running.RunFirst != nil && running.RunFirst.OwnCommand
	ranUnchecked := t.facts.Groups[s.group.Name] != nil && !wasTask && !running.ContainerOrDefault().RequireVolumes
	if !isOnNodes && ranUnchecked { // once the template has the field, reviewImageVolume would trust it
		t.review("group %s may have files at a VOLUME of its image, and would get a new volume without them", s.group.Name)
	}
	if !isOnNodes && !isKnown && !isDatabaseImage(s.template.Image) {
		t.explain(t.at(s, "image"), "if this image declares a VOLUME that is not mounted, its first start is refused; apply --wait then adds a volume")
	}
}

// temporaryRemedy says how a service gives up the files at a VOLUME.
const temporaryRemedy = "if the files need not last, list the path in tmpfs, or in x-paceline.template." + deploy.TemporaryPathsField

// keepsImageVolumes reports whether the nodes check a service's VOLUME paths also without requireVolumes.
func (t *translation) keepsImageVolumes(s *service) bool {
	stored := t.facts.Groups[s.group.Name]
	return !s.isTask && (stored == nil || stored.KeepsImageVolumes)
}

// checkOptOut refuses a requireVolumes: false that the cluster would overrule.
func (t *translation) checkOptOut(s *service) {
	if !s.template.Container.RequireVolumes && t.keepsImageVolumes(s) {
		t.refuse(t.at(s, "x-paceline"), "remove it; "+temporaryRemedy, "requireVolumes: false does not give up the files at a VOLUME of service %s", s.Name)
	}
}

// checkBuiltReplicas refuses replicas that would lose the files at a VOLUME of a built image. The API cannot, because it
// plans before the upload.
func (t *translation) checkBuiltReplicas() {
	for _, s := range t.services {
		if s.template.Artifact == "" || !s.hasReplicas() || !t.keepsImageVolumes(s) {
			continue
		}

		extension := cmp.Or(s.extension.Template, &fsm.Template{})
		for _, at := range extension.UnmountedVolumes(s.template.UnmountedVolumes(t.declaredVolumes(s))) {
			t.refuse(t.at(s), "run one replica; "+temporaryRemedy, "service %s has several replicas, and would lose the files in its image's VOLUME %q", s.Name, at)
		}
	}
}

func (s *service) choosesRequireVolumes() bool {
	return s.extension.written.object("template").object("container")["requireVolumes"] != nil
}

func (s *service) hasReplicas() bool { return s.group.MaxSize > 1 || s.group.EveryNode }

// lendsVolumes reports whether another service has a service in its volumes_from.
func (t *translation) lendsVolumes(s *service) bool {
	isIt := func(written string) bool { return written == s.Name || strings.HasPrefix(written, s.Name+":") }
	return slices.ContainsFunc(t.services, func(other *service) bool { return slices.ContainsFunc(other.VolumesFrom, isIt) })
}

// imageVolumes returns the paths at which Docker Compose keeps a service's files although its file does not say so.
func (t *translation) imageVolumes(s *service) (targets []string) {
	if s.template.Container.RequireVolumes {
		targets = slices.Concat(t.declaredVolumes(s), t.facts.UnmountedVolumes[s.group.Name])
	} else if s.choosesRequireVolumes() || s.hasReplicas() { // dropping one still needs --change-volumes
		return nil
	}

	for _, v := range t.runningTemplate(s).Volumes {
		if v.Owner == "" && v.Name == anonymousName(s, v.Path) {
			targets = append(targets, v.Path)
		}
	}
	temporary := cmp.Or(s.extension.Template, &fsm.Template{}).ContainerOrDefault().TemporaryPaths
	return slices.DeleteFunc(targets, func(at string) bool { return fsm.IsReservedMountPath(at) || slices.Contains(temporary, at) })
}

// reviewImageVolume looks for files that a running group has where it gets a volume: in an outer volume, or in a
// container that was launched without the nodes' check.
func (t *translation) reviewImageVolume(s *service, target string) {
	running := t.runningTemplate(s)
	isIt := func(v fsm.VolumeMount) bool { return v.Path == target }
	isUsed := func(group string) bool {
		return t.facts.Groups[group] != nil && !slices.Contains(t.facts.Created, group)
	}
	hasFiles := func(v fsm.VolumeMount) bool {
		return strings.HasPrefix(target, v.Path+"/") && isUsed(cmp.Or(v.Owner, s.group.Name))
	}

	ranUnchecked := isUsed(s.group.Name) && !running.ContainerOrDefault().RequireVolumes
	if !slices.ContainsFunc(running.Volumes, isIt) && (ranUnchecked || slices.ContainsFunc(running.Volumes, hasFiles)) {
		t.review("group %s would get a new volume for its image's VOLUME %q, without any files that it has there now", s.group.Name, target)
	}
}

// declaredVolumes returns the paths that a service's image declares as VOLUME, as far as they are known without the nodes.
// The user's copy of a tag, or the list of databases, may be wrong about a pinned image, so neither changes a running group.
func (t *translation) declaredVolumes(s *service) (targets []string) {
	if s.template.Artifact == "" && t.facts.Groups[s.group.Name] != nil {
		return nil
	}
	if targets = deploy.DatabaseVolumes(s.template.Image); targets != nil {
		return targets
	}

	for _, target := range t.facts.ImageVolumes[cmp.Or(s.template.Artifact, s.Image)] {
		targets = append(targets, path.Clean("/"+target))
	}
	return targets
}

// IsAsApplied reports whether a plan of a project that was just applied finds no change since, except that the groups
// whose images were refused may have been rolled back.
func IsAsApplied(planned []fsm.PlanItem, refused []string) bool {
	isSetting := func(d fsm.Difference) bool { return d.Field != "version" }
	return !slices.ContainsFunc(planned, func(i fsm.PlanItem) bool {
		isRolledBack := i.Kind == fsm.KindGroup && i.Result == fsm.PlanChanged && slices.Contains(refused, i.Name) && !slices.ContainsFunc(i.Changes, isSetting)
		return i.Result != fsm.PlanUnchanged && i.Result != fsm.PlanKept && !isRolledBack
	})
}

// isDatabaseImage reports whether an image is that of a well-known database.
func isDatabaseImage(image string) bool { return deploy.DatabaseVolumes(image) != nil }

// holdsDatabase reports whether a mount has the files of a well-known database.
func (m mount) holdsDatabase() bool {
	return slices.ContainsFunc(deploy.DatabaseVolumes(m.service.template.Image), func(dir string) bool { return m.target == dir || m.target == dir+"/data" })
}
