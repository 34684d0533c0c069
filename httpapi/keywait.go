package httpapi

import (
	"context"
	"strconv"

	"github.com/pacelinehq/paceline/sharding/store"
)

// keyAwaiter is a [Keys] that can wait for the change of a key.
type keyAwaiter interface {
	// Await returns when the key may no longer have the revision, or when ctx ends.
	Await(ctx context.Context, keyspace, key string, revision uint64)
}

var _ keyAwaiter = (*store.Store)(nil)

// blocksForKey reports whether a read of a key waits for a change.
func (c *call) blocksForKey() bool {
	namesRevision := headerLines(c.gin.Request.Header, "If-None-Match") != ""
	return c.query.Has("index") || (c.query.Has("wait") && namesRevision)
}

// hasKeyRevision reports whether the client already has a revision of the key; 0 stands for no value. If-None-Match says so
// if it is there, because index is then usually that of the log, as on other routes.
func (c *call) hasKeyRevision(revision uint64) bool {
	if headerLines(c.gin.Request.Header, "If-None-Match") != "" {
		return c.hasTag(revision)
	}
	return c.query.Get("index") == strconv.FormatUint(revision, 10)
}

// awaitKey returns a key's value once the client does not have it, or when the wait is over. It reads at the keyspace's
// highest consistency, because a weak read could return a value older than the client's.
func (c *call) awaitKey(keys Keys) (store.Value, error) {
	wait, err := c.span("wait", defaultWait, maxWait)
	if err != nil {
		return store.Value{}, err
	}

	v, err := c.readKey(keys)
	awaiter, canWait := keys.(keyAwaiter)
	if err != nil || !c.hasKeyRevision(v.Revision) || wait == 0 || !canWait {
		return v, err
	}

	release, err := c.occupy(c.s.waits.blocked)
	if err != nil {
		return v, err
	}
	defer release()
	ctx, done := c.blocking(wait)
	defer done()

	for err == nil && c.hasKeyRevision(v.Revision) && ctx.Err() == nil {
		awaiter.Await(ctx, c.param("keyspace"), c.param("key"), v.Revision)
		v, err = c.readKey(keys)

		// The token may have been revoked, also during the read, or the node can no longer tell.
		if err := c.admit(); err != nil {
			return store.Value{}, err
		}
	}
	return v, err
}

// readKey is one read of a request that may last longer than a read.
func (c *call) readKey(keys Keys) (store.Value, error) {
	ctx, cancel := context.WithTimeout(c.ctx, c.s.cfg.WriteTimeout)
	defer cancel()
	return keys.Get(ctx, c.param("keyspace"), c.param("key"))
}
