package resp

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Most cluster clients reload their slot map when a connection fails. go-redis does so only after a
// MOVED, or once a minute, and sends requests to a dead node until then. The survivors have no cause
// for a MOVED, because they keep their slots. So after a node is lost, they redirect each connection
// of go-redis once, to themselves.
const (
	// goRedis begins the library name that go-redis gives with CLIENT SETINFO.
	goRedis = "go-redis"
	// goRedisReloads is how often go-redis reloads its map unprompted.
	goRedisReloads = time.Minute
	// lossCheckEvery is how often requests make the server look for lost nodes.
	lossCheckEvery = 20 * time.Millisecond
	// promptPause is the least time between two prompts to one host. A redirected request may be
	// repeated on another connection, and has only a few attempts.
	promptPause = 50 * time.Millisecond
	// From retriesBegin to retriesEnd after a loss, requests that have tried the dead node arrive with their
	// last attempts, which a MOVED would fail. go-redis dials for 400 ms in each attempt.
	retriesBegin = 300 * time.Millisecond
	retriesEnd   = 2 * time.Second
	// watchCallback is for how long after its EXEC a callback of go-redis's Watch may still use the connection.
	// It follows no MOVED there: it reports an error, or in older versions repeats the committed transaction.
	watchCallback = 250 * time.Millisecond
)

// losses tracks the nodes to which clients should not be sent.
type losses struct {
	mu       sync.Mutex
	checked  time.Time
	nodes    map[string]bool
	latest   time.Time            // when the last of them was noticed
	prompted map[string]time.Time // by the client's host, since then
}

// isLost reports whether a node is down, or this node has lost its connections to it.
func (s *Server) isLost(st *fsm.State, node string) bool {
	if node == s.cfg.Node {
		return false
	}
	if n, exists := st.Nodes.Get(node); exists && n.State == fsm.NodeStateDown {
		return true
	}
	return s.cfg.Disconnected != nil && s.cfg.Disconnected(node)
}

// direct returns where clients reach a node, or "" if this one should forward their commands.
func (s *Server) direct(ctx context.Context, st *fsm.State, node string) string {
	if s.isLost(st, node) {
		return ""
	}
	return s.cfg.Direct(ctx, node)
}

// latestLoss returns when the server last noticed the loss of a node.
func (s *Server) latestLoss(now time.Time) time.Time {
	l := &s.losses
	l.mu.Lock()
	defer l.mu.Unlock()

	if now.Sub(l.checked) < lossCheckEvery {
		return l.latest
	}

	st := s.cfg.Cluster.State()
	lost := map[string]bool{}
	for _, store := range st.Stores.All() {
		if store.Node == "" || !s.isLost(st, store.Node) {
			continue
		}

		lost[store.Node] = true
		if !l.nodes[store.Node] {
			l.latest = now
			l.prompted = map[string]time.Time{}
		}
	}

	l.nodes = lost
	l.checked = now
	return l.latest
}

// takeTurn reports whether a client may be prompted now, and notes that it is.
func (l *losses) takeTurn(client net.Addr, now time.Time) bool {
	host, _, _ := net.SplitHostPort(client.String()) // those without one share their turns

	l.mu.Lock()
	defer l.mu.Unlock()

	if now.Sub(l.prompted[host]) < promptPause {
		return false
	}
	l.prompted[host] = now
	return true
}

// mayBeLastAttempt reports whether the client's command should be forwarded, not redirected.
func (c *client) mayBeLastAttempt() bool {
	if !c.isGoRedis {
		return false
	}

	now := time.Now()
	age := now.Sub(c.s.latestLoss(now))
	return age >= retriesBegin && age < retriesEnd
}

// redirectAddress returns where to send the client for the keys of a node, or "" if this one should forward.
// A pipeline that was sent to a node is sent there to its end: a forwarded command would overtake the redirected ones.
func (c *client) redirectAddress(ctx context.Context, st *fsm.State, node string) string {
	if slices.Contains(c.redirectedTo, node) {
		return c.s.cfg.Direct(ctx, node)
	}

	address := c.s.direct(ctx, st, node)
	if address == "" || c.mayBeLastAttempt() {
		return ""
	}

	c.redirectedTo = append(c.redirectedTo, node)
	return address
}

// hasSlotMap reports whether clients send the keys of a keyspace to several nodes.
func hasSlotMap(k *fsm.Keyspace) bool { return hasClusterClients(k) && !k.Multi() && k.Shards > 1 }

// promptReload redirects a command of go-redis to this node if the client may not know of a lost node,
// and reports whether it did. It spares pipelines and transactions, whose order a repetition would change.
func (c *client) promptReload(ctx context.Context, k *fsm.Keyspace, key []byte) bool {
	if !c.isGoRedis || !c.isSingle || c.watches != nil || !hasSlotMap(k) {
		return false
	}

	now := time.Now()
	loss := c.s.latestLoss(now)
	if !loss.After(c.knownLoss) || now.Sub(loss) > goRedisReloads || c.mayBeLastAttempt() {
		return false
	}
	if now.Sub(c.watchEnded) < watchCallback {
		return false
	}

	address := c.s.cfg.Direct(ctx, c.s.cfg.Node)
	if address == "" || !c.s.losses.takeTurn(c.conn.RemoteAddr(), now) || c.in.hasMore() {
		return false
	}

	c.knownLoss = loss
	c.refuse(ctx, "%s", MovedError(key, address))
	return true
}
