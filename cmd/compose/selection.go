package compose

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// Selection is the part of a project that `compose up` or `compose run` applies. The whole project is translated first, so a
// service gets the same resources, and a volume the same owner, whichever services are selected.
type Selection struct {
	// Services are applied with those that they depend on; none stands for all. A service's name activates its profiles.
	Services []string
	// NoDeps leaves out the services that they depend on.
	NoDeps bool
	// IsForRun prepares the named services for a one-off run: they get their template, but are neither started nor changed.
	IsForRun bool
	// Scale has, by service, the numbers of containers that replace those of the files.
	Scale map[string]int
}

// Service is a service of a project's files, whether its profile is active or not.
type Service struct {
	Name, Group string
	// Image is "" for a service that has only a build.
	Image string
}

// HasTagOf reports whether a pinned image is the service's tag. It is false if the files pin the image themselves.
func (s Service) HasTagOf(pinned string) bool {
	tag, _, _ := strings.Cut(pinned, "@")
	return isSameImage(tag, s.Image)
}

// NameOf returns the name that a project has in a cluster, for the value of --project-name.
func NameOf(written string) string { return fsm.Slug(written) }

// Services returns all services of the files, by name.
func (p *Project) Services() (list []Service) {
	all := p.model.AllServices()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		list = append(list, Service{Name: name, Group: p.groupOf(all[name]), Image: all[name].Image})
	}
	return list
}

// groupOf returns the name of a service's group, without validating it.
func (p *Project) groupOf(s types.ServiceConfig) string {
	own, _ := s.Extensions[extensionKey].(map[string]any)
	suffix, _ := own["name"].(string)
	return p.Name + "-" + cmp.Or(suffix, fsm.Slug(s.Name))
}

// OutlivesDown reports whether `down -v` keeps the data of a volume, given its name in the cluster. Only a volume that the files
// declare as their own, and an anonymous one of their services, is deleted: one that has left the files may have been external.
func (p *Project) OutlivesDown(volume string) bool {
	for key, definition := range p.model.Volumes {
		if fsm.Shortened(fsm.Slug(key), maxName) == volume {
			return bool(definition.External)
		}
	}

	isDirectory := strings.HasPrefix(volume, "dir-")
	isAnonymous := slices.ContainsFunc(p.Services(), func(s Service) bool {
		return strings.HasPrefix(volume, strings.TrimPrefix(s.Group, p.Name+"-")+"-at-")
	})
	return isDirectory || !isAnonymous
}

// namedServices returns the services that the user has named; none if the whole project is meant.
func (p *Project) namedServices() []string { return cmp.Or(p.selection, &Selection{}).Services }

// withDependencies returns some services, those that they depend on, and those that build their images.
func (p *Project) withDependencies(names []string) types.Services {
	all, found := p.model.AllServices(), types.Services{}

	var visit func(name string)
	visit = func(name string) {
		s, exists := all[name]
		if _, isVisited := found[name]; isVisited || !exists {
			return
		}
		found[name] = s

		for _, other := range all {
			isBuilder := s.Build == nil && other.Build != nil && isSameImage(other.Image, s.Image)
			if s.DependsOn[other.Name].Required || isBuilder {
				visit(other.Name)
			}
		}
	}

	for _, name := range names {
		visit(name)
	}
	return found
}

// activateSelection activates the named services and those that they need, even if their profiles are off.
func (p *Project) activateSelection() {
	for name, s := range p.withDependencies(p.namedServices()) {
		p.model.Services[name] = s
		delete(p.model.DisabledServices, name)
	}
}

// withoutUnusedServices returns the project without the services that the selection does not need, and that the cluster does not
// know. Those may be alternatives, such as a demo that publishes the same ports, with which the whole project is refused.
func (p *Project) withoutUnusedServices(facts Facts) *Project {
	used := slices.Clone(p.namedServices())
	for name, s := range p.model.Services {
		if group := p.groupOf(s); facts.Groups[group] != nil || len(facts.Volumes[group]) > 0 {
			used = append(used, name)
		}
	}

	model := *p.model
	model.Services, model.DisabledServices = p.withDependencies(used), p.model.AllServices()
	maps.DeleteFunc(model.Services, func(name string, _ types.ServiceConfig) bool {
		_, isDisabled := p.model.DisabledServices[name]
		return isDisabled
	})
	for name := range model.Services {
		delete(model.DisabledServices, name)
	}

	narrowed := *p
	narrowed.model = &model
	return &narrowed
}

// applySelection reduces the result to the project's selection, if it has one.
func (t *translation) applySelection() {
	if t.selection == nil {
		return
	}

	// Docker Compose's orphans are whole services, so a policy or a cron that was added by hand is none.
	leftovers := slices.Clone(t.result.Leftovers)
	t.result.Leftovers = slices.DeleteFunc(t.result.Leftovers, func(ref fsm.Ref) bool {
		return len(t.selection.Services) > 0 || !slices.Contains(leftovers, fsm.Ref{Kind: fsm.KindGroup, Name: ref.Scope()})
	})

	if len(t.selection.Services) > 0 {
		isSelected := t.selectedServices()
		t.services = slices.DeleteFunc(t.services, func(s *service) bool { return !isSelected[s] })
		for _, s := range t.services {
			t.dropAbsentDependencies(s)
			t.prepareForRun(s)
		}
		t.dropUnselected()
	}
	t.holdStopped()
}

// selectedServices returns the named services, those that they depend on, and the owners that have yet to share a volume with them.
func (t *translation) selectedServices() map[*service]bool {
	isSelected := map[*service]bool{}

	var visit func(s *service)
	visit = func(s *service) {
		if isSelected[s] {
			return
		}
		isSelected[s] = true

		for _, other := range t.services {
			if _, isNeeded := s.DependsOn[other.Name]; isNeeded && !t.selection.NoDeps {
				visit(other)
			}
			if t.awaitsShare(s, other) && !isSelected[other] {
				t.note(t.at(s, "volumes"), "service %s is applied too, because it owns a volume that %s mounts", other.Name, s.Name)
				visit(other)
			}
		}
	}

	for _, name := range t.selection.Services {
		if s := t.service(name); s != nil {
			visit(s)
		}
	}
	return isSelected
}

// awaitsShare reports whether a guest mounts a volume that its owner does not share in the cluster yet.
func (t *translation) awaitsShare(guest, owner *service) bool {
	return slices.ContainsFunc(guest.template.Volumes, func(v fsm.VolumeMount) bool {
		isIt := func(own fsm.VolumeMount) bool { return own.Name == v.Name && own.Shared }
		isShared := t.facts.Groups[owner.group.Name] != nil && slices.ContainsFunc(t.runningTemplate(owner).Volumes, isIt)
		return v.Owner == owner.group.Name && !isShared
	})
}

// dropAbsentDependencies lets a service start although --no-deps has left out a dependency that the cluster lacks.
func (t *translation) dropAbsentDependencies(s *service) {
	present := []any{}
	for _, d := range s.group.StartAfter {
		if t.facts.Groups[d.Group] != nil || t.serviceOfGroup(d.Group) != nil {
			present = append(present, map[string]any{"group": d.Group, "until": d.Until})
		}
	}
	if len(present) < len(s.group.StartAfter) {
		t.patch(fsm.KindGroup, s, map[string]any{"startAfter": present})
	}
}

func (t *translation) serviceOfGroup(group string) *service {
	k := slices.IndexFunc(t.services, func(s *service) bool { return s.group.Name == group })
	if k < 0 {
		return nil
	}
	return t.services[k]
}

func (t *translation) isForRun(s *service) bool {
	return t.selection.IsForRun && slices.Contains(t.selection.Services, s.Name)
}

// prepareForRun keeps a service from starting or changing, if it is selected only for a one-off run. The run needs a group, so a
// service that has no containers gets an empty one. Any other keeps its group, and the run uses the new template version.
func (t *translation) prepareForRun(s *service) {
	if !t.isForRun(s) {
		return
	}

	existing := t.facts.Groups[s.group.Name]
	isIdle := existing == nil || (!HasSize(existing) && !t.runningTemplate(s).IsJob())
	t.result.Resources = slices.DeleteFunc(t.result.Resources, func(r Resource) bool {
		isKept := r.Kind == fsm.KindTemplate || (r.Kind == fsm.KindGroup && isIdle)
		return r.Scope() == s.group.Name && !isKept
	})
	if !isIdle {
		return
	}

	t.patch(fsm.KindGroup, s, emptyPatch(cmp.Or(existing, &fsm.Group{}).Labels[stoppedLabel]))
	if s.isTask { // or its own command would run beside the user's
		t.patch(fsm.KindTemplate, s, map[string]any{"runFirst": nil})
	}
}

// dropUnselected removes the resources of other services and the backup schedules, with the uploads and secrets that only they need.
func (t *translation) dropUnselected() {
	r := &t.result
	for _, resource := range r.Resources {
		if resource.Kind == fsm.KindBackupSchedule && !slices.Contains(t.facts.Resources, resource.Ref) {
			t.note(t.file, "backup schedule %s is NOT created, because services are named; an up without names creates it", resource.Name)
		}
	}

	r.Resources = slices.DeleteFunc(r.Resources, func(resource Resource) bool {
		isOfSelected := resource.Kind != fsm.KindBackupSchedule && t.serviceOfGroup(resource.Scope()) != nil
		return !isOfSelected && resource.Kind != fsm.KindACME
	})

	kept, _ := json.Marshal(r.Resources) // their fields were decoded from JSON
	isUnused := func(name string) bool { return !strings.Contains(string(kept), `"`+name+`"`) }
	r.Uploads = slices.DeleteFunc(r.Uploads, func(u Upload) bool { return isUnused(u.ID) })
	r.Secrets = slices.DeleteFunc(r.Secrets, func(s Secret) bool { return isUnused(s.Name) })
	r.Pulled = slices.DeleteFunc(r.Pulled, func(group string) bool { return t.serviceOfGroup(group) == nil })
}

// patch applies a merge patch to the template or the group of a service in the result.
func (t *translation) patch(kind string, s *service, patch map[string]any) {
	for k, r := range t.result.Resources {
		if r.Ref == (fsm.Ref{Kind: kind, Name: s.group.Name}) {
			t.result.Resources[k].Fields = client.MergePatch(r.Fields, patch)
		}
	}
}
