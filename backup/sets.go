package backup

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/fsm"
)

// The members of a set hold the same data, so a backup saves one of them. Several copies would be restored as several
// databases, of which the oldest might win. A member whose group names a backup method is saved like any other group.

// standing says how well a member represents its set. The lowest is tried first.
type standing int

const (
	serving standing = iota
	caughtUp
	behind
	unreachable
)

// equivalentMembers returns the members of a group's set of which the backup needs one, in the order in which to try them.
// It returns nil unless the group is among them.
func (v *saver) equivalentMembers(group string) []*fsm.Group {
	g, exists := v.state.Groups.Get(group)
	if !exists || !v.canRepresentSet(g) {
		return nil
	}

	members := slices.DeleteFunc(v.state.SetMembers(g.Project, g.Set), func(m *fsm.Group) bool { return !v.canRepresentSet(m) })
	createdAt := func(m *fsm.Group) time.Time { return v.state.AttachedVolumes(m.Name).Attached()[0].CreatedAt }
	slices.SortStableFunc(members, func(a, b *fsm.Group) int { // a new volume may have replaced an abandoned one, and still be empty
		return cmp.Or(cmp.Compare(v.standingOf(a), v.standingOf(b)), createdAt(a).Compare(createdAt(b)))
	})
	return members
}

// canRepresentSet reports whether a group is a member that has data and a way to save it, and names no method of its own.
func (v *saver) canRepresentSet(g *fsm.Group) bool {
	if g.Set == "" || g.Backup.Method != "" || slices.Contains(v.exclude, archive.Volume+g.Name) {
		return false
	}
	return v.state.BackupMethodOf(g.Name) != "" && slices.ContainsFunc(v.state.AttachedVolumes(g.Name).Attached(), fsm.Volume.MayHaveData)
}

func (v *saver) standingOf(g *fsm.Group) standing {
	servesSet := func(i *fsm.Instance) bool { return i.Group == g.Name && i.Traffic == fsm.CheckPassing }
	n, exists := v.state.Nodes.Get(v.state.VolumeNode(g.Name))
	switch lag, _ := v.state.MemberLag(g, v.Summary.CreatedAt); {
	case !exists || n.State == fsm.NodeStateDown:
		return unreachable
	case slices.ContainsFunc(v.state.SetInstances(g.Project, g.Set), servesSet):
		return serving
	case lag == "":
		return caughtUp
	}
	return behind
}

// saveOneOf tries members in order until one is saved. Only the failure of the last one makes the backup incomplete.
func (v *saver) saveOneOf(ctx context.Context, members []*fsm.Group) error {
	isLastPart := v.isLastPart
	for k, g := range members {
		v.isLastPart = isLastPart && k == len(members)-1 // a dump that hangs must leave time for the next member
		parts, goodCopies, omissions := len(v.Summary.Parts), len(v.Summary.VolumeIDs), len(v.Summary.LeftOut)
		if err := v.saveGroup(ctx, g.Name); err != nil {
			return err
		}

		if len(v.Summary.Parts) > parts {
			for _, untried := range members[k+1:] {
				v.leaveOut(archive.Volume+untried.Name, "set "+g.Set+" is saved through member "+g.Name)
			}
			if len(v.Summary.VolumeIDs) > goodCopies {
				v.protectOthers(g, members)
			}
			return nil
		}

		for n := omissions; n < len(v.Summary.LeftOut) && k < len(members)-1; n++ {
			v.Summary.LeftOut[n].Failed = false
		}
	}
	return nil
}

// protectOthers counts the good copy of one member as a copy of the others' volumes too. So they are reported as saved, and a
// schedule's retention does not keep further files for each member that has once served. An empty copy is listed as empty
// for them too, or it would displace their last copy that has data.
func (v *saver) protectOthers(saved *fsm.Group, members []*fsm.Group) {
	isEmptyAt := map[string]bool{}
	for _, volume := range v.state.AttachedVolumes(saved.Name).Attached() {
		if slices.Contains(v.Summary.EmptyVolumeIDs, volume.ID) {
			isEmptyAt[volume.Path] = true
		}
	}

	for _, other := range members {
		if other == saved {
			continue
		}
		for _, volume := range v.state.AttachedVolumes(other.Name).Attached() {
			v.Summary.VolumeIDs = append(v.Summary.VolumeIDs, volume.ID)
			if isEmptyAt[volume.Path] {
				v.Summary.EmptyVolumeIDs = append(v.Summary.EmptyVolumeIDs, volume.ID)
			}
		}
	}
}

// doubtAboutMember says why the copy of a member may lack the data of its set, or returns "".
func (v *saver) doubtAboutMember(g *fsm.Group) string {
	if len(v.equivalentMembers(g.Name)) == 0 || len(v.state.OtherMembers(g)) == 0 || v.standingOf(g) <= caughtUp {
		return ""
	}

	lag, _ := v.state.MemberLag(g, v.Summary.CreatedAt)
	return "no member of set " + g.Set + " that has caught up could be saved, and this one " + lag
}
