package volumeapi

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// volumeEvents derives the events of one changed set, which may concern several volumes.
func volumeEvents(c fsm.Change) (list []client.Event) {
	before, after := setsOf(c)
	add := func(name string, e client.Event) {
		if e.Type != "" {
			e.Group, e.Volume = cmp.Or(after.Group, before.Group), name
			e.Node = cmp.Or(e.Node, after.Node, before.Node)
			e.Message = fmt.Sprintf("volume %s/%s %s", e.Group, name, e.Message)
			list = append(list, e)
		}
	}

	for _, v := range after.Volumes {
		add(v.Name, volumeEvent(c, v.Name))
		add(v.Name, volumeMoveEvent(c))
	}
	for _, v := range before.Volumes {
		if _, stays := after.Volume(v.Name); !stays {
			add(v.Name, volumeEvent(c, v.Name))
		}
	}
	for _, old := range before.Copies {
		add(old.Name, volumeCopyEvent(c, old))
	}
	return list
}

// setsOf returns the rows of a change, with an empty one for a row that does not exist.
func setsOf(c fsm.Change) (before, after *fsm.VolumeSet) {
	before, _ = c.Old().(*fsm.VolumeSet)
	after, _ = c.New().(*fsm.VolumeSet)
	return cmp.Or(before, &fsm.VolumeSet{}), cmp.Or(after, &fsm.VolumeSet{})
}

// volumeEvent describes what has become of one volume. The event has no type if that is no news.
func volumeEvent(c fsm.Change, name string) (e client.Event) {
	before, after := setsOf(c)
	old, existed := before.Volume(name)
	v, exists := after.Volume(name)

	switch {
	case !exists:
		e.Type, e.Message = "volume.deleted", "was deleted"
	case !existed:
		e.Type, e.Message = "volume.created", "was created"
	case v.ID != old.ID && v.Replaces == old.ID && !v.MayHaveData():
		e.Type, e.Message = "volume.abandoned", "was abandoned, and is now empty"
	case v.ID != old.ID && v.Reinstated && before.EarlierByID(v.ID) != nil:
		e.Type, e.Message = "volume.reverted", "is back on its earlier copy on node "+after.Node
	case v.AdoptedAt.After(old.AdoptedAt):
		e.Type, e.Message = "volume.adopted", "is now the copy on node "+after.Node
	case v.State != old.State && v.State == fsm.VolumeMissing:
		e.Type, e.Message = "volume.missing", "is missing"+api.Because(v.Reason)
	case v.State != old.State && v.State == fsm.VolumeReady:
		e.Type, e.Message = "volume.ready", "is ready on node "+after.Node
	case v.Attached && !old.Attached:
		e.Type, e.Message = "volume.attached", "is attached again"
	case !v.Attached && old.Attached:
		e.Type, e.Message = "volume.detached", "was detached; its data is kept"
	}
	return e
}

// volumeMoveEvent describes what has become of a move, as volumeEvent does.
func volumeMoveEvent(c fsm.Change) (e client.Event) {
	before, after := setsOf(c)
	old, m := before.Move, after.Move
	wasMoving := old != nil && old.Phase != fsm.MoveFailed

	switch {
	case m == nil && old == nil:
	case m == nil && after.Node == old.To && old.Phase == fsm.MoveFrozen:
		e.Type, e.Message = "volume.moved", fmt.Sprintf("has moved from node %s to %s", before.Node, after.Node)
	case m == nil:
		e.Type, e.Message = "volume.move_canceled", "is no longer moving to node "+old.To
	case m.Phase == fsm.MoveFailed && wasMoving:
		e.Type, e.Message = "volume.move_failed", "failed to move to node "+m.To+api.Because(m.Reason)
	case m.Phase != fsm.MoveFailed && !wasMoving:
		e.Type, e.Message = "volume.move_started", fmt.Sprintf("is moving from node %s to %s", after.Node, m.To)
		e.Actor = m.Actor
	}
	return e
}

// volumeCopyEvent says whether a directory that was being deleted is gone, as volumeEvent does.
func volumeCopyEvent(c fsm.Change, old fsm.VolumeCopy) (e client.Event) {
	_, after := setsOf(c)
	isSame := func(o fsm.VolumeCopy) bool {
		return o.Node == old.Node && o.ID == old.ID && o.Generation == old.Generation
	}
	if old.Deleting && !slices.ContainsFunc(after.Copies, isSame) {
		e.Type, e.Message = "volume.copy_deleted", "had a directory on node "+old.Node+", which is deleted"
		e.Node = old.Node
	}
	return e
}
