package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/sharding"
)

var keyspaceAPI = kindAPI{
	name: fsm.KindKeyspace, routes: keyspaceRoutes,
	add:    (*batch).addKeyspace,
	events: oneEvent(keyspaceEvent),
}

func keyspaceRoutes() []*route {
	const tag, all = "shards", "/v1/keyspaces"
	const one, own = all + "/{keyspace}", "/v1/instances/{instance}/shards"
	generation := []param{{name: "generation", kind: "integer", doc: "Fail unless the keyspace has this generation, which is 0 until a reshard renumbers its shards."}}
	return []*route{
		{id: "list-keyspaces", method: http.MethodGet, path: all, tag: tag, summary: "List the keyspaces",
			access: Viewer, read: true, paged: true, answer: client.List[fsm.Keyspace]{}, handle: listKeyspaces},
		{id: "get-keyspace", method: http.MethodGet, path: one, tag: tag, summary: "Read a keyspace",
			access: Viewer, own: "keyspace", read: true, answer: fsm.Keyspace{}, etag: etagOfRow, handle: getKeyspace},
		{id: "put-keyspace", method: http.MethodPut, path: one, tag: tag, summary: "Create a keyspace, or change how its shards are placed",
			access: Deployer, write: true, conditional: true, body: fsm.Keyspace{}, answer: fsm.Keyspace{}, headers: []string{client.HeaderWarning}, etag: etagOfRow, handle: keyspaceResource.put},
		{id: "patch-keyspace", method: http.MethodPatch, path: one, tag: tag, summary: "Update fields of a keyspace (JSON merge patch)",
			access: Deployer, write: true, conditional: true, body: fsm.Keyspace{}, media: mergePatch, answer: fsm.Keyspace{}, etag: etagOfRow, handle: keyspaceResource.patch},
		{id: "delete-keyspace", method: http.MethodDelete, path: one, tag: tag, summary: "Delete a keyspace; data stored by its owner instances is not deleted",
			access: Deployer, data: dataWrite, write: true, conditional: true, status: http.StatusNoContent, handle: deleteKeyspace},
		{id: "get-keyspace-status", method: http.MethodGet, path: one + "/status", tag: tag, summary: "Get a keyspace's shard placement and pending changes",
			access: Viewer, own: "keyspace", read: true, answer: client.KeyspaceStatus{}, handle: keyspaceStatus},
		{id: "list-shards", method: http.MethodGet, path: one + "/shards", tag: tag, summary: "List the shards of a keyspace with their owners",
			access: Viewer, own: "keyspace", read: true, paged: true, answer: client.List[fsm.ShardView]{}, etag: etagOfRow, handle: listShards,
			query: []param{{name: "owner", kind: "string", doc: "Only shards owned by this instance or node."}, {name: "pinned", kind: "boolean", doc: "Only pinned shards."}}},
		{id: "get-shard", method: http.MethodGet, path: one + "/shards/{shard}", tag: tag, summary: "Read a shard with its owner and its pin",
			access: Viewer, own: "keyspace", read: true, answer: fsm.ShardView{}, handle: getShard},
		{id: "pin-shard", method: http.MethodPut, path: one + "/shards/{shard}/pin", tag: tag, summary: "Pin a shard to an instance, which gets it when its owner has released it",
			access: Operator, write: true, query: generation, body: client.PinRequest{}, answer: fsm.ShardView{}, handle: pinShard},
		{id: "unpin-shard", method: http.MethodDelete, path: one + "/shards/{shard}/pin", tag: tag, summary: "Remove a shard's pin, if it has one",
			access: Operator, write: true, query: generation, status: http.StatusNoContent, handle: unpinShard},
		{id: "get-shard-map", method: http.MethodGet, path: one + "/map", tag: tag, summary: "Summarize the state and load of all shards in at most 128 buckets, with the progress of moves",
			access: Viewer, own: "keyspace", read: true, answer: client.ShardMap{}, handle: getShardMap,
			query: []param{{name: "shard", kind: "integer", doc: "List the shards in this shard's bucket instead of the busiest ones."}}},
		{id: "lookup-key", method: http.MethodGet, path: one + "/lookup", tag: tag, summary: "Look up a key's shard and owner",
			access: Viewer, own: "keyspace", read: true, answer: fsm.ShardView{}, handle: lookupKey,
			query: []param{{name: "key", kind: "string", required: true, doc: "The key."}}},
		{id: "get-instance-shards", method: http.MethodGet, path: own, tag: tag, summary: "List the shards that an instance owns and those it must release",
			access: Viewer, own: "instance", read: true, answer: fsm.InstanceShards{}, etag: etagOfRow, handle: instanceShards},
		{id: "release-shards", method: http.MethodPost, path: own + "/{keyspace}/release", tag: tag, summary: "Release an instance's shards after it has saved them",
			access: Operator, own: "instance", write: true, body: client.ReleaseRequest{}, answer: fsm.InstanceShards{}, etag: etagOfRow, handle: releaseShards},
	}
}

func keyspaces(s *fsm.State) *fsm.Table[fsm.Keyspace] { return &s.Keyspaces }

func listKeyspaces(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}
	return list(c, p, s.Keyspaces.From(p.from()), nil, func(k *fsm.Keyspace) bool { return !k.IsReshardTarget() })
}

// keyspace returns the keyspace of the path. Every route that is open to a keyspace's owners must get it from here.
func (c *call) keyspace(s *fsm.State) (*fsm.Keyspace, error) {
	if err := c.readmitInstance(s); err != nil {
		return nil, err
	}
	return s.Keyspaces.Lookup(c.param("keyspace"))
}

func getKeyspace(c *call) error { return show(c, c.keyspace) }

// keyspaceResource is how keyspaces are written. It is never changed.
var keyspaceResource = resource[fsm.Keyspace]{
	noun: "keyspace", command: fsm.PutKeyspace{}.Name(), table: keyspaces,
	key: func(c *call) string { return c.param("keyspace") },
	read: func(c *call, body decoder) (func(*uint64) fsm.Command, error) {
		var k fsm.Keyspace
		var sent string
		name := c.param("keyspace")
		err := body(&k, func() {
			sent, k.Name = k.Name, name
			k.Revision, k.FirstShards, k.CreatedAt, k.UpdatedAt = 0, 0, time.Time{}, time.Time{}
		})
		return func(revision *uint64) fsm.Command {
			return fsm.PutKeyspace{Keyspace: k, IfRevision: revision}
		}, sameName("keyspace", "name", name, sent, err)
	},
	keep: func(row, patch map[string]any) {
		if _, named := patch["splits"]; named {
			delete(row, "shards") // it follows from them
		}
		if _, named := patch["replicas"]; named && patch["minInSync"] == nil {
			delete(row, "minInSync") // as well
		}
	},
}

func deleteKeyspace(c *call) error {
	revision, err := c.condition(nil)
	if err != nil {
		return err
	}
	return c.remove(fsm.DeleteKeyspace{Keyspace: c.param("keyspace"), IfRevision: revision})
}

func (c *call) shardNumber() (int, error) {
	n, err := strconv.Atoi(c.param("shard"))
	if err != nil {
		return 0, fsm.Errorf(fsm.NotFound, "shard", c.param("shard"), "does not exist; shards are numbered from 0").
			WithHint("GET /v1/keyspaces/{keyspace}/lookup?key=KEY returns the shard of a key")
	}
	return n, nil
}

func (c *call) shard(s *fsm.State) (*fsm.ShardView, error) {
	k, err := c.keyspace(s)
	if err != nil {
		return nil, err
	}
	n, err := c.shardNumber()
	if err != nil {
		return nil, err
	}
	return s.LookupShard(k, n)
}

func getShard(c *call) error {
	_, shard, err := stateWith(c, c.shard)
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, shard)
}

func lookupKey(c *call) error {
	s, k, err := stateWith(c, c.keyspace)
	if err != nil {
		return err
	}
	n, err := sharding.ShardOf(k, c.query.Get("key"))
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, s.ViewShardAt(k, n))
}

// instanceShards answers from a confirmed state only: whoever misses a shard in the answer
// stops writing to it.
func instanceShards(c *call) error {
	var last *fsm.InstanceShards
	return show(c, func(s *fsm.State) (_ *fsm.InstanceShards, err error) {
		if !c.complete {
			return nil, c.unconfirmed()
		}
		last, err = s.ShardsOfInstance(c.param("instance"), last)
		return last, err
	})
}

// releaseShards answers with what the instance has left, so that it need not ask a node that
// may be behind.
func releaseShards(c *call) error {
	var req client.ReleaseRequest
	if err := c.body(&req, nil); err != nil {
		return err
	}
	id := c.param("instance")
	if _, err := c.write(fsm.ReleaseShards{Keyspace: c.param("keyspace"), Owner: id, Shards: req.Shards}); err != nil {
		return err
	}
	s := c.s.cfg.Cluster.State()
	if s.Index() < c.index {
		return errOutcomeLost()
	}
	left, err := s.ShardsOfInstance(id, nil)
	if err != nil {
		return err
	}
	c.etag(left.Revision)
	return c.json(http.StatusOK, left)
}

// behindTimeout is how long nodes may take to say what the others lack.
const behindTimeout = time.Second

func keyspaceStatus(c *call) error {
	s, k, err := stateWith(c, c.keyspace)
	if err != nil {
		return err
	}
	st := statusOfKeyspace(s, k)
	if k.Multi() && c.s.cfg.Keys != nil {
		ctx, cancel := context.WithTimeout(c.ctx, behindTimeout)
		defer cancel()
		behind := c.s.cfg.Keys.Behind(ctx, k.ID)
		for i := range st.Nodes {
			st.Nodes[i].Behind = behind[st.Nodes[i].Node]
		}
	}
	c.addUsage(st, k)
	st.Reshard = reshardStatus(c.ctx, c.s.cfg.Keys, s, k)
	if k.IsReshardTarget() {
		st.Explanation = k.Title() + ": " + st.Explanation
	}
	return c.json(http.StatusOK, st)
}

func statusOfKeyspace(s *fsm.State, k *fsm.Keyspace) *client.KeyspaceStatus {
	if k.Owners == "" {
		return statusOfReplicas(s, k)
	}
	st := &client.KeyspaceStatus{Keyspace: k.Name, Strategy: k.Strategy, Shards: k.Shards, Owners: []client.ShardOwner{}}
	byID := map[string]*client.ShardOwner{}
	owner := func(id string) *client.ShardOwner {
		if byID[id] == nil {
			byID[id] = &client.ShardOwner{Instance: id}
			if i, ok := s.Instances.Get(id); ok {
				byID[id].Node, byID[id].Address = i.Node, i.Address
			}
		}
		return byID[id]
	}
	for n, shard := range s.ShardsOf(k.Name) {
		v := s.ViewShard(k, n, shard)
		if v.Pin != "" {
			owner(v.Pin).Pinned++
		}
		switch v.State {
		case fsm.ShardUnowned:
			st.Unowned++
			continue
		case fsm.ShardReleasing:
			st.Releasing++
			owner(v.Owner).Leaving++
			if v.Next != "" {
				owner(v.Next).Coming++
			}
		case fsm.ShardOwned:
			st.Owned++
		}
		owner(v.Owner).Shards++
	}
	for _, o := range byID {
		st.Owners = append(st.Owners, *o)
	}
	slices.SortFunc(st.Owners, func(a, b client.ShardOwner) int { return cmp.Compare(a.Instance, b.Instance) })
	switch {
	case k.IsResharding():
		st.Explanation = fmt.Sprintf("resharding: %s waiting to be released, for at most %s", format.Count(st.Releasing, "shard"), k.ReleaseTimeout)
	case st.Unowned > 0 && len(s.SessionTakers(k.Owners)) == 0:
		st.Explanation = fmt.Sprintf("%s waiting for a healthy instance of group %s", format.Count(st.Unowned, "shard"), k.Owners)
	case st.Unowned > 0:
		st.Explanation = format.Count(st.Unowned, "shard") + " about to be assigned an owner"
	case st.Releasing > 0:
		st.Explanation = fmt.Sprintf("%s waiting to be released by the current owner, for at most %s", format.Count(st.Releasing, "shard"), k.ReleaseTimeout)
	case k.Frozen:
		st.Explanation = "frozen: shards move only when their owner stops"
	default:
		st.Explanation = "all shards are in place"
	}
	return st
}

// statusOfReplicas is the status of a keyspace whose data the nodes keep.
func statusOfReplicas(s *fsm.State, k *fsm.Keyspace) *client.KeyspaceStatus {
	st := &client.KeyspaceStatus{Keyspace: k.Name, Strategy: k.Strategy, Shards: k.Shards, Replicas: k.Replicas, Replication: k.Replication, Owners: []client.ShardOwner{}, Nodes: []client.ShardNode{}}
	byName := map[string]*client.ShardNode{}
	node := func(name string) *client.ShardNode {
		if byName[name] == nil {
			byName[name] = &client.ShardNode{Node: name}
		}
		return byName[name]
	}
	for _, v := range s.ViewShards(k) {
		switch v.State {
		case fsm.ShardSettled:
			st.Settled++
		case fsm.ShardMoving:
			st.Moving++
		case fsm.ShardShort:
			st.Short++
		case fsm.ShardLeaderless:
			st.Leaderless++
		}
		if v.Node != "" && !k.Multi() {
			node(v.Node).Leads++
		}
		for _, name := range v.InSync {
			node(name).Replicas++
		}
		for _, name := range newNodes(v) {
			node(name).Coming++
		}
	}
	for name, n := range byName {
		row, has := s.Nodes.Get(name)
		if has && hasDamagedStore(row) {
			n.Leads, n.Replicas = 0, 0
		}
		st.Nodes = append(st.Nodes, *n)
	}
	slices.SortFunc(st.Nodes, func(a, b client.ShardNode) int { return cmp.Compare(a.Node, b.Node) })
	faults := faultsOfReplicas(s, k)
	switch {
	case st.Leaderless > 0 && faults != "":
		st.Explanation = fmt.Sprintf("%s cannot be read or written: no working node with a complete copy leads them; %s", format.Count(st.Leaderless, "shard"), faults)
	case st.Short > 0 && faults != "":
		st.Explanation = fmt.Sprintf("%s short of %d replicas; %s", format.Count(st.Short, "shard"), k.Replicas, faults)
	case st.Leaderless > 0:
		st.Explanation = fmt.Sprintf("%s cannot be read or written: no node with a complete copy is up. If none will come back: paceline keyspace recover %s", format.Count(st.Leaderless, "shard"), k.Name)
	case st.Short > 0:
		st.Explanation = fmt.Sprintf("%s short of %d replicas; missing replicas are added as soon as a node is available and has the memory for them", format.Count(st.Short, "shard"), k.Replicas)
	case st.Moving > 0 && faults != "":
		st.Explanation = format.Count(st.Moving, "shard") + " moving; " + faults
	case st.Moving > 0:
		st.Explanation = format.Count(st.Moving, "shard") + " moving; reads and writes continue"
	default:
		st.Explanation = "all shards are in place"
	}
	return st
}

// faultsOfReplicas names the nodes whose conditions make their replicas of a keyspace unreliable; "" if there are none.
func faultsOfReplicas(s *fsm.State, k *fsm.Keyspace) string {
	const most = 3
	var list []string
	for name, n := range s.Nodes.All() {
		c, has := n.ReplicaObstacle(k)
		if has && n.State != fsm.NodeStateDown && len(list) < most {
			list = append(list, fmt.Sprintf("node %s has %s", name, c.Type))
		}
	}
	if len(list) == 0 {
		return ""
	}
	return strings.Join(list, ", ") + " (see paceline node list)"
}
