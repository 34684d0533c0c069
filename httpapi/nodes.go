package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/diagnosis"
)

func nodeRoutes() []*route {
	const tag, one = "nodes", "/v1/nodes/{node}"
	return []*route{
		{id: "list-nodes", method: http.MethodGet, path: "/v1/nodes", tag: tag, summary: "List the nodes",
			access: Viewer, read: true, paged: true, answer: client.List[fsm.Node]{}, labelled: true, handle: listNodes},
		{id: "get-node", method: http.MethodGet, path: one, tag: tag, summary: "Read a node",
			access: Viewer, read: true, answer: fsm.Node{}, etag: etagOfRow, handle: getNode},
		{id: "get-node-metrics", method: http.MethodGet, path: one + "/metrics", tag: tag, summary: "Get a node's Prometheus metrics through any node",
			access: Viewer, read: true, produces: "text/plain", handle: getNodeMetrics},
		{id: "drain-node", method: http.MethodPost, path: one + "/drain", tag: tag, summary: "Move a node's instances elsewhere and stop placing new ones on it",
			access: Operator, write: true, body: client.DrainRequest{}, bodyOptional: true, answer: fsm.Node{}, target: nodeTarget, etag: etagOfRow, handle: drainNode(true)},
		{id: "preview-drain", method: http.MethodGet, path: one + "/drain", tag: tag, summary: "Preview a drain: what would move where, and what could not be placed",
			access: Operator, read: true, answer: client.List[client.DrainMove]{}, handle: previewDrain},
		{id: "get-drain-status", method: http.MethodGet, path: one + "/drain/status", tag: tag, summary: "Get what a drain still waits for: instances, their replacements, runs and shards",
			access: Operator, read: true, answer: client.DrainStatus{}, handle: getDrainStatus},
		{id: "undrain-node", method: http.MethodPost, path: one + "/undrain", tag: tag, summary: "Allow instances to be placed on a node again",
			access: Operator, write: true, body: client.DrainRequest{}, bodyOptional: true, answer: fsm.Node{}, target: nodeTarget, etag: etagOfRow, handle: drainNode(false)},
		{id: "acknowledge-loss", noted: true, method: http.MethodPost, path: one + "/acknowledge", tag: tag, summary: "Acknowledge the lost changes that a node reports",
			access: Admin, write: true, answer: client.Done{}, target: nodeTarget, handle: acknowledgeLoss},
		{id: "leave-node", noted: true, method: http.MethodPost, path: one + "/leave", tag: tag, summary: "Make a running node leave the cluster",
			access: Admin, write: true, timeout: leaveTimeout, answer: client.Done{}, target: nodeTarget, handle: leaveNode},
		{id: "remove-node", noted: true, method: http.MethodDelete, path: one, tag: tag, summary: "Remove a node that is permanently gone",
			access: Admin, write: true,
			query:   []param{{name: "force", kind: "boolean", doc: "Remove the node even if it is still running. Its instances are marked lost and replaced."}},
			timeout: leaveTimeout, status: http.StatusNoContent, target: nodeTarget, handle: removeNode},
	}
}

func nodes(s *fsm.State) *fsm.Table[fsm.Node] { return &s.Nodes }

func listNodes(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}
	return list(c, p, s.Nodes.From(p.from()), nil, nil)
}

func (c *call) node(s *fsm.State) (*fsm.Node, error) {
	return s.Nodes.Lookup(c.param("node"))
}

func getNode(c *call) error { return show(c, c.node) }

func drainNode(drain bool) func(*call) error {
	return func(c *call) error {
		var req client.DrainRequest
		if err := c.body(&req, nil); err != nil {
			return err
		}
		name := c.param("node")
		return save(c, fsm.DrainNode{Node: name, Drain: drain, Reason: req.Reason}, nodes, name)
	}
}

func acknowledgeLoss(c *call) error {
	_, n, err := stateWith(c, c.node)
	if err != nil {
		return err
	}
	if c.s.cfg.AcknowledgeLoss == nil {
		return unavailable("does not keep lost changes")
	}

	count, err := c.s.cfg.AcknowledgeLoss(c.ctx, n.Name)
	if err != nil {
		return err
	}
	if count == 0 {
		return c.json(http.StatusOK, client.Done{Message: fmt.Sprintf("node %s reports no lost changes", n.Name)})
	}
	return c.json(http.StatusOK, client.Done{Message: fmt.Sprintf("acknowledged the lost changes of node %s; their files stay in log.set-aside in its data directory", n.Name)})
}

func leaveNode(c *call) error {
	name := c.param("node")
	if err := c.leave(name); err != nil {
		return err
	}
	return c.json(http.StatusOK, client.Done{Message: fmt.Sprintf("node %s has left the cluster", name)})
}

// leave has a node leave. It does so itself, because it has to hand over what it holds.
func (c *call) leave(name string) error {
	switch {
	case name == c.s.cfg.Node:
		return c.s.cfg.Cluster.Leave(c.ctx)
	case c.s.cfg.AskToLeave != nil:
		return c.s.cfg.AskToLeave(c.ctx, name)
	}

	err := fsm.Errorf(fsm.Conflict, "node", name, "cannot leave through node %q", c.s.cfg.Node)
	if n, ok := c.s.cfg.Cluster.State().Nodes.Get(name); ok && n.API != "" {
		return err.WithHint("send the request to the node itself, at %s, or force its removal: paceline node remove %s --force", n.API, name)
	}
	return err.WithHint("run this command on that node, or force its removal: paceline node remove %s --force", name)
}

// removeNode removes the member, and then its row if the cluster has left it.
func removeNode(c *call) error {
	name := c.param("node")
	var n *fsm.Node
	err := c.confirmRefusal(func(s *fsm.State) (err error) {
		n, err = s.Nodes.Lookup(name)
		return err
	})
	known := err == nil
	if !known && fsm.KindOf(err) != fsm.NotFound {
		return err
	}
	err = c.s.cfg.Cluster.RemoveMember(c.ctx, name, c.flag("force"))
	if err != nil && (!known || fsm.KindOf(err) != fsm.NotFound) {
		return err
	}
	if _, left := c.s.cfg.Cluster.State().Nodes.Get(name); known && left {
		ctx := fsm.WithRequestID(c.ctx, "") // not the whole of what the key stands for
		_, err := c.s.cfg.Cluster.Propose(ctx, fsm.RemoveNode{Node: name, Incarnation: n.Incarnation})
		if err != nil && fsm.KindOf(err) != fsm.NotFound {
			return err
		}
	}
	return c.empty(http.StatusNoContent)
}

func clusterRoutes() []*route {
	const tag = "cluster"
	return []*route{
		{id: "get-cluster", method: http.MethodGet, path: "/v1/cluster", tag: tag, summary: "Get the leader, the members and the quorum's failure tolerance",
			access: Viewer, read: true, answer: client.ClusterStatus{}, handle: getCluster},
		{id: "transfer-leadership", noted: true, method: http.MethodPost, path: "/v1/cluster/transfer-leadership", tag: tag, summary: "Transfer leadership to another node",
			access: Admin, write: true, timeout: leaveTimeout, body: client.TransferRequest{}, bodyOptional: true,
			answer: client.Done{}, handle: transferLeadership},
		{id: "save-snapshot", noted: true, method: http.MethodGet, path: "/v1/cluster/snapshot", tag: tag, summary: "Download a snapshot of the cluster state",
			access: Admin, stream: true, produces: octets, handle: saveSnapshot},
		{id: "restore-snapshot", method: http.MethodPut, path: "/v1/cluster/snapshot", tag: tag, summary: "Restore the cluster state from a snapshot",
			access: Admin, write: true, stream: true, timeout: snapshotTimeout, media: octets, answer: client.Done{}, handle: restoreSnapshot},
	}
}

const octets = "application/octet-stream"

// getCluster gives the members, the leader and the state of the replication.
func getCluster(c *call) error {
	_, st, err := c.clusterStatus()
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, st)
}

// clusterStatus reads the state and the cluster's status. A node that must not
// answer from its state tells that by the status.
func (c *call) clusterStatus() (*fsm.State, client.ClusterStatus, error) {
	s, err := c.state()
	if err != nil {
		if c.s.cfg.Cluster.Halted() == nil {
			return nil, client.ClusterStatus{}, err
		}
		s = c.s.cfg.Cluster.State()
		c.reflects(s, c.s.cfg.Cluster.Stale())
	}
	st := c.s.cfg.Status()
	st.ID = cmp.Or(st.ID, s.ClusterID())
	if st.Members == nil {
		st.Members = []client.Member{}
	}
	return s, st, nil
}

func transferLeadership(c *call) error {
	var req client.TransferRequest
	if err := c.body(&req, nil); err != nil {
		return err
	}
	if req.To != "" && !fsm.ValidName(req.To) {
		return invalidField("transfer", "", "to", "must be the name of a node")
	}
	if err := c.s.cfg.Cluster.TransferLeadership(c.ctx, req.To); err != nil {
		return err
	}
	leader := c.s.cfg.Status().Leader
	if leader == "" {
		return c.json(http.StatusOK, client.Done{Message: "leadership was transferred; a new leader is being elected"})
	}
	return c.json(http.StatusOK, client.Done{Message: fmt.Sprintf("leadership was transferred; the leader is %s", leader)})
}

func saveSnapshot(c *call) error {
	c.unhurried()
	ctx, cancel := context.WithTimeout(c.ctx, snapshotTimeout)
	defer cancel()
	return c.s.cfg.Cluster.SaveSnapshot(ctx, &lazyBody{c: c}) // at an error, a snapshot that was begun is cut off, and shows it
}

// lazyBody writes the head with the first bytes, so that an error before them
// can still be told as a problem.
type lazyBody struct {
	c     *call
	begun bool
}

// Write implements [io.Writer].
func (l *lazyBody) Write(p []byte) (int, error) {
	w := l.c.gin.Writer
	if !l.begun {
		l.begun = true
		l.c.headers(w.Header())
		w.Header().Set("Content-Type", octets)
		w.Header().Set("Content-Disposition", `attachment; filename="paceline.snapshot"`)
		w.WriteHeader(http.StatusOK)
	}
	return w.Write(p)
}

func restoreSnapshot(c *call) error {
	if err := c.checkMedia(octets); err != nil {
		return err
	}
	c.unhurried()
	r := c.gin.Request
	if r.ContentLength > MaxSnapshotBytes {
		return fsm.Errorf(fsm.TooLarge, "snapshot", "", "is %d bytes long; at most %d are allowed", r.ContentLength, int64(MaxSnapshotBytes))
	}
	if err := c.s.cfg.Cluster.RestoreSnapshot(c.ctx, io.LimitReader(r.Body, MaxSnapshotBytes), r.Header.Get(client.HeaderRecoveryKey)); err != nil {
		return err
	}
	done := client.Done{Message: "the state was replaced by the snapshot"}
	if lost := c.lostSecrets(); len(lost) > 0 {
		done.Message += "; these secrets were encrypted by another cluster and must be set again: " + strings.Join(lost, ", ")
	}
	if lost := lostArtifacts(c.s.cfg.Cluster.State()); len(lost) > 0 {
		done.Message += "; these artifacts are missing, so the versions that use them cannot start: " + strings.Join(lost, ", ") + "; " + diagnosis.UploadAgain
	}
	for _, note := range quietedNotes(c.s.cfg.Cluster.State()) {
		done.Message += "; " + note
	}
	return c.json(http.StatusOK, done)
}

// quietedNotes names the crons and the groups of machines that do not run, as after the restore of another cluster's state.
func quietedNotes(s *fsm.State) (notes []string) {
	var crons []string
	for key, cron := range s.Crons.All() {
		if cron.Paused {
			crons = append(crons, key)
		}
	}
	if len(crons) > 0 {
		notes = append(notes, "these crons are paused: "+strings.Join(crons, ", ")+" (to resume one: `paceline cron update GROUP NAME --paused=false`)")
	}

	groups := slices.DeleteFunc(s.MachineGroups(), func(name string) bool {
		g, _ := s.Groups.Get(name)
		return g.Desired > 0 || !s.Suspensions.Has(name+"/")
	})
	if len(groups) > 0 {
		notes = append(notes, "these groups are scaled to 0 and suspended, and machines that another cluster made for them are not managed: "+strings.Join(groups, ", ")+
			" (to resume one: `paceline group update GROUP --min 1`, then `paceline autoscaler resume GROUP`)")
	}
	return notes
}
