package volumeapi

import (
	"net/http"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

var sizesParam = api.Param{Name: "sizes", Kind: "boolean",
	Doc: "With false, the nodes are not asked, so sizes, directories and progress are omitted."}

// Kind returns the API of volumes.
func (h *Handlers) Kind() api.Kind {
	return api.Kind{
		Name: "volume", Routes: h.volumeRoutes,
		Events: volumeEvents,
	}
}

var volumeTarget = &api.Target{Table: fsm.TableVolumeSets, Key: api.InPath("group")}

func (h *Handlers) volumeRoutes() []*api.Route {
	const tag, one = "volumes", "/v1/groups/{group}/volumes/{volume}"
	return []*api.Route{
		{ID: "list-volumes", Method: http.MethodGet, Path: "/v1/volumes", Tag: tag, Summary: "List the volumes, with their retired copies and directories that the cluster does not know",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.List[client.Volume]{}, Handle: h.listVolumes,
			Query: []api.Param{
				{Name: "group", Kind: "string", Doc: "Only volumes of this group, which need not exist any more."},
				{Name: "node", Kind: "string", Doc: "Only volumes that are on this node, or have a copy there."},
				sizesParam,
			}},
		{ID: "get-volume", Method: http.MethodGet, Path: one, Tag: tag, Summary: "Read a volume",
			Access: api.Viewer, Read: true, Answer: client.Volume{}, ETag: api.ETagOfSettings, Handle: h.getVolume, Query: []api.Param{sizesParam}},
		{ID: "delete-volume", Method: http.MethodDelete, Path: one, Tag: tag, Summary: "Delete the data of a volume, or its retired copies; requires If-Match",
			Access: api.Admin, Write: true, Conditional: true, Answer: client.Volume{}, Status: http.StatusAccepted, ETag: api.ETagOfSettings, Handle: deleteVolume,
			Query: []api.Param{{Name: "copy", Kind: "string", Doc: "Delete only the retired copies on this node."}}},
		{ID: "move-volume", Method: http.MethodPost, Path: one + "/move", Tag: tag, Summary: "Move all volumes of a group to another node, or resume a failed move",
			Access: api.Operator, Write: true, Body: client.MoveVolumeRequest{}, Answer: client.Volume{}, Status: http.StatusAccepted, Target: volumeTarget, ETag: api.ETagOfSettings, Handle: h.moveVolume},
		{ID: "cancel-volume-move", Method: http.MethodDelete, Path: one + "/move", Tag: tag, Summary: "Cancel a move that has not switched to its target yet",
			Access: api.Operator, Write: true, Answer: client.Volume{}, Target: volumeTarget, ETag: api.ETagOfSettings, Handle: cancelVolumeMove},
		{ID: "abandon-volume", Method: http.MethodPost, Path: one + "/abandon", Tag: tag, Summary: "Replace a volume that is missing, or whose node is down, with an empty one; requires If-Match",
			Access: api.Admin, Write: true, Conditional: true, Answer: client.Volume{}, ETag: api.ETagOfSettings, Handle: abandonVolume},
		{ID: "adopt-volume", Method: http.MethodPost, Path: one + "/adopt", Tag: tag, Summary: "Make a directory on a node the current copy of a volume; requires If-Match",
			Access: api.Admin, Write: true, Conditional: true, Body: client.AdoptVolumeRequest{}, Answer: client.Volume{}, ETag: api.ETagOfSettings, Handle: h.adoptVolume},
		{ID: "revert-volumes", Method: http.MethodPost, Path: "/v1/groups/{group}/revert-volumes", Tag: tag,
			Summary: "Return a group to its volumes from before a restore, and keep the present ones; requires If-Match with a volume's ETag",
			Access:  api.Admin, Write: true, Conditional: true, Body: client.RevertVolumesRequest{}, BodyOptional: true,
			Answer: client.List[client.Volume]{}, Status: http.StatusAccepted, Handle: h.revertVolumes},
	}
}

// wantedDisks asks the nodes, unless the request declines that.
func (h *Handlers) wantedDisks(c *api.Call) Disks {
	if c.Query.Has(sizesParam.Name) && !c.Query.Flag(sizesParam.Name) {
		return Disks{}
	}
	return h.askDisks(c.Ctx)
}

func (h *Handlers) listVolumes(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}

	views := withProtection(s, c.Cluster().Now(), Views(s, c.Query.Get("group"), h.wantedDisks(c)))
	rows := func(yield func(string, *client.Volume) bool) {
		for k := range views {
			if !yield(views[k].Title(), &views[k]) {
				return
			}
		}
	}

	node := c.Query.Get("node")
	isSeen := func(title string) bool { return title <= p.After }
	isWanted := func(v *client.Volume) bool {
		if v.State == client.VolumeUnknown && !c.Complete { // this node may just not know it yet
			return false
		}
		return node == "" || v.Node == node || slices.ContainsFunc(v.Copies, func(c client.VolumeCopy) bool { return c.Node == node })
	}
	return api.ListPage(c, p, rows, isSeen, isWanted)
}

func (h *Handlers) getVolume(c *api.Call) error {
	s, err := c.State()
	if err != nil {
		return err
	}

	v, exists := volumeView(c, s, h.wantedDisks(c))
	if !exists || (v.State == client.VolumeUnknown && !c.Complete) {
		_, _, err := s.LookupVolume(c.Param("group"), c.Param("volume"))
		return err
	}
	return showVolume(c, v)
}

// volumeView returns the volume that the path names. One of which nothing is left is in the state "deleted".
func volumeView(c *api.Call, s *fsm.State, disks Disks) (v client.Volume, exists bool) {
	group, name := c.Param("group"), c.Param("volume")
	for _, v := range withProtection(s, c.Cluster().Now(), Views(s, group, disks)) {
		if v.Group == group && v.Name == name {
			return v, true
		}
	}
	return client.Volume{Group: group, Name: name, State: client.VolumeDeleted}, false
}

func showVolume(c *api.Call, v client.Volume) error {
	if v.Revision != 0 && !c.Replayed {
		c.ETag(v.Revision)
	}
	return c.JSON(max(c.Route.Status, http.StatusOK), v)
}

// showStoredVolume responds with what a state says about the volume.
func showStoredVolume(c *api.Call, s *fsm.State) error {
	v, _ := volumeView(c, s, Disks{})
	return showVolume(c, v)
}

// changeVolume proposes a command, and responds with the volume as it is afterwards.
func changeVolume(c *api.Call, cmd fsm.Command) error {
	s, err := c.WriteAndRead(cmd)
	if err != nil {
		return err
	}
	return showStoredVolume(c, s)
}

// confirmedRevision returns the precondition with which a request confirms that it may give up data; nil for any revision.
func confirmedRevision(c *api.Call) (*uint64, error) {
	if c.Request().Header.Get("If-Match") == "" {
		return nil, api.InvalidField("request", "", "If-Match", "is required, to confirm the change").
			WithHint("read the volume, and send its ETag")
	}
	return c.Condition()
}

func deleteVolume(c *api.Call) error {
	revision, err := confirmedRevision(c)
	if err != nil {
		return err
	}

	node := c.Query.Get("copy")
	if node == "" && c.Query.Has("copy") { // an unset variable must not delete the volume itself
		return api.InvalidField("query", "", "copy", "must name a node")
	}
	return changeVolume(c, fsm.DeleteVolume{Group: c.Param("group"), Volume: c.Param("volume"), Copy: node, IfRevision: revision})
}

func abandonVolume(c *api.Call) error {
	revision, err := confirmedRevision(c)
	if err != nil {
		return err
	}
	return changeVolume(c, fsm.AbandonVolume{Group: c.Param("group"), Volume: c.Param("volume"), IfRevision: revision})
}
