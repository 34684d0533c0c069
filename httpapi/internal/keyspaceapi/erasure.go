package keyspaceapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// A request asks the nodes every erasurePoll for up to erasureWait, so that a client's loop adds few lines to the audit trail.
	erasureWait = 3 * time.Second
	erasurePoll = 250 * time.Millisecond
)

// erasureID matches what [rand.Text] returns. An ID that a client has made up could be one that the nodes have confirmed before.
var erasureID = regexp.MustCompile(`^[A-Z2-7]{26,64}$`)

// ErasureRoutes returns the routes that remove deleted values of durable keys from the nodes' files, and find erased keys.
func (h *Handlers) ErasureRoutes() []*api.Route {
	return []*api.Route{
		{ID: "erase-durable-values", Method: http.MethodPost, Path: "/v1/keyspaces/{keyspace}/durable-erasure", Tag: "keys",
			Summary: "Remove deleted and overwritten values of durable keys from the files of all nodes; repeat it until it is confirmed",
			Access:  api.Deployer, Data: api.DataWrite, Noted: true, Body: client.ErasureRequest{}, BodyOptional: true, Answer: client.Erasure{}, Handle: h.erase,
			Query: []api.Param{{Name: "id", Kind: "string", Doc: "The ID from an earlier response, to follow that erasure. Without it, a new one begins."}}},
		{ID: "find-erased-keys", Method: http.MethodPost, Path: "/v1/keyspaces/{keyspace}/durable-erased-keys", Tag: "keys",
			Summary: "Find out which of up to 256 durable keys the cluster has erased",
			Access:  api.Viewer, Data: api.DataRead, Noted: true, Body: client.ErasedKeysQuery{}, Answer: client.ErasedKeys{}, Handle: findErasedKeys},
	}
}

// findErasedKeys reads only the record of erasures, which outlives a keyspace.
func findErasedKeys(c *api.Call) error {
	var q client.ErasedKeysQuery
	if err := c.Body(&q, nil); err != nil {
		return err
	}
	if len(q.KeysBase64) == 0 || len(q.KeysBase64) > durablekeys.MaxRepairs {
		return api.InvalidField("body", "", "keysBase64", fmt.Sprintf("must have 1 to %d keys", durablekeys.MaxRepairs))
	}
	group, isDataName := strings.CutSuffix(c.Param("keyspace"), fsm.DurableDataName(""))
	if !isDataName {
		return fsm.Errorf(fsm.Invalid, "keyspace", c.Param("keyspace"), "does not store durable keys")
	}

	st, err := c.StrongState()
	if err != nil {
		return err
	}
	if err := c.Admit(); err != nil {
		return err
	}

	out := client.ErasedKeys{KeysBase64: []string{}, Erasures: map[string]uint64{}}
	_, out.Complete = st.ErasuresAfter(q.After, q.AfterIndex)
	keys, err := decodeErasedKeys(q.KeysBase64)
	if err != nil {
		return err
	}
	for n, key := range keys {
		if st.IsErasedAfter(group, string(key), q.After, q.AfterIndex) {
			out.KeysBase64 = append(out.KeysBase64, q.KeysBase64[n])
			out.Erasures[q.KeysBase64[n]] = st.LastErasure(group, string(key))
		}
	}
	return c.JSON(http.StatusOK, out)
}

func decodeErasedKeys(keysBase64 []string) (keys [][]byte, err error) {
	for n, encoded := range keysBase64 {
		key, err := base64.StdEncoding.DecodeString(encoded)
		if err != nil {
			return nil, api.InvalidField("body", "", fmt.Sprintf("keysBase64.%d", n), "must be base64")
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// readErasedKeys returns the keys that an erasure's body names.
func readErasedKeys(c *api.Call) (erased durablekeys.ErasedKeys, err error) {
	var body client.ErasureRequest
	if err := c.Body(&body, nil); err != nil {
		return erased, err
	}
	if len(body.KeysBase64) > durablekeys.MaxRepairs {
		return erased, api.InvalidField("body", "", "keysBase64", fmt.Sprintf("must have at most %d keys", durablekeys.MaxRepairs))
	}

	erased.Group = strings.TrimSuffix(c.Param("keyspace"), fsm.DurableDataName(""))
	erased.Keys, err = decodeErasedKeys(body.KeysBase64)
	for _, key := range erased.Keys {
		err = cmp.Or(err, durablekeys.CheckKey(string(key)))
	}
	return erased, err
}

func (h *Handlers) erase(c *api.Call) error {
	if h.deps.Eraser == nil {
		return api.Unavailable(c.Node() + " has no store")
	}
	keys, err := readErasedKeys(c)
	if err != nil {
		return err
	}
	if err := checkErasable(c); err != nil {
		return err
	}

	id := c.Query.Get("id")
	if id == "" {
		id = rand.Text()
	}
	if !erasureID.MatchString(id) {
		return api.InvalidField("request", "", "id", "is not the ID of an erasure; leave it out to begin one")
	}

	ctx, cancel := context.WithTimeout(c.Ctx, erasureWait+h.deps.WriteTimeout)
	defer cancel()
	nodes, err := h.awaitErasure(ctx, id, keys)
	if err != nil {
		return err
	}

	out := client.Erasure{ID: id, Confirmed: areConfirmed(nodes), Nodes: []client.ErasureNode{}, Remaining: remainingPlaces(c.Cluster().State(), c.Param("keyspace"), nodes)}
	for _, n := range nodes {
		out.Nodes = append(out.Nodes, client.ErasureNode{Node: n.Node, Confirmed: n.IsConfirmed, Down: n.IsDown, Percent: n.Percent, Obstacle: n.Obstacle})
	}
	return c.JSON(http.StatusOK, out)
}

// checkErasable is [Handlers.dataToRepair] for a keyspace that may have been deleted, and still be in the nodes' files.
func checkErasable(c *api.Call) error {
	st, err := c.StrongState()
	if err != nil {
		return err
	}
	if err := c.Admit(); err != nil {
		return err
	}

	group, isDataName := strings.CutSuffix(c.Param("keyspace"), fsm.DurableDataName(""))
	k, err := st.Keyspaces.Lookup(c.Param("keyspace"))
	switch {
	case err == nil:
		err = checkDurableData(k)
	case isDataName:
		err = nil
	}
	return cmp.Or(err, st.CheckReach(c.Caller, fsm.Ref{Kind: fsm.KindGroup, Name: group}))
}

// awaitErasure returns the nodes' progress once all that are up have confirmed, or after erasureWait.
func (h *Handlers) awaitErasure(ctx context.Context, id string, keys durablekeys.ErasedKeys) ([]durablekeys.NodeErasure, error) {
	for began := time.Now(); ; {
		nodes, err := h.deps.Eraser.Force(ctx, id, keys)
		isAwaited := slices.ContainsFunc(nodes, func(n durablekeys.NodeErasure) bool { return !n.IsConfirmed && !n.IsDown })
		if err != nil || !isAwaited || time.Since(began) >= erasureWait || !async.Sleep(ctx, erasurePoll) {
			return nodes, err
		}
	}
}

func areConfirmed(nodes []durablekeys.NodeErasure) bool {
	return !slices.ContainsFunc(nodes, func(n durablekeys.NodeErasure) bool { return !n.IsConfirmed })
}

// describeSetAside describes a directory of saved replicas, or the files of a whole store, which no command lists.
func describeSetAside(node, path, keyspace string) string {
	if strings.HasSuffix(path, ".set-aside") {
		return fmt.Sprintf("the copies that node %s has set aside in %s, if any is of keyspace %s; `paceline set-aside list %[3]s` shows them", node, path, keyspace)
	}
	return fmt.Sprintf("the files of a damaged store in %s on node %s, with old values of all keyspaces; delete them once no key is missing", path, node)
}

// remainingPlaces lists where a keyspace's values may remain: first the places that the cluster knows, then those that it cannot know.
func remainingPlaces(st *fsm.State, keyspace string, nodes []durablekeys.NodeErasure) (places []client.ErasurePlace) {
	for _, n := range nodes {
		for _, path := range n.SetAside {
			places = append(places, client.ErasurePlace{Kind: "set_aside", Node: n.Node, Name: path, Description: describeSetAside(n.Node, path, keyspace)})
		}
		for _, name := range n.Lost {
			if isAnotherGroups := name != keyspace && strings.HasSuffix(name, fsm.DurableDataName("")); isAnotherGroups {
				continue
			}
			places = append(places, client.ErasurePlace{Kind: "lost_keyspace", Node: n.Node, Name: name,
				Description: fmt.Sprintf("the store of node %s, which keeps keyspace %s since a recovery of the cluster has lost it", n.Node, name)})
		}
	}

	return append(places,
		client.ErasurePlace{Kind: "backups", Description: "backups, exports and the results of jobs; " + describeRestores(st)},
		client.ErasurePlace{Kind: "logs", Description: "the output of instances, and access logs, which have the paths of requests"},
		client.ErasurePlace{Kind: "other_keys", Description: "the values and waiting messages of other keys, with their copies in the history of turns unless an erasure has cleared that, " +
			"and the saved responses of keys that were not deleted whole"},
		client.ErasurePlace{Kind: "removed_nodes", Description: "the disks of nodes that were removed, and snapshots of disks"},
	)
}

// describeRestores says whether a restore brings erased keys back.
func describeRestores(st *fsm.State) string {
	count, limit := st.CountErasedKeys()
	return fmt.Sprintf("a restore or an import into this cluster leaves out the keys that were erased by name (it remembers %d, of at most %d), "+
		"but another cluster, or an import into another group, brings them back", count, limit)
}
