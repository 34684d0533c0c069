package api

import (
	"hash/maphash"
	"log/slog"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/fairlimit"
)

// Whatever a client can hold for long is charged to its token: connections, blocking reads, streams and watchers. Each
// has a limit, and a reserve for the tokens that hold little (ADR 119).

// waitPools count the requests that wait.
type waitPools struct {
	blocked, streams, watchers *fairlimit.Pool
}

func newWaitPools(blocked, streams, watchers int, log *slog.Logger) waitPools {
	pool := func(name string, limit int) *fairlimit.Pool {
		return fairlimit.New(fairlimit.Config{Name: name, Limit: limit, Reserve: fairlimit.ReserveOf(limit), Logger: log})
	}
	return waitPools{pool("blocking reads", blocked), pool("open streams", streams), pool("service watchers", watchers)}
}

// Waits returns how much of the limits on blocking reads, streams and service watchers is in use.
func (s *Server) Waits() []fairlimit.Usage {
	return []fairlimit.Usage{s.waits.blocked.Usage(), s.waits.streams.Usage(), s.waits.watchers.Usage()}
}

// occupy charges a place in a pool to the caller, until release is called.
func (c *Call) occupy(pool *fairlimit.Pool) (release func(), err error) {
	if !pool.Take(c.holder) {
		return nil, errAtLimit(c.s.cfg.Node, pool.Usage())
	}
	return func() { pool.Release(c.holder) }, nil
}

func errAtLimit(node string, u fairlimit.Usage) error {
	return fsm.Errorf(fsm.Exhausted, "node", node, "has reached its limit of %d %s", u.Limit, u.Name).
		WithHint("use fewer with this token, or spread them over more nodes")
}

// holdConn protects the request's connection from eviction, and charges it to the caller. If the caller has too many,
// the connection closes after the response.
func holdConn(c *Call) error {
	if release, isGranted := connOf(c).Hold(c.holder); isGranted {
		c.releaseConn = release
		return nil
	}

	c.gin.Writer.Header().Set("Connection", "close")
	c.isTurnedAway = true
	return errAtLimit(c.s.cfg.Node, c.s.conns.Claims())
}

// closeIfCharged closes a connection after a 401 if it is still charged to a token. Otherwise, a client that retries
// would keep the API full after its token was revoked.
func closeIfCharged(c *Call) {
	if connOf(c).WasAuthenticated() {
		c.gin.Writer.Header().Set("Connection", "close")
	}
}

var holderSeed = maphash.MakeSeed()

// holderOf returns whom the places of a request are charged to, given the token that it was identified by.
func holderOf(c *Call, who *fsm.Token) fairlimit.Holder {
	switch {
	case c.callerInstance != nil:
		return fairlimit.Holder{Kind: "instance", Name: c.callerInstance.ID}
	case len(who.Hash) > 0:
		return fairlimit.Holder{Kind: "token", Name: who.Name}
	case who != anybody:
		return fairlimit.Holder{Kind: "local token with role", Name: who.Role, Key: who.Revision}
	}

	// An open API trusts its clients, and must only tell them apart. Many share an address, so a token counts although
	// nobody checks it, and the routes of instances are counted separately.
	remote, _ := addresses(c.gin.Request)
	h := fairlimit.Holder{Kind: "address", Name: remote.String(), Key: maphash.String(holderSeed, credentials(c).Get("Authorization"))}
	if c.Route.Own == "instance" || c.Route.Own == "keyspace" {
		h.Kind = "instances at"
	}
	return h
}

// CountBlockingRead charges a blocking read to the caller, until release is called.
func CountBlockingRead(c *Call) (release func(), err error) { return c.occupy(c.s.waits.blocked) }

// CountWatcher charges the watcher of a service to the caller, until release is called.
func CountWatcher(c *Call) (release func(), err error) { return c.occupy(c.s.waits.watchers) }

// LimitWaits gives blocking reads, streams and watchers a lower limit each, for tests. Metrics keep showing the earlier pools.
func (s *Server) LimitWaits(n int) { s.waits = newWaitPools(n, n, n, slog.New(slog.DiscardHandler)) }
