package volumeapi

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/internal/async"
)

// adoptionPoll is the pause before the nodes are asked again for an adopted directory.
const adoptionPoll = 100 * time.Millisecond

// adoption is one request to adopt a directory, with the state and the disks that it is judged by.
type adoption struct {
	client.AdoptVolumeRequest
	set    *fsm.VolumeSet
	volume fsm.Volume
	disks  Disks
}

// adoptVolume asks all nodes for their copies. The command applies only to the row that these were compared with.
func (h *Handlers) adoptVolume(c *api.Call) error {
	var a adoption
	if err := c.Body(&a.AdoptVolumeRequest, nil); err != nil {
		return err
	}
	confirmed, err := confirmedRevision(c)
	if err != nil {
		return err
	}

	s, err := c.StrongState()
	if err != nil {
		return err
	}
	_, answered, err := api.AttemptID(c.Ctx, s, fsm.AdoptVolume{}.Name(), false)
	if err != nil {
		return err
	}
	if answered {
		return h.awaitAdoption(c, h.askDisks(c.Ctx))
	}
	if err := a.lookUp(s, c.Param("group"), c.Param("volume"), confirmed); err != nil {
		return err
	}

	a.disks = h.askDisks(c.Ctx)
	dir, err := a.choose()
	if err != nil {
		return err
	}

	doubts := a.doubts(dir)
	if len(doubts) > 0 && !a.Force {
		return fsm.Errorf(fsm.Conflict, "volume", a.title(), "may lose data with the copy on node %s: %s", a.Node, strings.Join(doubts, "; ")).
			WithHint("compare the copies: paceline volume get %s; to adopt this one anyway, add --force", a.title())
	}

	_, err = c.WriteAndRead(fsm.AdoptVolume{
		Group: a.set.Group, Volume: a.volume.Name, Node: a.Node, ID: dir.ID, Generation: dir.Generation, IfRevision: new(a.set.Revision),
	})
	if err != nil {
		return err
	}
	return h.awaitAdoption(c, a.disks)
}

// awaitAdoption responds once the adopted directory is active. A node that restarts before then ignores the adoption.
func (h *Handlers) awaitAdoption(c *api.Call, disks Disks) error {
	for {
		s := c.Cluster().State()
		vs, v, err := s.LookupVolume(c.Param("group"), c.Param("volume"))
		if err != nil {
			return err
		}

		title := vs.Title(v.Name)
		isActive := func(dir client.VolumeDirectory) bool {
			return isDirectory(dir, vs.Node, v.ID, v.Generation) && dir.State == client.DirectoryActive && !dir.Emptied
		}
		switch {
		case slices.ContainsFunc(disks.directories(vs.Group), isActive):
			return showStoredVolume(c, s)
		case v.State == fsm.VolumeMissing:
			return fsm.Errorf(fsm.Conflict, "volume", title, "is missing again after the adoption: %s", v.Reason).
				WithHint("its node may have restarted; check the copy, and adopt it again: paceline volume get %s", title)
		case !async.Sleep(c.Ctx, adoptionPoll):
			return fsm.Errorf(fsm.Unavailable, "node", vs.Node, "has not confirmed the adoption of volume %s yet", title).
				WithHint("it may still take effect; see: paceline volume get %s", title)
		}
		disks = h.askDisks(c.Ctx)
	}
}

func (a *adoption) title() string { return a.set.Title(a.volume.Name) }

// lookUp finds the volume, and refuses what no copy could change.
func (a *adoption) lookUp(s *fsm.State, group, name string, confirmed *uint64) (err error) {
	a.set, a.volume, err = s.LookupVolume(group, name)
	if err != nil {
		return err
	}
	if err := fsm.CheckRevision("volume", a.title(), confirmed, a.set.Revision); err != nil {
		return err
	}
	if _, err := s.Nodes.Lookup(a.Node); err != nil {
		return err
	}

	nodeIsGone := a.set.Node != "" && isNodeGone(s, a.set.Node)
	if a.volume.State != fsm.VolumeMissing && !nodeIsGone {
		return fsm.Errorf(fsm.Conflict, "volume", a.title(), "is %s; a copy can be adopted only if the volume is missing or its node is down", a.volume.State).
			WithHint("see: paceline volume get %s", a.title())
	}
	return nil
}

// copies returns the volume's directories on all nodes.
func (a *adoption) copies() []client.VolumeDirectory {
	return slices.DeleteFunc(a.disks.directories(a.set.Group), func(dir client.VolumeDirectory) bool { return dir.Name != a.volume.Name })
}

// choose returns the directory that the request selects: the only one that matches, or the only active one.
func (a *adoption) choose() (client.VolumeDirectory, error) {
	var matching, active []client.VolumeDirectory
	for _, dir := range a.copies() {
		if dir.Node != a.Node || (a.ID != "" && dir.ID != a.ID) || (a.Generation != 0 && dir.Generation != a.Generation) {
			continue
		}

		matching = append(matching, dir)
		if a.mayBeCurrent(dir) {
			active = append(active, dir)
		}
	}

	_, responded := a.disks.report(a.Node)
	err := fsm.Errorf(fsm.Conflict, "node", a.Node, "has %d copies of volume %s", len(matching), a.title()).
		WithHint("choose one with --id and --generation; see: paceline volume get %s", a.title())
	switch {
	case len(matching) == 1:
		return matching[0], nil
	case len(active) == 1:
		return active[0], nil
	case !responded:
		err = fsm.Errorf(fsm.Conflict, "node", a.Node, "did not report its volumes").WithHint("start that node, or check its log; then try again")
	case len(matching) == 0:
		err = fsm.Errorf(fsm.NotFound, "node", a.Node, "has no such copy of volume %s", a.title()).WithHint("see where its copies are: paceline volume get %s", a.title())
	}
	return client.VolumeDirectory{}, err
}

// doubts lists the signs that a directory does not hold the newest data.
func (a *adoption) doubts(dir client.VolumeDirectory) (list []string) {
	switch {
	case dir.State == client.DirectoryRetired || a.isRetired(dir):
		list = append(list, "it is retired")
	case dir.State == client.DirectoryHeld:
		list = append(list, client.ReasonOldDisk)
	case dir.State == "":
		list = append(list, "it has no valid marker")
	case dir.State != client.DirectoryActive:
		list = append(list, "it comes from a move, and has never been used")
	}

	if dir.Emptied {
		list = append(list, "it was emptied")
	}
	if dir.ID == a.volume.ID && dir.Generation < a.volume.Generation {
		list = append(list, "the cluster knows of a newer copy on node "+a.set.Node)
	}

	for _, other := range a.copies() {
		// A retired copy counts: after a recovery that forgot a switch, the target retires the newest data.
		wasNeverUsed := other.State == client.DirectoryIncoming || other.State == client.DirectoryComplete
		switch {
		case wasNeverUsed || isDirectory(other, dir.Node, dir.ID, dir.Generation):
		case other.ID == dir.ID && other.Generation > dir.Generation:
			list = append(list, fmt.Sprintf("node %s has a newer copy", other.Node))
		case a.wasAdoptedLater(other, dir):
			list = append(list, fmt.Sprintf("the copy on node %s was adopted later, which the cluster has forgotten", other.Node))
		case !a.mayBeCurrent(other) || a.isRetired(other):
		case other.ID != dir.ID || other.Generation == dir.Generation:
			list = append(list, fmt.Sprintf("node %s has another active copy", other.Node))
		}
	}

	if len(a.disks.silent) > 0 {
		list = append(list, "a newer copy may be on nodes that did not respond ("+strings.Join(a.disks.silent, ", ")+")")
	}
	return list
}

// wasAdoptedLater reports whether another directory was adopted after this one, and after all that the state knows.
// It may then have the newest writes, whatever its generation.
func (a *adoption) wasAdoptedLater(other, dir client.VolumeDirectory) bool {
	at := other.AdoptedAt
	return at.After(dir.AdoptedAt) && at.After(a.volume.AdoptedAt) && at.After(a.volume.CreatedAt)
}

// mayBeCurrent reports whether a directory is active, or would be without the hold of its disk.
func (a *adoption) mayBeCurrent(dir client.VolumeDirectory) bool {
	return dir.State == client.DirectoryActive || (dir.State == client.DirectoryHeld && !a.isRetired(dir))
}

// isRetired reports whether the state lists a directory among the copies.
func (a *adoption) isRetired(dir client.VolumeDirectory) bool {
	return slices.ContainsFunc(a.set.Copies, func(c fsm.VolumeCopy) bool { return isDirectory(dir, c.Node, c.ID, c.Generation) })
}
