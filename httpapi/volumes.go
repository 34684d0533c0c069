package httpapi

import (
	"net/http"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

var (
	changeVolumesParam = param{name: "changeVolumes", kind: "boolean",
		doc: "Allow a version that drops or remounts a volume, as --change-volumes does. No data is deleted."}
	sizesParam = param{name: "sizes", kind: "boolean",
		doc: "With false, the nodes are not asked, so sizes, directories and progress are omitted."}
)

var volumeAPI = kindAPI{
	name: "volume", routes: volumeRoutes,
	events: volumeEvents,
}

func volumeRoutes() []*route {
	const tag, one = "volumes", "/v1/groups/{group}/volumes/{volume}"
	return []*route{
		{id: "list-volumes", method: http.MethodGet, path: "/v1/volumes", tag: tag, summary: "List the volumes, with their retired copies and directories that the cluster does not know",
			access: Viewer, read: true, paged: true, answer: client.List[client.Volume]{}, handle: listVolumes,
			query: []param{
				{name: "group", kind: "string", doc: "Only volumes of this group, which need not exist any more."},
				{name: "node", kind: "string", doc: "Only volumes that are on this node, or have a copy there."},
				sizesParam,
			}},
		{id: "get-volume", method: http.MethodGet, path: one, tag: tag, summary: "Read a volume",
			access: Viewer, read: true, answer: client.Volume{}, etag: etagOfSettings, handle: getVolume, query: []param{sizesParam}},
		{id: "delete-volume", method: http.MethodDelete, path: one, tag: tag, summary: "Delete the data of a volume, or its retired copies; requires If-Match",
			access: Admin, write: true, conditional: true, answer: client.Volume{}, status: http.StatusAccepted, etag: etagOfSettings, handle: deleteVolume,
			query: []param{{name: "copy", kind: "string", doc: "Delete only the retired copies on this node."}}},
		{id: "move-volume", method: http.MethodPost, path: one + "/move", tag: tag, summary: "Move all volumes of a group to another node, or resume a failed move",
			access: Operator, write: true, body: client.MoveVolumeRequest{}, answer: client.Volume{}, status: http.StatusAccepted, target: volumeTarget, etag: etagOfSettings, handle: moveVolume},
		{id: "cancel-volume-move", method: http.MethodDelete, path: one + "/move", tag: tag, summary: "Cancel a move that has not switched to its target yet",
			access: Operator, write: true, answer: client.Volume{}, target: volumeTarget, etag: etagOfSettings, handle: cancelVolumeMove},
		{id: "abandon-volume", method: http.MethodPost, path: one + "/abandon", tag: tag, summary: "Replace a volume that is missing, or whose node is down, with an empty one; requires If-Match",
			access: Admin, write: true, conditional: true, answer: client.Volume{}, etag: etagOfSettings, handle: abandonVolume},
		{id: "adopt-volume", method: http.MethodPost, path: one + "/adopt", tag: tag, summary: "Make a directory on a node the current copy of a volume; requires If-Match",
			access: Admin, write: true, conditional: true, body: client.AdoptVolumeRequest{}, answer: client.Volume{}, etag: etagOfSettings, handle: adoptVolume},
		{id: "revert-volumes", method: http.MethodPost, path: "/v1/groups/{group}/revert-volumes", tag: tag,
			summary: "Return a group to its volumes from before a restore, and keep the present ones; requires If-Match with a volume's ETag",
			access:  Admin, write: true, conditional: true, body: client.RevertVolumesRequest{}, bodyOptional: true,
			answer: client.List[client.Volume]{}, status: http.StatusAccepted, handle: revertVolumes},
	}
}

// wantedDisks asks the nodes, unless the request declines that.
func (c *call) wantedDisks() volumeDisks {
	if c.query.Has(sizesParam.name) && !c.flag(sizesParam.name) {
		return volumeDisks{}
	}
	return c.s.askDisks(c.ctx)
}

func listVolumes(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}

	views := withProtection(s, c.s.cfg.Cluster.Now(), volumeViews(s, c.query.Get("group"), c.wantedDisks()))
	rows := func(yield func(string, *client.Volume) bool) {
		for k := range views {
			if !yield(views[k].Title(), &views[k]) {
				return
			}
		}
	}

	node := c.query.Get("node")
	isSeen := func(title string) bool { return title <= p.after }
	isWanted := func(v *client.Volume) bool {
		if v.State == client.VolumeUnknown && !c.complete { // this node may just not know it yet
			return false
		}
		return node == "" || v.Node == node || slices.ContainsFunc(v.Copies, func(c client.VolumeCopy) bool { return c.Node == node })
	}
	return list(c, p, rows, isSeen, isWanted)
}

func getVolume(c *call) error {
	s, err := c.state()
	if err != nil {
		return err
	}

	v, exists := c.volumeView(s, c.wantedDisks())
	if !exists || (v.State == client.VolumeUnknown && !c.complete) {
		_, _, err := s.LookupVolume(c.param("group"), c.param("volume"))
		return err
	}
	return c.showVolume(v)
}

// volumeView returns the volume that the path names. One of which nothing is left is in the state "deleted".
func (c *call) volumeView(s *fsm.State, disks volumeDisks) (v client.Volume, exists bool) {
	group, name := c.param("group"), c.param("volume")
	for _, v := range withProtection(s, c.s.cfg.Cluster.Now(), volumeViews(s, group, disks)) {
		if v.Group == group && v.Name == name {
			return v, true
		}
	}
	return client.Volume{Group: group, Name: name, State: client.VolumeDeleted}, false
}

func (c *call) showVolume(v client.Volume) error {
	if v.Revision != 0 && !c.replayed {
		c.etag(v.Revision)
	}
	return c.json(max(c.route.status, http.StatusOK), v)
}

// showStoredVolume responds with what a state says about the volume.
func (c *call) showStoredVolume(s *fsm.State) error {
	v, _ := c.volumeView(s, volumeDisks{})
	return c.showVolume(v)
}

// changeVolume proposes a command, and responds with the volume as it is afterwards.
func (c *call) changeVolume(cmd fsm.Command) error {
	s, err := c.writeAndRead(cmd)
	if err != nil {
		return err
	}
	return c.showStoredVolume(s)
}

// confirmedRevision returns the precondition with which a request confirms that it may give up data; nil for any revision.
func (c *call) confirmedRevision() (*uint64, error) {
	if c.gin.Request.Header.Get("If-Match") == "" {
		return nil, invalidField("request", "", "If-Match", "is required, to confirm the change").
			WithHint("read the volume, and send its ETag")
	}
	return c.condition(nil)
}

func deleteVolume(c *call) error {
	revision, err := c.confirmedRevision()
	if err != nil {
		return err
	}

	node := c.query.Get("copy")
	if node == "" && c.query.Has("copy") { // an unset variable must not delete the volume itself
		return invalidField("query", "", "copy", "must name a node")
	}
	return c.changeVolume(fsm.DeleteVolume{Group: c.param("group"), Volume: c.param("volume"), Copy: node, IfRevision: revision})
}

func abandonVolume(c *call) error {
	revision, err := c.confirmedRevision()
	if err != nil {
		return err
	}
	return c.changeVolume(fsm.AbandonVolume{Group: c.param("group"), Volume: c.param("volume"), IfRevision: revision})
}
