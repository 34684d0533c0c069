package fsm

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/zeebo/xxh3"
)

// VolumeGuest is what the rollouts of a guest need to remember about an owner's volumes. It does not make the group a
// guest, and a new guest has none.
type VolumeGuest struct {
	Group string `json:"group"`
	// Healthy is the last release that was healthy with write access to the data.
	Healthy Release `json:"healthy,omitzero"`
	// Prepared is the last release whose program Node has tried to fetch.
	Prepared VolumePreparation `json:"prepared,omitzero"`
	Node     string            `json:"node,omitempty"`
}

func (vs *VolumeSet) guest(group string) VolumeGuest {
	k := slices.IndexFunc(vs.Guests, func(g VolumeGuest) bool { return g.Group == group })
	if k < 0 {
		return VolumeGuest{Group: group}
	}
	return vs.Guests[k]
}

func (tx *Tx) storeGuest(vs *VolumeSet, guest VolumeGuest) {
	if vs.guest(guest.Group) != guest {
		tx.edit(&tx.State.VolumeSets, vs, func(vs *VolumeSet) { vs.Guests = append(vs.guestsExcept(guest.Group), guest) })
	}
}

func (vs *VolumeSet) guestsExcept(group string) []VolumeGuest {
	return slices.DeleteFunc(slices.Clone(vs.Guests), func(g VolumeGuest) bool { return g.Group == group })
}

// forgetGuest follows the removal of a group, whose numbers of versions may begin again.
func (tx *Tx) forgetGuest(group string) {
	for _, vs := range collect(tx.VolumeSets.All()) {
		if others := vs.guestsExcept(group); len(others) < len(vs.Guests) {
			tx.edit(&tx.State.VolumeSets, vs, func(vs *VolumeSet) { vs.Guests = others })
		}
	}
}

// HealthyOf returns the last release of the owner, or of a writing guest, that was healthy on the data.
func (vs *VolumeSet) HealthyOf(group string) Release {
	if group == vs.Group {
		return vs.Healthy
	}
	return vs.guest(group).Healthy
}

// PreparedOf returns the last release of the owner, or of a guest, whose program the set's node has tried to fetch.
// A group has this record in the first of its [State.MountedSets].
func (vs *VolumeSet) PreparedOf(group string) VolumePreparation {
	if group == vs.Group {
		return vs.Prepared
	}
	if guest := vs.guest(group); guest.Node == vs.Node {
		return guest.Prepared
	}
	return VolumePreparation{}
}

// noteHealthyGuest remembers the release of a healthy instance in the sets that it may write to as a guest.
func (tx *Tx) noteHealthyGuest(i *Instance) {
	for _, m := range tx.guestMountsOf(i.Release()) {
		if vs, exists := tx.VolumeSets.Get(m.Owner); exists && !m.ReadOnly {
			guest := vs.guest(i.Group)
			guest.Healthy = i.Release()
			tx.storeGuest(vs, guest)
		}
	}
}

// holdRestoredGuests is holdRestoredGroup for the guests of a set that the caller owns.
func (tx *Tx) holdRestoredGuests(old *State, vs *VolumeSet) {
	for k, guest := range vs.Guests {
		vs.Guests[k].Prepared = VolumePreparation{}

		g, exists := tx.Groups.Get(guest.Group)
		isGuest := exists && len(tx.MountsFrom(vs.Group, g.Name, g.Release())) > 0
		switch {
		case !isGuest || !old.VolumeSets.Has(vs.Group):
		case !guest.Healthy.IsZero() && !tx.runsAsBefore(g, old, guest.Healthy):
			vs.Held = fmt.Sprintf("a restore set its guest %s to %s, but another version was last healthy on its volumes", g.Name, g.Release())
		case tx.differsFromWriter(g, old):
			vs.Held = fmt.Sprintf("a restore set its guest %s to %s, but another version may have written to its volumes", g.Name, g.Release())
		}
	}
}

// noteStartedOnVolumes follows a report about an instance or a run. The owner's first start fills a new volume and gives
// it its user, so guests wait for that.
func (tx *Tx) noteStartedOnVolumes(id string) {
	if i, exists := tx.Instances.Get(id); exists {
		if i.State == Running {
			tx.markStarted(i.Group, i.Release())
		}
	} else if r := tx.RunByInstance(id); r != nil && (r.State == RunRunning || r.State == RunSucceeded) {
		tx.markStarted(r.Group, r.Release)
	}
}

// markStarted sets [Volume.Started] for the volumes that a release of their owner mounts.
func (tx *Tx) markStarted(group string, r Release) {
	old, exists := tx.VolumeSets.Get(group)
	if !exists {
		return
	}

	vs := old.clone()
	for _, m := range tx.MountsOf(r) {
		if k := vs.indexOf(m.Name); k >= 0 && (m.Shared || m.Seed != "") {
			vs.Volumes[k].Started = true
		}
	}
	if !slices.Equal(vs.Volumes, old.Volumes) {
		tx.put(&tx.State.VolumeSets, vs)
	}
}

// AwaitsSeed reports whether the seed of a mount is still to be copied. A volume that takes the place of another one,
// after a restore or an abandon, gets none: its files would bring back what users have deleted. The set may be nil.
func (vs *VolumeSet) AwaitsSeed(m VolumeMount) bool {
	v, exists := vs.Volume(m.Name)
	return exists && m.Seed != "" && !v.Started && v.Replaces == "" && vs.Loading == ""
}

// guestVersions identifies the settings with which each writing guest last used a set; nil if there is none.
func (s *State) guestVersions(vs *VolumeSet) (hashes map[string]string) {
	for _, guest := range vs.Guests {
		if guest.Healthy.IsZero() {
			continue
		}

		if hashes == nil {
			hashes = map[string]string{}
		}
		hashes[guest.Group] = s.settingsHash(cmp.Or(s.VolumeUseOf(guest.Group).By, guest.Healthy))
	}
	return hashes
}

// changedGuest returns a guest that would start on earlier volumes with other settings than it last had there, or "".
func (s *State) changedGuest(owner string, e EarlierVolumes) string {
	for _, name := range sortedKeys(e.Guests) {
		g, err := s.livingGroup(name)
		if err == nil && len(s.MountsFrom(owner, name, g.Release())) > 0 && s.settingsHash(g.Release()) != e.Guests[name] {
			return name
		}
	}
	return ""
}

// settingsHash is equal for versions with the same settings; "" if the version is gone.
func (s *State) settingsHash(r Release) string {
	t, err := s.TemplateAt(r.Template, r.Version)
	if err != nil {
		return ""
	}

	encoded, _ := json.Marshal(t.Settings()) // a template always encodes
	return fmt.Sprintf("%016x", xxh3.Hash(encoded))
}
