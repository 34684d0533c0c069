package volumeapi

import (
	"fmt"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/scaling/deploy/permit"
)

// moveHeadroom is the disk space that a move must leave free on its target. The target insists on as much when it copies.
const moveHeadroom = 256 << 20

// moveVolume changes nothing if the move is under way or done, so that it can be repeated.
func (h *Handlers) moveVolume(c *api.Call) error {
	var req client.MoveVolumeRequest
	if err := c.Body(&req, nil); err != nil {
		return err
	}

	s, err := c.StrongState()
	if err != nil {
		return err
	}
	vs, v, err := s.LookupVolume(c.Param("group"), c.Param("volume"))
	if err != nil {
		return err
	}
	if vs.Move == nil && vs.Node == req.Node && v.State == fsm.VolumeReady {
		return showStoredVolume(c, s)
	}

	if err := checkPermitted(s, vs, req.Node); err != nil {
		return err
	}
	if !req.Force {
		if err := h.checkDiskSpace(c, s, vs, req.Node); err != nil {
			return err
		}
	}
	return changeVolume(c, fsm.MoveVolumes{Group: vs.Group, To: req.Node})
}

func cancelVolumeMove(c *api.Call) error {
	err := c.ConfirmRefusal(func(s *fsm.State) error {
		_, _, err := s.LookupVolume(c.Param("group"), c.Param("volume"))
		return err
	})
	if err != nil {
		return err
	}
	return changeVolume(c, fsm.CancelVolumeMove{Group: c.Param("group")})
}

// checkDiskSpace refuses a node that lacks the disk space for a group's data. The command checks all that is in the state.
func (h *Handlers) checkDiskSpace(c *api.Call, s *fsm.State, vs *fsm.VolumeSet, to string) error {
	n, exists := s.Nodes.Get(to)
	begins := vs.Move == nil || (vs.Move.To == to && vs.Move.Phase == fsm.MoveFailed)
	if !begins || !exists || n.State != fsm.NodeStateReady || vs.Node == to {
		return nil
	}

	lack := lackForData(vs, to, h.askDisks(c.Ctx))
	if lack == "" {
		return nil
	}
	return fsm.Errorf(fsm.Conflict, "node", to, "cannot accept the volumes of group %s: %s", vs.Group, lack).
		WithHint("free space there or choose another node; to try anyway, add --force")
}

// lackForData describes why a group's volumes do not fit on a node's disk; "" if they do, or if that is unknown.
func lackForData(vs *fsm.VolumeSet, to string, disks Disks) string {
	target, _ := disks.report(to)
	if target.FreeBytes == nil {
		return ""
	}

	var remaining int64
	for _, dir := range disks.directories(vs.Group) {
		v, exists := vs.Volume(dir.Name)
		switch {
		case !exists || dir.Bytes == nil:
		case isDirectory(dir, vs.Node, v.ID, v.Generation):
			remaining += *dir.Bytes
		case vs.Move != nil && isDirectory(dir, to, v.ID, vs.Move.Generation):
			remaining -= *dir.Bytes
		}
	}

	needed := max(remaining, 0) + moveHeadroom
	if needed <= *target.FreeBytes {
		return ""
	}
	return fmt.Sprintf("it has %d MiB of disk space free, and needs %d MiB", *target.FreeBytes>>20, (needed+1<<20-1)>>20)
}

// checkPermitted refuses to move volumes to a node whose flags refuse a group that mounts them.
func checkPermitted(s *fsm.State, vs *fsm.VolumeSet, node string) error {
	n, isMember := s.Nodes.Get(node)
	if !isMember || len(vs.Attached()) == 0 {
		return nil
	}

	for _, name := range s.SharingGroups(vs.Group) {
		if r, refuses := permit.RefusesGroup(s, n, name); refuses {
			return fsm.Errorf(fsm.Conflict, "node", node, "cannot run group %s: it %s", name, r.Reason).WithHint("start it with %s", r.Flags)
		}
	}
	return nil
}
