package keyspaceapi

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/ownership"
	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

// Kind returns the API of keyspaces and their shards.
func (h *Handlers) Kind() api.Kind {
	return api.Kind{
		Name: fsm.KindKeyspace, Routes: h.keyspaceRoutes,
		Add:    h.addKeyspace,
		Events: api.OneEvent(keyspaceEvent),
	}
}

func (h *Handlers) keyspaceRoutes() []*api.Route {
	const tag, all = "shards", "/v1/keyspaces"
	const one, own = all + "/{keyspace}", "/v1/instances/{instance}/shards"
	generation := []api.Param{{Name: "generation", Kind: "integer", Doc: "Fail unless the keyspace has this generation, which is 0 until a reshard renumbers its shards."}}
	return []*api.Route{
		{ID: "list-keyspaces", Method: http.MethodGet, Path: all, Tag: tag, Summary: "List the keyspaces",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.List[fsm.Keyspace]{}, Handle: listKeyspaces},
		{ID: "get-keyspace", Method: http.MethodGet, Path: one, Tag: tag, Summary: "Read a keyspace",
			Access: api.Viewer, Own: "keyspace", Read: true, Answer: fsm.Keyspace{}, ETag: api.ETagOfRow, Handle: getKeyspace},
		{ID: "put-keyspace", Method: http.MethodPut, Path: one, Tag: tag, Summary: "Create a keyspace, or change how its shards are placed",
			Access: api.Deployer, Write: true, Conditional: true, Body: fsm.Keyspace{}, Answer: fsm.Keyspace{}, Headers: []string{client.HeaderWarning}, ETag: api.ETagOfRow, Handle: keyspaceResource.Put,
			Query: []api.Param{api.ConfirmParam(fsm.KindKeyspace)}},
		{ID: "patch-keyspace", Method: http.MethodPatch, Path: one, Tag: tag, Summary: "Update fields of a keyspace (JSON merge patch)",
			Access: api.Deployer, Write: true, Conditional: true, Body: fsm.Keyspace{}, Media: api.MergePatch, Answer: fsm.Keyspace{}, ETag: api.ETagOfRow, Handle: keyspaceResource.Patch},
		{ID: "delete-keyspace", Method: http.MethodDelete, Path: one, Tag: tag, Summary: "Delete a keyspace; data stored by its owner instances is not deleted",
			Access: api.Deployer, Data: api.DataWrite, Write: true, Conditional: true, Status: http.StatusNoContent, Handle: deleteKeyspace,
			Query: []api.Param{{Name: "force", Kind: "boolean", Doc: "Delete the data of durable keys although they exchange messages with another group."}}},
		{ID: "get-keyspace-status", Method: http.MethodGet, Path: one + "/status", Tag: tag, Summary: "Get a keyspace's shard placement and pending changes",
			Access: api.Viewer, Own: "keyspace", Read: true, Answer: client.KeyspaceStatus{}, Handle: h.keyspaceStatus},
		{ID: "list-keyspace-usage", Method: http.MethodGet, Path: "/v1/usage/keyspaces", Tag: tag, Summary: "List the memory that each keyspace takes",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.List[client.KeyspaceMemory]{}, Handle: h.listKeyspaceUsage},
		{ID: "list-shards", Method: http.MethodGet, Path: one + "/shards", Tag: tag, Summary: "List the shards of a keyspace with their owners",
			Access: api.Viewer, Own: "keyspace", Read: true, Paged: true, Answer: client.List[fsm.ShardView]{}, ETag: api.ETagOfRow, Handle: listShards,
			Query: []api.Param{{Name: "owner", Kind: "string", Doc: "Only shards owned by this instance or node."}, {Name: "pinned", Kind: "boolean", Doc: "Only pinned shards."}}},
		{ID: "get-shard", Method: http.MethodGet, Path: one + "/shards/{shard}", Tag: tag, Summary: "Read a shard, by its number or name, with its owner and its pin",
			Access: api.Viewer, Own: "keyspace", Read: true, Answer: fsm.ShardView{}, Handle: getShard},
		{ID: "pin-shard", Method: http.MethodPut, Path: one + "/shards/{shard}/pin", Tag: tag, Summary: "Pin a shard, by its number or name, to an instance, which gets it when its owner has released it",
			Access: api.Operator, Write: true, Query: generation, Body: client.PinRequest{}, Answer: fsm.ShardView{}, Handle: pinShard},
		{ID: "unpin-shard", Method: http.MethodDelete, Path: one + "/shards/{shard}/pin", Tag: tag, Summary: "Remove a shard's pin, if it has one",
			Access: api.Operator, Write: true, Query: generation, Status: http.StatusNoContent, Handle: unpinShard},
		{ID: "get-shard-map", Method: http.MethodGet, Path: one + "/map", Tag: tag, Summary: "Summarize the state and load of all shards in at most 128 buckets, with the progress of moves",
			Access: api.Viewer, Own: "keyspace", Read: true, Answer: client.ShardMap{}, Handle: h.getShardMap,
			Query: []api.Param{{Name: "shard", Kind: "integer", Doc: "List the shards in this shard's bucket instead of the busiest ones."}}},
		{ID: "lookup-key", Method: http.MethodGet, Path: one + "/lookup", Tag: tag, Summary: "Look up a key's shard and owner",
			Access: api.Viewer, Own: "keyspace", Read: true, Answer: fsm.ShardView{}, Handle: lookupKey,
			Query: []api.Param{{Name: "key", Kind: "string", Required: true, Doc: "The key."}}},
		{ID: "get-instance-shards", Method: http.MethodGet, Path: own, Tag: tag, Summary: "List the shards that an instance owns and those it must release",
			Access: api.Viewer, Own: "instance", Read: true, Answer: fsm.InstanceShards{}, ETag: api.ETagOfRow, Handle: instanceShards},
		{ID: "release-shards", Method: http.MethodPost, Path: own + "/{keyspace}/release", Tag: tag, Summary: "Release an instance's shards after it has saved them",
			Access: api.Operator, Own: "instance", Write: true, Body: client.ReleaseRequest{}, Answer: fsm.InstanceShards{}, ETag: api.ETagOfRow, Handle: releaseShards},
	}
}

func keyspaces(s *fsm.State) *fsm.Table[fsm.Keyspace] { return &s.Keyspaces }

func listKeyspaces(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}
	return api.ListPage(c, p, s.Keyspaces.From(p.FirstKey()), nil, func(k *fsm.Keyspace) bool { return !k.IsReshardTarget() })
}

// findKeyspace returns the keyspace of the path. Every route that is open to a keyspace's owners must get it from here.
func findKeyspace(c *api.Call, s *fsm.State) (*fsm.Keyspace, error) {
	if err := c.ReadmitInstance(s); err != nil {
		return nil, err
	}
	return s.Keyspaces.Lookup(c.Param("keyspace"))
}

func getKeyspace(c *api.Call) error { return api.Show(c, findKeyspace) }

// keyspaceResource is how keyspaces are written. It is never changed.
var keyspaceResource = api.Resource[fsm.Keyspace]{
	Noun: "keyspace", Kind: fsm.KindKeyspace, Command: fsm.PutKeyspace{}.Name(), Table: keyspaces,
	Key: func(c *api.Call) string { return c.Param("keyspace") },
	Read: func(c *api.Call, body api.Decoder) (func(*uint64) fsm.Command, error) {
		var k fsm.Keyspace
		var sent string
		name := c.Param("keyspace")
		err := body(&k, func() {
			sent, k.Name = k.Name, name
			k.Revision, k.FirstShards, k.CreatedAt, k.UpdatedAt = 0, 0, time.Time{}, time.Time{}
		})
		return func(revision *uint64) fsm.Command {
			return fsm.PutKeyspace{Keyspace: k, IfRevision: revision}
		}, api.SameName("keyspace", "name", name, sent, err)
	},
	Keep: func(row, patch map[string]any) {
		if _, named := patch["splits"]; named {
			delete(row, "shards") // it follows from them
		}
		if _, named := patch["replicas"]; named && patch["minInSync"] == nil {
			delete(row, "minInSync") // as well
		}
		if names, named := patch["shardNames"]; named && names == nil {
			delete(row, "shardNames")
			patch["shardNames"] = map[string]any{} // omitted names would be kept
		}
	},
}

func deleteKeyspace(c *api.Call) error {
	revision, err := c.Condition()
	if err != nil {
		return err
	}
	return c.Remove(fsm.DeleteKeyspace{Keyspace: c.Param("keyspace"), IfRevision: revision, Force: c.Query.Flag("force")})
}

// shardNumber returns the number of the shard that the path has by its number or its name.
func shardNumber(c *api.Call, k *fsm.Keyspace) (int, error) {
	if n, isName := k.ShardNames[c.Param("shard")]; isName {
		return n, nil
	}

	n, err := strconv.Atoi(c.Param("shard"))
	if err != nil {
		return 0, fsm.Errorf(fsm.NotFound, "shard", c.Param("shard"), "does not exist; shards are numbered from 0, and none has this name").
			WithHint("GET /v1/keyspaces/{keyspace}/lookup?key=KEY returns the shard of a key")
	}
	return n, nil
}

func findShard(c *api.Call, s *fsm.State) (*fsm.ShardView, error) {
	k, err := findKeyspace(c, s)
	if err != nil {
		return nil, err
	}
	n, err := shardNumber(c, k)
	if err != nil {
		return nil, err
	}
	return s.LookupShard(k, n)
}

func getShard(c *api.Call) error {
	_, shard, err := api.StateWith(c, findShard)
	if err != nil {
		return err
	}
	return c.JSON(http.StatusOK, shard)
}

func lookupKey(c *api.Call) error {
	s, k, err := api.StateWith(c, findKeyspace)
	if err != nil {
		return err
	}
	n, err := sharding.ShardOf(k, c.Query.Get("key"))
	if err != nil {
		return err
	}
	return c.JSON(http.StatusOK, s.ViewShardAt(k, n))
}

// instanceShards responds from a confirmed state only: whoever misses a shard in the response
// stops writing to it.
func instanceShards(c *api.Call) error {
	var last *fsm.InstanceShards
	return api.Show(c, func(c *api.Call, s *fsm.State) (_ *fsm.InstanceShards, err error) {
		if !c.Complete {
			return nil, c.Unconfirmed()
		}
		last, err = s.ShardsOfInstance(c.Param("instance"), last)
		return last, err
	})
}

// releaseShards responds with what the instance has left, so that it need not ask a node that
// may be behind.
func releaseShards(c *api.Call) error {
	var req client.ReleaseRequest
	if err := c.Body(&req, nil); err != nil {
		return err
	}
	id := c.Param("instance")
	if _, err := c.Write(fsm.ReleaseShards{Keyspace: c.Param("keyspace"), Owner: id, Shards: req.Shards}); err != nil {
		return err
	}
	s := c.Cluster().State()
	if s.Index() < c.Index {
		return api.ErrOutcomeLost()
	}
	left, err := s.ShardsOfInstance(id, nil)
	if err != nil {
		return err
	}
	c.ETag(left.Revision)
	return c.JSON(http.StatusOK, left)
}

// behindTimeout is how long nodes may take to say what the others lack.
const behindTimeout = time.Second

func (h *Handlers) keyspaceStatus(c *api.Call) error {
	s, k, err := api.StateWith(c, findKeyspace)
	if err != nil {
		return err
	}
	st := statusOfKeyspace(s, k)
	if reasons := ownership.Explain(s, k, c.Cluster().Now()); reasons != "" {
		st.Explanation += "; " + reasons
	}
	for _, n := range slices.Sorted(maps.Values(k.ShardNames)) {
		st.Named = append(st.Named, *s.ViewShardAt(k, n))
	}
	if k.Multi() && h.deps.Keys != nil {
		ctx, cancel := context.WithTimeout(c.Ctx, behindTimeout)
		defer cancel()
		behind := h.deps.Keys.Behind(ctx, k.ID)
		for i := range st.Nodes {
			st.Nodes[i].Behind = behind[st.Nodes[i].Node]
		}
	}
	h.addUsage(c, st, k)
	st.Reshard = reshardStatus(c.Ctx, h.deps.Keys, s, k)
	if k.IsReshardTarget() {
		st.Explanation = k.Title() + ": " + st.Explanation
	}
	return c.JSON(http.StatusOK, st)
}

func statusOfKeyspace(s *fsm.State, k *fsm.Keyspace) *client.KeyspaceStatus {
	if k.IsStored() {
		return statusOfReplicas(s, k)
	}
	st := &client.KeyspaceStatus{Keyspace: k.Name, Strategy: k.Strategy, Shards: k.Shards, Owners: []client.ShardOwner{}}
	byID := map[string]*client.ShardOwner{}
	owner := func(id string) *client.ShardOwner {
		if byID[id] == nil {
			byID[id] = &client.ShardOwner{Instance: id}
			if i, ok := s.Instances.Get(id); ok {
				byID[id].Node, byID[id].Address = i.Node, s.DirectAddress(i)
			}
		}
		return byID[id]
	}
	isRouted, coldOwner := s.ShardWait(k) > 0, ""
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
			if i, _ := s.Instances.Get(v.Owner); isRouted && i.State == fsm.Running && !i.CanServe() {
				st.Unserved++
				coldOwner = i.ID
			}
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
	case st.Unowned > 0 && !ownership.Decide(ownership.Facts{State: s, Keyspace: k, Now: s.Time()}).AnyAccepts():
		st.Explanation = fmt.Sprintf("%s waiting for a healthy instance of group %s", format.Count(st.Unowned, "shard"), k.Owners)
	case st.Unowned > 0:
		st.Explanation = format.Count(st.Unowned, "shard") + " about to be assigned an owner"
	case st.Unserved > 0:
		st.Explanation = fmt.Sprintf("%s not being served: instance %s fails its traffic check", format.Count(st.Unserved, "shard"), coldOwner)
	case st.Releasing > 0:
		st.Explanation = fmt.Sprintf("%s waiting to be released by the current owner, for at most %s", format.Count(st.Releasing, "shard"), k.ReleaseTimeout)
	case k.Frozen:
		st.Explanation = "frozen: shards move only when their owner stops"
	case k.Placement == fsm.ByLoad && !shardload.IsCounted(s, k):
		st.Explanation = fmt.Sprintf("all shards are in place, in equal shares: placement by load needs group %s to route by this keyspace (--route-by-shard)", k.Owners)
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
		if has && HasDamagedStore(row) {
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

// HasDamagedStore reports whether a node's store is damaged.
func HasDamagedStore(n *fsm.Node) bool {
	_, has := n.Condition(fsm.ConditionStoreDamaged)
	return has
}
