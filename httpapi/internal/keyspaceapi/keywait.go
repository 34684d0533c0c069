package keyspaceapi

import (
	"context"
	"strconv"

	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// blocksForKey reports whether a read of a key waits for a change.
func blocksForKey(c *api.Call) bool {
	namesRevision := api.HeaderLines(c.Request().Header, "If-None-Match") != ""
	return c.Query.Has("index") || (c.Query.Has("wait") && namesRevision)
}

// hasKeyRevision reports whether the client already has a revision of the key; 0 stands for no value. If-None-Match says so
// if it is there, because index is then usually that of the log, as on other routes.
func hasKeyRevision(c *api.Call, revision uint64) bool {
	if api.HeaderLines(c.Request().Header, "If-None-Match") != "" {
		return c.HasTag(revision)
	}
	return c.Query.Get("index") == strconv.FormatUint(revision, 10)
}

// awaitKey returns a key's value once the client does not have it, or when the wait is over. It reads at the keyspace's
// highest consistency, because a weak read could return a value older than the client's.
func (h *Handlers) awaitKey(c *api.Call, keys Keys) (store.Value, error) {
	wait, err := c.Query.Span("wait", limits.DefaultWait, limits.MaxWait)
	if err != nil {
		return store.Value{}, err
	}

	v, err := h.readKey(c, keys)
	if err != nil || !hasKeyRevision(c, v.Revision) || wait == 0 {
		return v, err
	}

	release, err := api.CountBlockingRead(c)
	if err != nil {
		return v, err
	}
	defer release()
	ctx, done := c.Blocking(wait)
	defer done()

	for err == nil && hasKeyRevision(c, v.Revision) && ctx.Err() == nil {
		keys.Await(ctx, c.Param("keyspace"), c.Param("key"), v.Revision)
		v, err = h.readKey(c, keys)

		// The token may have been revoked, also during the read, or the node can no longer tell.
		if err := c.Admit(); err != nil {
			return store.Value{}, err
		}
	}
	return v, err
}

// readKey is one read of a request that may last longer than a read.
func (h *Handlers) readKey(c *api.Call, keys Keys) (store.Value, error) {
	ctx, cancel := context.WithTimeout(c.Ctx, h.deps.WriteTimeout)
	defer cancel()
	return keys.Get(ctx, c.Param("keyspace"), c.Param("key"))
}
