package diagnosis

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/backup/protection"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// mountedVolumes returns the volumes of a group that is to stay, or nil.
func (d *diagnosis) mountedVolumes(g *group) *fsm.VolumeSet {
	if g.Deleting {
		return nil
	}
	return d.State.AttachedVolumes(g.Name)
}

func adoptHint(vs *fsm.VolumeSet, v fsm.Volume) string {
	return fmt.Sprintf("see its copies with `paceline volume get %s`; then put the directory back, or use `paceline volume adopt`, "+
		"`paceline backup restore FILE --only volume/%s --recovery-key-file KEY` or `paceline volume abandon`", vs.Title(v.Name), vs.Group)
}

func volumeMissing(d *diagnosis) {
	for _, g := range d.groups {
		vs := d.mountedVolumes(g)
		for _, v := range vs.Attached() {
			if v.State != fsm.VolumeMissing {
				continue
			}

			effect, hint := "cannot start an instance:", adoptHint(vs, v)
			if replace := d.State.ReplaceMemberHint(vs.Title(v.Name)); replace != "" {
				hint = "put the directory back; if it is gone for good, " + replace
			}

			switch {
			case strings.HasPrefix(v.Reason, client.ReasonOldDisk):
				hint = fmt.Sprintf("run node %s only on the disk with the newest data, and shut down its clones; then: paceline volume adopt %s %[1]s --force",
					vs.Node, vs.Title(v.Name))
			case g.hasRunningInstance():
				effect = "still runs, but its instance cannot be replaced:"
				hint = "first dump the data from the instance, which may hold the only copy of the volume; " + hint
			case g.Desired == 0:
				effect = "is scaled to 0, and"
			}

			g.isBlocked = true
			d.report(g.Name, time.Time{}, hint, "group %s %s volume %s is missing%s", g.Name, effect, vs.Title(v.Name), because(v.Reason))
		}
	}
}

func (g *group) hasRunningInstance() bool {
	return slices.ContainsFunc(g.instances, func(i *fsm.Instance) bool { return i.State == fsm.Running && i != g.stranded })
}

func detachedVolumeMissing(d *diagnosis) {
	for name, vs := range d.State.VolumeSets.All() {
		g, exists := d.State.Groups.Get(name)
		for _, v := range vs.Volumes {
			isMounted := v.Attached && exists && !g.Deleting
			if v.State == fsm.VolumeMissing && !isMounted {
				d.report(name, time.Time{}, fmt.Sprintf("see its copies with `paceline volume get %s`; if it is not needed: paceline volume delete %[1]s", vs.Title(v.Name)),
					"volume %s, which no group mounts, is missing%s", vs.Title(v.Name), because(v.Reason))
			}
		}
	}
}

// groupWaitsForNode reports groups whose volumes, or instances that nothing could replace, are on a node that is down.
func groupWaitsForNode(d *diagnosis) {
	for _, g := range d.groups {
		holder, title := d.holderOf(g)

		needsNode := g.stranded != nil || (g.Desired > 0 && !g.Deleting)
		switch {
		case holder.isDown() && needsNode:
			g.isBlocked = true
			d.report(g.Name, holder.since, fmt.Sprintf("start node %s; %s", holder.name, d.goneNodeHint(title)),
				"group %s waits for node %s, which is down and holds volume %s%s", g.Name, holder.name, title, g.mayStillRun())
		case g.stranded != nil:
			n := d.nodeNamed[g.stranded.Node]
			g.isBlocked = true
			d.report(g.Name, n.since, fmt.Sprintf("start node %s, or add a node that can run the group", n.name),
				"group %s waits for node %s, which is down, because no other node can run it%s", g.Name, n.name, g.mayStillRun())
		}
	}
}

// holderOf returns the node of the volumes that a group needs, and the title of one; an empty node if there is none.
// A group also needs detached volumes until their last instance has ended.
func (d *diagnosis) holderOf(g *group) (holder *node, title string) {
	if sets := d.State.MountedSets(g.Name, g.Release()); len(sets) > 0 && d.nodeNamed[sets[0].Node] != nil {
		return d.nodeNamed[sets[0].Node], sets[0].Title(sets[0].Attached()[0].Name)
	}

	vs, exists := d.State.VolumeSets.Get(g.Name)
	if !exists || d.nodeNamed[vs.Node] == nil || g.stranded == nil {
		return &node{}, ""
	}

	if mounts := d.State.MountsOf(g.stranded.Release()); len(mounts) > 0 {
		return d.nodeNamed[vs.Node], vs.Title(mounts[0].Name)
	}
	return &node{}, ""
}

func (g *group) mayStillRun() string {
	if g.stranded == nil {
		return ""
	}
	return "; its instance there may still be running"
}

func groupHeld(d *diagnosis) {
	for _, g := range d.groups {
		vs := d.mountedVolumes(g)
		if vs != nil && vs.Held != "" {
			g.isBlocked = true
			d.report(g.Name, time.Time{}, "deploy the version that fits the data, or start this one: paceline group restart "+g.Name,
				"group %s starts no instance: %s", g.Name, vs.Held)
		}
	}
}

func volumeMountsDiffer(d *diagnosis) {
	for _, g := range d.groups {
		if g.Deleting || (!d.State.VolumeSets.Has(g.Name) && !d.State.NeedsVolumes(g.Group)) {
			continue
		}

		e, differs := errors.AsType[*fsm.Error](d.State.CheckMounts(g.Name, g.Release()))
		if differs {
			g.isBlocked = true
			d.report(g.Name, time.Time{},
				fmt.Sprintf("deploy it with the volumes that paceline volume list shows, or accept this version's: paceline deploy %s --change-volumes", g.Name),
				"group %s %s", g.Name, e.Message)
		}
	}
}

func volumeMoveFailed(d *diagnosis) {
	for name, vs := range d.State.VolumeSets.All() {
		m := vs.Move
		if m == nil || m.Phase != fsm.MoveFailed || len(vs.Volumes) == 0 {
			continue
		}

		title := vs.Title(vs.Volumes[0].Name)
		d.report(name, time.Time{}, fmt.Sprintf("fix the cause and resume it: paceline volume move %s %s; or give it up: paceline volume move %[1]s --cancel", title, m.To),
			"volume %s stays on node %s, because its move to node %s failed%s", title, vs.Node, m.To, because(m.Reason))
	}
}

// volumeCopiesRetired ignores copies on nodes that have left, which use no space in the cluster.
// Beside a volume that is missing or whose node is down, a copy may be the only data, so its deletion is not advised.
func volumeCopiesRetired(d *diagnosis) {
	for name, vs := range d.State.VolumeSets.All() {
		holder := d.nodeNamed[vs.Node]
		isMissing := func(v fsm.Volume) bool { return v.State == fsm.VolumeMissing }
		if slices.ContainsFunc(vs.Volumes, isMissing) || vs.Loading != "" || (holder != nil && holder.isDown()) {
			continue
		}

		copies := slices.DeleteFunc(slices.Clone(vs.Copies), func(c fsm.VolumeCopy) bool { return c.Deleting || !d.State.Nodes.Has(c.Node) })
		if len(copies) == 0 {
			continue
		}

		var places []string
		for _, c := range copies {
			places = append(places, vs.Title(c.Name)+" on node "+c.Node)
		}

		oldest := copies[0]
		d.report(name, oldest.RetiredAt, fmt.Sprintf("once a copy is gone or no longer needed: paceline volume delete %s --copy %s", vs.Title(oldest.Name), oldest.Node),
			"retired copies of volumes are listed, and use disk space if their directories still exist: %s", listNames(slices.Compact(places)))
	}
}

// volumeUnprotected reports the volumes that are neither saved nor excluded, one for each group.
func volumeUnprotected(d *diagnosis) {
	for name, vs := range d.State.VolumeSets.All() {
		for _, v := range vs.Attached() {
			b := protection.Of(d.State, vs, v, d.Now)
			if b.State != client.BackupUnprotected {
				continue
			}

			last := ""
			if !b.SavedAt.IsZero() {
				last = "; its last good backup is of " + utcMinute(b.SavedAt)
			}
			d.report(name, time.Time{}, b.Hint, "volume %s is unprotected: %s%s", vs.Title(v.Name), b.Reason, last)
		}
	}
}

// holderHint is the remedy for an absent node that holds volumes, and so cannot be removed; "" for other nodes.
func (d *diagnosis) holderHint(n *node) string {
	held := d.State.VolumesOn(n.name)
	if len(held) == 0 {
		return ""
	}
	return fmt.Sprintf("restart it, because it holds volume %s; %s; afterwards: paceline node remove %s", listNames(held), d.goneNodeHint(held[0]), n.name)
}

// absentHolderHint is the remedy for a group whose volumes are on an unreachable node, so that no other node can replace
// its instance; "" for other groups.
func (d *diagnosis) absentHolderHint(g *group) string {
	holder, title := d.holderOf(g)
	if !holder.isUnreachable() {
		return ""
	}
	return fmt.Sprintf("start node %s; %s", holder.name, d.goneNodeHint(title))
}
