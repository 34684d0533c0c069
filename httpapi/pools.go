package httpapi

import (
	"net/http"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

var poolAPI = kindAPI{
	name: fsm.KindPool, routes: poolRoutes,
	add: func(b *batch, c *call, d client.Description) error {
		return appendPut(&b.command.Pools, poolResource, c, b, d)
	},
	events: oneEvent(poolEvent),
}

func poolRoutes() []*route {
	const tag, all = "pools", "/v1/pools"
	const one = all + "/{pool}"
	return []*route{
		{id: "list-pools", method: http.MethodGet, path: all, tag: tag, summary: "List the node pools with their machines",
			access: Viewer, read: true, paged: true, answer: client.List[client.Pool]{}, labelled: true, handle: listPools},
		{id: "get-pool", method: http.MethodGet, path: one, tag: tag, summary: "Read a node pool with its decisions and machines, including recently deleted ones",
			access: Viewer, read: true, answer: client.Pool{}, etag: etagOfSettings, handle: getPool},
		{id: "put-pool", method: http.MethodPut, path: one, tag: tag, summary: "Create or replace a node pool",
			access: Admin, write: true, conditional: true, body: fsm.NodePool{}, answer: fsm.NodePool{}, etag: etagOfRow, handle: poolResource.put},
		{id: "patch-pool", method: http.MethodPatch, path: one, tag: tag, summary: "Update fields of a node pool (JSON merge patch)",
			access: Admin, write: true, conditional: true, body: fsm.NodePool{}, media: mergePatch, answer: fsm.NodePool{}, etag: etagOfRow, handle: poolResource.patch},
		{id: "delete-pool", method: http.MethodDelete, path: one, tag: tag, summary: "Delete a node pool; it exists until its nodes are drained and their machines deleted",
			access: Admin, write: true, conditional: true, status: http.StatusNoContent, handle: deletePool},
		{id: "undelete-pool", method: http.MethodPost, path: one + "/undelete", tag: tag, summary: "Cancel the deletion of a node pool, and undrain its nodes",
			access: Admin, write: true, status: http.StatusNoContent, target: poolTarget, handle: undeletePool},
		{id: "discard-pool-machine", method: http.MethodPost, path: one + "/machines/{machine}/discard", tag: tag, summary: "Delete a machine whose node is down, with all data on it",
			access: Admin, write: true, status: http.StatusNoContent, handle: discardPoolMachine},
	}
}

func listPools(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}

	withMachines := func(row *fsm.NodePool) *client.Pool {
		pool := c.poolView(s, row)
		pool.Machines = slices.DeleteFunc(pool.Machines, func(m fsm.PoolMachine) bool { return m.State == fsm.PoolMachineDeleted })
		return pool
	}
	return list(c, p, each(s.NodePools.From(p.from()), withMachines), nil, nil)
}

// getPool ignores If-None-Match, because machines change without the pool's revision.
func getPool(c *call) error {
	s, row, err := stateWith(c, func(s *fsm.State) (*fsm.NodePool, error) { return s.NodePools.Lookup(c.param("pool")) })
	if err != nil {
		return err
	}

	c.etag(row.Revision)
	return c.json(http.StatusOK, c.poolView(s, row))
}

// poolResource is how node pools are written. It is never changed.
var poolResource = resource[fsm.NodePool]{
	noun: "pool", command: fsm.PutNodePool{}.Name(),
	table: func(s *fsm.State) *fsm.Table[fsm.NodePool] { return &s.NodePools },
	key:   func(c *call) string { return c.param("pool") },
	read:  readPool,
}

func readPool(c *call, body decoder) (func(*uint64) fsm.Command, error) {
	var p fsm.NodePool
	var sent string
	name := c.param("pool")
	err := body(&p, func() {
		sent, p.Name = p.Name, name
		p.Deleting, p.Status, p.CreatedAt, p.Revision = false, fsm.NodePoolStatus{}, time.Time{}, 0
	})
	if err := sameName("pool", "name", name, sent, err); err != nil {
		return nil, err
	}
	return func(revision *uint64) fsm.Command { return fsm.PutNodePool{Pool: p, IfRevision: revision} }, nil
}

func deletePool(c *call) error {
	revision, err := c.condition(nil)
	if err != nil {
		return err
	}
	return c.remove(fsm.DeleteNodePool{Pool: c.param("pool"), IfRevision: revision})
}

func undeletePool(c *call) error {
	return c.remove(fsm.UndeleteNodePool{Pool: c.param("pool")})
}

// discardPoolMachine checks the machine's pool before the write: that never changes.
func discardPoolMachine(c *call) error {
	pool, id := c.param("pool"), c.param("machine")
	err := c.confirmRefusal(func(s *fsm.State) error {
		m, err := s.PoolMachines.Lookup(id)
		if err == nil && m.Pool != pool {
			return fsm.Errorf(fsm.NotFound, "machine", id, "belongs to pool %s", m.Pool)
		}
		return err
	})
	if err != nil {
		return err
	}
	return c.remove(fsm.DiscardPoolMachine{ID: id})
}
