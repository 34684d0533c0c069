package clusterapi

import (
	"fmt"
	"net/http"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

var nodeTarget = &api.Target{Table: fsm.TableNodes, Key: api.InPath("node")}

// NodeRoutes returns the routes of nodes.
func (h *Handlers) NodeRoutes() []*api.Route {
	const tag, one = "nodes", "/v1/nodes/{node}"
	return []*api.Route{
		{ID: "list-nodes", Method: http.MethodGet, Path: "/v1/nodes", Tag: tag, Summary: "List the nodes",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.List[fsm.Node]{}, Labelled: true, Handle: listNodes},
		{ID: "get-node", Method: http.MethodGet, Path: one, Tag: tag, Summary: "Read a node",
			Access: api.Viewer, Read: true, Answer: fsm.Node{}, ETag: api.ETagOfRow, Handle: getNode},
		{ID: "get-node-metrics", Method: http.MethodGet, Path: one + "/metrics", Tag: tag, Summary: "Get a node's Prometheus metrics through any node",
			Access: api.Viewer, Read: true, Produces: "text/plain", Handle: h.getNodeMetrics},
		{ID: "list-interpreters", Method: http.MethodGet, Path: "/v1/interpreters", Tag: tag, Summary: "List the well-known interpreters that each node has or lacks",
			Access: api.Viewer, Answer: client.Interpreters{}, Handle: h.listInterpreters},
		{ID: "drain-node", Method: http.MethodPost, Path: one + "/drain", Tag: tag, Summary: "Move a node's instances elsewhere and stop placing new ones on it",
			Access: api.Operator, Write: true, Body: client.DrainRequest{}, BodyOptional: true, Answer: fsm.Node{}, Target: nodeTarget, ETag: api.ETagOfRow, Headers: []string{client.HeaderWarning}, Handle: drainNode(true)},
		{ID: "preview-drain", Method: http.MethodGet, Path: one + "/drain", Tag: tag, Summary: "Preview a drain: what would move where, and what could not be placed",
			Access: api.Operator, Read: true, Answer: client.List[client.DrainMove]{}, Handle: h.previewDrain},
		{ID: "get-drain-status", Method: http.MethodGet, Path: one + "/drain/status", Tag: tag, Summary: "Get what a drain still waits for: instances, their replacements, runs and shards",
			Access: api.Operator, Read: true, Answer: client.DrainStatus{}, Handle: h.getDrainStatus},
		{ID: "undrain-node", Method: http.MethodPost, Path: one + "/undrain", Tag: tag, Summary: "Allow instances to be placed on a node again",
			Access: api.Operator, Write: true, Body: client.DrainRequest{}, BodyOptional: true, Answer: fsm.Node{}, Target: nodeTarget, ETag: api.ETagOfRow, Handle: drainNode(false)},
		{ID: "acknowledge-loss", Noted: true, Method: http.MethodPost, Path: one + "/acknowledge", Tag: tag, Summary: "Acknowledge a node's lost changes, or that it is a new cluster",
			Access: api.Admin, Early: true, Write: true, Answer: client.Done{}, Target: nodeTarget, Handle: h.acknowledgeLoss},
		{ID: "leave-node", Noted: true, Method: http.MethodPost, Path: one + "/leave", Tag: tag, Summary: "Make a running node leave the cluster",
			Access: api.Admin, Write: true, Timeout: limits.LeaveTimeout, Answer: client.Done{}, Target: nodeTarget, Handle: h.leaveNode},
		{ID: "remove-node", Noted: true, Method: http.MethodDelete, Path: one, Tag: tag, Summary: "Remove a node that is permanently gone",
			Access: api.Admin, Write: true,
			Query:   []api.Param{{Name: "force", Kind: "boolean", Doc: "Remove the node even if it is still running. Its instances are marked lost and replaced."}},
			Timeout: limits.LeaveTimeout, Status: http.StatusNoContent, Target: nodeTarget, Handle: h.removeNode},
	}
}

func nodes(s *fsm.State) *fsm.Table[fsm.Node] { return &s.Nodes }

func listNodes(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}
	return api.ListPage(c, p, s.Nodes.From(p.FirstKey()), nil, nil)
}

func (h *Handlers) listInterpreters(c *api.Call) error {
	return c.JSON(http.StatusOK, client.Interpreters{Nodes: h.deps.Interpreters(c.Ctx)})
}

func findNode(c *api.Call, s *fsm.State) (*fsm.Node, error) {
	return s.Nodes.Lookup(c.Param("node"))
}

func getNode(c *api.Call) error { return api.Show(c, findNode) }

func drainNode(drain bool) func(*api.Call) error {
	return func(c *api.Call) error {
		var req client.DrainRequest
		if err := c.Body(&req, nil); err != nil {
			return err
		}

		name := c.Param("node")
		if drain {
			c.Warning = deploy.DrainSessionsWarning(c.Cluster().State(), name)
		}
		return api.Save(c, fsm.DrainNode{Node: name, Drain: drain, Reason: req.Reason}, nodes, name)
	}
}

func (h *Handlers) acknowledgeLoss(c *api.Call) error {
	_, n, err := api.StateWith(c, findNode)
	if err != nil {
		return err
	}

	isNewCluster := h.deps.AcknowledgeSecondCluster() // such a cluster has no other node
	count, err := h.deps.AcknowledgeLoss(c.Ctx, n.Name)
	if err != nil {
		return err
	}

	if count == 0 && isNewCluster {
		return c.JSON(http.StatusOK, client.Done{Message: fmt.Sprintf("node %s serves as a new cluster", n.Name)})
	}
	if count == 0 {
		return c.JSON(http.StatusOK, client.Done{Message: fmt.Sprintf("node %s reports no lost changes", n.Name)})
	}
	return c.JSON(http.StatusOK, client.Done{Message: fmt.Sprintf("acknowledged the lost changes of node %s; their files stay in log.set-aside in its data directory", n.Name)})
}

func (h *Handlers) leaveNode(c *api.Call) error {
	name := c.Param("node")
	if err := h.leaveCluster(c, name); err != nil {
		return err
	}
	return c.JSON(http.StatusOK, client.Done{Message: fmt.Sprintf("node %s has left the cluster", name)})
}

// leaveCluster has a node leave. It does so itself, because it has to hand over what it holds.
func (h *Handlers) leaveCluster(c *api.Call, name string) error {
	switch {
	case name == c.Node():
		return h.deps.Membership.Leave(c.Ctx)
	case h.deps.AskToLeave != nil:
		return h.deps.AskToLeave(c.Ctx, name)
	}

	err := fsm.Errorf(fsm.Conflict, "node", name, "cannot leave through node %q", c.Node())
	if n, ok := c.Cluster().State().Nodes.Get(name); ok && n.API != "" {
		return err.WithHint("send the request to the node itself, at %s, or force its removal: paceline node remove %s --force", n.API, name)
	}
	return err.WithHint("run this command on that node, or force its removal: paceline node remove %s --force", name)
}

// removeNode removes the member, and then its row if the cluster has left it.
func (h *Handlers) removeNode(c *api.Call) error {
	name := c.Param("node")
	var n *fsm.Node
	err := c.ConfirmRefusal(func(s *fsm.State) (err error) {
		n, err = s.Nodes.Lookup(name)
		return err
	})
	known := err == nil
	if !known && fsm.KindOf(err) != fsm.NotFound {
		return err
	}
	err = h.deps.Membership.RemoveMember(c.Ctx, name, c.Query.Flag("force"))
	if err != nil && (!known || fsm.KindOf(err) != fsm.NotFound) {
		return err
	}
	if _, left := c.Cluster().State().Nodes.Get(name); known && left {
		ctx := fsm.WithRequestID(c.Ctx, "") // not the whole of what the key stands for
		_, err := c.Cluster().Propose(ctx, fsm.RemoveNode{Node: name, Incarnation: n.Incarnation})
		if err != nil && fsm.KindOf(err) != fsm.NotFound {
			return err
		}
	}
	return c.Empty(http.StatusNoContent)
}
