package compose

import (
	"maps"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// attachVolumes gives each volume to one group, and makes the others its guests.
func (t *translation) attachVolumes(volumes []*source) {
	titles := map[string]string{}
	for _, v := range volumes {
		if other := titles[v.volume]; other != "" {
			t.refuse(v.mounts[0].at, "rename one of them", "%s and %s would both be the volume %s", other, v.title, v.volume)
		}
		titles[v.volume] = v.title

		owner := t.ownerOf(v)
		if len(v.mounts) > 1 && v.local == nil && len(t.holdersOf(v.volume)) == 0 {
			t.note(v.mounts[0].at, "%s gets its first files only from the image of service %s; x-paceline.owners chooses another", v.title, owner.Name)
		}
		for k := range v.mounts {
			t.attach(v, k, owner)
		}
	}

	for _, s := range t.services {
		// The order of the services must not make a new version.
		slices.SortFunc(s.template.Volumes, func(a, b fsm.VolumeMount) int { return strings.Compare(a.Path, b.Path) })
		slices.SortFunc(s.template.Files, func(a, b fsm.FileMount) int { return strings.Compare(a.Path, b.Path) })
		t.checkVolumeUser(s)
	}
}

func (t *translation) attach(v *source, k int, owner *service) {
	m := v.mounts[k]
	if slices.ContainsFunc(v.mounts[:k], func(earlier mount) bool { return earlier.service == m.service }) {
		t.refuse(m.at, "mount it once, or define a volume for each path", "service %s mounts %s twice", m.service.Name, v.title)
		return
	}

	attached := fsm.VolumeMount{Name: v.volume, Path: m.target, ReadOnly: m.readOnly, Overlap: m.service.extension.Overlap}
	if m.service == owner {
		attached.Seed = v.seed
		attached.NoCopy = m.noCopy && v.seed == ""
		attached.Shared = len(v.mounts) > 1 || t.hasOtherGuests(owner, v.volume)

		// A directory for sockets, an inbox, or an image's /tmp is emptied in its normal use.
		attached.MayBeEmpty = (attached.Shared || v.local != nil || m.isOfImage) && !slices.ContainsFunc(v.mounts, mount.holdsDatabase)
	} else {
		attached.Owner = owner.group.Name
	}
	m.service.template.Volumes = append(m.service.template.Volumes, attached)
}

// hasOtherGuests reports whether a group of the cluster mounts a volume, such as that of a service that has left the file.
func (t *translation) hasOtherGuests(owner *service, volume string) bool {
	isGuest := func(v fsm.VolumeMount) bool { return v.Owner == owner.group.Name && v.Name == volume }
	for _, g := range t.facts.Groups {
		if running := t.facts.Templates[g.Template]; running != nil && slices.ContainsFunc(running.Volumes, isGuest) {
			return true
		}
	}
	return false
}

func (t *translation) checkVolumeUser(s *service) {
	switch at := t.at(s, "volumes"); {
	case len(s.template.Volumes) == 0:
		if s.extension.Overlap {
			t.note(t.at(s, extensionKey, "overlap"), "x-paceline.overlap has no effect without a volume")
		}
	case s.hasReplicas():
		t.refuse(at, "run one replica, or keep its data in another service", "service %s has a volume, which is on one node, and several replicas", s.Name)
	default:
		isNews := len(t.knownTemplate(s).Volumes) < len(s.template.Volumes)
		isShared := slices.ContainsFunc(s.template.Volumes, func(v fsm.VolumeMount) bool { return v.Owner != "" })
		t.introduce(isNews, at, "a volume is on one node, with all services that mount it, and is not replicated; it has none of Docker Compose's data")
		if s.User != "" || isShared {
			t.introduce(isNews, at, "a new volume without files belongs to the container's user; unless that is root, other users cannot open it, or only read a shared one")
		}
		if s.Hostname == "" {
			t.explain(at, "without hostname, a container with a volume has its group's name as its host name")
		}
	}
}

// ownerOf returns the service whose group has a volume. The data is found by that group's name, so it stays the owner.
func (t *translation) ownerOf(v *source) *service {
	at, holders := v.mounts[0].at, t.holdersOf(v.volume)

	if name, isChosen := t.extension.Owners[v.volume]; isChosen {
		chosen, at := t.service(name), t.documents.at(extensionKey, "owners", v.volume)
		if !slices.ContainsFunc(v.mounts, func(m mount) bool { return m.service == chosen }) {
			t.refuse(at, "name one that does", "service %s does not mount %s", name, v.title)
			return v.mounts[0].service
		}
		if len(holders) > 0 && !slices.Contains(holders, chosen.group.Name) {
			t.note(at, "%s starts EMPTY; its earlier data stays in volume %s/%s", v.title, holders[0], v.volume)
		}
		return chosen
	}
	if len(holders) == 0 {
		return v.mounts[0].service
	}

	for _, m := range v.mounts {
		if m.service.group.Name == holders[0] {
			return m.service
		}
	}

	first := v.mounts[0].service
	t.refuse(at, "if that was this service, keep the group with x-paceline: {name: "+strings.TrimPrefix(holders[0], t.Name+"-")+"} in the service; "+
		"to start empty, add x-paceline: {owners: {"+v.volume+": "+first.Name+"}} at the top",
		"the data of %s belongs to group %s, which would no longer mount it", v.title, holders[0])
	return first
}

// holdersOf returns the groups of the project that have a volume of a name, first the one that uses it.
func (t *translation) holdersOf(volume string) (holders []string) {
	for _, group := range slices.Sorted(maps.Keys(t.facts.Volumes)) {
		living := t.facts.Groups[group]
		if !t.mayBeOurs(group) || !slices.Contains(t.facts.Volumes[group], volume) {
			continue
		}

		running := t.facts.Templates[group]
		isOwn := func(v fsm.VolumeMount) bool { return v.Name == volume && v.Owner == "" }
		if living != nil && running != nil && slices.ContainsFunc(running.Volumes, isOwn) {
			holders = slices.Insert(holders, 0, group)
		} else {
			holders = append(holders, group)
		}
	}
	return holders
}

// mayBeOurs reports whether a group is, or may have been, one of the project. A deleted one is known only by its name.
func (t *translation) mayBeOurs(group string) bool {
	if living := t.facts.Groups[group]; living != nil {
		return living.Project == t.Name
	}

	for _, g := range t.facts.Groups {
		if len(g.Project) > len(t.Name) && strings.HasPrefix(group, g.Project+"-") {
			return false
		}
	}
	return strings.HasPrefix(group, t.Name+"-")
}
