package poolapi

import (
	"net/http"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// Kind returns the API of node pools.
func Kind() api.Kind {
	return api.Kind{
		Name: fsm.KindPool, Routes: poolRoutes,
		Add: func(b *api.Batch, c *api.Call, d client.Description) error {
			return api.AppendPut(&b.Command.Pools, poolResource, c, b, d)
		},
		Events: api.OneEvent(poolEvent),
	}
}

var poolTarget = &api.Target{Table: fsm.TableNodePools, Key: api.InPath("pool")}

func poolRoutes() []*api.Route {
	const tag, all = "pools", "/v1/pools"
	const one = all + "/{pool}"
	return []*api.Route{
		{ID: "list-pools", Method: http.MethodGet, Path: all, Tag: tag, Summary: "List the node pools with their machines",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.List[client.Pool]{}, Labelled: true, Handle: listPools},
		{ID: "get-pool", Method: http.MethodGet, Path: one, Tag: tag, Summary: "Read a node pool with its decisions and machines, including recently deleted ones",
			Access: api.Viewer, Read: true, Answer: client.Pool{}, ETag: api.ETagOfSettings, Handle: getPool},
		{ID: "put-pool", Method: http.MethodPut, Path: one, Tag: tag, Summary: "Create or replace a node pool",
			Access: api.Admin, Write: true, Conditional: true, Body: fsm.NodePool{}, Answer: fsm.NodePool{}, ETag: api.ETagOfRow, Handle: poolResource.Put,
			Query: []api.Param{api.ConfirmParam(fsm.KindPool)}},
		{ID: "patch-pool", Method: http.MethodPatch, Path: one, Tag: tag, Summary: "Update fields of a node pool (JSON merge patch)",
			Access: api.Admin, Write: true, Conditional: true, Body: fsm.NodePool{}, Media: api.MergePatch, Answer: fsm.NodePool{}, ETag: api.ETagOfRow, Handle: poolResource.Patch},
		{ID: "delete-pool", Method: http.MethodDelete, Path: one, Tag: tag, Summary: "Delete a node pool; it exists until its nodes are drained and their machines deleted",
			Access: api.Admin, Write: true, Conditional: true, Status: http.StatusNoContent, Handle: deletePool},
		{ID: "undelete-pool", Method: http.MethodPost, Path: one + "/undelete", Tag: tag, Summary: "Cancel the deletion of a node pool, and undrain its nodes",
			Access: api.Admin, Write: true, Status: http.StatusNoContent, Target: poolTarget, Handle: undeletePool},
		{ID: "discard-pool-machine", Method: http.MethodPost, Path: one + "/machines/{machine}/discard", Tag: tag, Summary: "Delete a machine whose node is down, with all data on it",
			Access: api.Admin, Write: true, Status: http.StatusNoContent, Handle: discardPoolMachine},
	}
}

func listPools(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}

	withMachines := func(row *fsm.NodePool) *client.Pool {
		pool := poolView(c, s, row)
		pool.Machines = slices.DeleteFunc(pool.Machines, func(m fsm.PoolMachine) bool { return m.State == fsm.PoolMachineDeleted })
		return pool
	}
	return api.ListPage(c, p, api.MapRows(s.NodePools.From(p.FirstKey()), withMachines), nil, nil)
}

// getPool ignores If-None-Match, because machines change without the pool's revision.
func getPool(c *api.Call) error {
	s, row, err := api.StateWith(c, func(c *api.Call, s *fsm.State) (*fsm.NodePool, error) { return s.NodePools.Lookup(c.Param("pool")) })
	if err != nil {
		return err
	}

	c.ETag(row.Revision)
	return c.JSON(http.StatusOK, poolView(c, s, row))
}

// poolResource is how node pools are written. It is never changed.
var poolResource = api.Resource[fsm.NodePool]{
	Noun: "pool", Kind: fsm.KindPool, Command: fsm.PutNodePool{}.Name(),
	Table: func(s *fsm.State) *fsm.Table[fsm.NodePool] { return &s.NodePools },
	Key:   func(c *api.Call) string { return c.Param("pool") },
	Read:  readPool,
}

func readPool(c *api.Call, body api.Decoder) (func(*uint64) fsm.Command, error) {
	var p fsm.NodePool
	var sent string
	name := c.Param("pool")
	err := body(&p, func() {
		sent, p.Name = p.Name, name
		p.Deleting, p.Status, p.CreatedAt, p.Revision = false, fsm.NodePoolStatus{}, time.Time{}, 0
	})
	if err := api.SameName("pool", "name", name, sent, err); err != nil {
		return nil, err
	}
	return func(revision *uint64) fsm.Command { return fsm.PutNodePool{Pool: p, IfRevision: revision} }, nil
}

func deletePool(c *api.Call) error {
	revision, err := c.Condition()
	if err != nil {
		return err
	}
	return c.Remove(fsm.DeleteNodePool{Pool: c.Param("pool"), IfRevision: revision})
}

func undeletePool(c *api.Call) error {
	return c.Remove(fsm.UndeleteNodePool{Pool: c.Param("pool")})
}

// discardPoolMachine checks the machine's pool before the write: that never changes.
func discardPoolMachine(c *api.Call) error {
	pool, id := c.Param("pool"), c.Param("machine")
	err := c.ConfirmRefusal(func(s *fsm.State) error {
		m, err := s.PoolMachines.Lookup(id)
		if err == nil && m.Pool != pool {
			return fsm.Errorf(fsm.NotFound, "machine", id, "belongs to pool %s", m.Pool)
		}
		return err
	})
	if err != nil {
		return err
	}
	return c.Remove(fsm.DiscardPoolMachine{ID: id})
}
