package volumeapi

import (
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// revertVolumes gives up the present volumes only if the node of the earlier ones has their directories.
func (h *Handlers) revertVolumes(c *api.Call) error {
	var req client.RevertVolumesRequest
	if c.Request().ContentLength != 0 {
		if err := c.Body(&req, nil); err != nil {
			return err
		}
	}
	confirmed, err := confirmedRevision(c)
	if err != nil {
		return err
	}

	s, err := c.StrongState()
	if err != nil {
		return err
	}
	cmd := fsm.RevertVolumes{Group: c.Param("group"), ID: req.ID, IfRevision: confirmed}
	_, answered, err := api.AttemptID(c.Ctx, s, cmd.Name(), false)
	if err != nil {
		return err
	}

	if !answered {
		if err := h.checkRevert(c, s, cmd); err != nil {
			return err
		}
		if s, err = c.WriteAndRead(cmd); err != nil {
			return err
		}
	}
	return c.JSON(c.Route.Status, client.List[client.Volume]{Items: Views(s, cmd.Group, Disks{})})
}

func (h *Handlers) checkRevert(c *api.Call, s *fsm.State, cmd fsm.RevertVolumes) error {
	to, err := s.RevertTarget(cmd.Group, cmd.ID)
	if err != nil {
		return err
	}

	disks := h.askDisks(c.Ctx)
	if _, responded := disks.report(to.Node); !responded {
		return fsm.Errorf(fsm.Conflict, "node", to.Node, "did not report its volumes").WithHint("start that node, or check its log; then try again")
	}

	for _, v := range to.Volumes {
		isUsable := func(dir client.VolumeDirectory) bool {
			wasCurrent := dir.State == client.DirectoryRetired || dir.State == client.DirectoryActive
			return isDirectory(dir, to.Node, v.ID, v.Generation) && wasCurrent && !dir.Emptied
		}
		if !slices.ContainsFunc(disks.directories(cmd.Group), isUsable) {
			title := cmd.Group + "/" + v.Name
			return fsm.Errorf(fsm.Conflict, "volume", title, "has an earlier copy on node %s that is gone, emptied or held, so nothing was changed", to.Node).
				WithHint("see: paceline volume get %s", title)
		}
	}
	return nil
}

// earlierCopy describes what a revert to a retired copy would do; nil if no revert leads to it.
func earlierCopy(s *fsm.State, vs *fsm.VolumeSet, c fsm.VolumeCopy) *client.EarlierCopy {
	for k, e := range vs.Earlier {
		if !e.Has(c) {
			continue
		}

		view := &client.EarlierCopy{Default: k == len(vs.Earlier)-1}
		if e.Template != nil {
			view.Template, view.Version = e.Template.Name, e.Template.Version
		}
		view.ReplacedSecrets = replacedSecrets(s, e)
		return view
	}
	return nil
}

func replacedSecrets(s *fsm.State, e fsm.EarlierVolumes) (names []string) {
	for name, hash := range e.Secrets {
		if secret, exists := s.Secrets.Get(name); !exists || fsm.SecretHash(secret) != hash {
			names = append(names, name)
		}
	}

	slices.Sort(names)
	return names
}
