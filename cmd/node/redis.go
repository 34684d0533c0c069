package node

import (
	"context"
	"fmt"
	"net"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/sys/openfiles"
	"github.com/pacelinehq/paceline/internal/sys/secureport"
	"github.com/pacelinehq/paceline/keyvalue/resp"
)

// redisServer is one of the node's ports for clients of Redis.
type redisServer struct {
	*resp.Server
	name  string // in a status
	conns net.Listener
	stop  context.CancelFunc
	ended chan struct{}
}

// newRedis listens for clients of Redis: for all at one port, and at the other for those that know Redis Cluster,
// which go to the node that has a key.
func (n *Node) newRedis() error {
	if n.env.NoAPI || n.store == nil {
		return nil
	}
	n.broker = resp.NewBroker(n.cfg.Name, n.cluster, n.reg)
	cfg := resp.Config{
		Node: n.cfg.Name, Cluster: n.cluster, Store: n.store, Commands: n.commands, Broker: n.broker, Authorize: n.authorizeRedis, Secure: n.access.SecureRedis,
		Direct: n.redisAddressOf, Disconnected: n.cluster.Disconnected, MaxClients: redisConnections(openfiles.Limit()), Logger: n.log, Registerer: n.reg,
	}
	for _, port := range []struct {
		name, flag string
		addr       *string
		redirects  bool
	}{{"Redis", "redis-addr", &n.cfg.RedisAddr, false}, {"Redis Cluster", "redis-cluster-addr", &n.cfg.RedisClusterAddr, true}} {
		if *port.addr == config.Off {
			continue
		}
		l, err := n.env.Sockets.ListenDirect(port.flag, *port.addr)
		if err != nil && n.cfg.IsImplicit(port.flag) {
			n.log.Warn("Redis listener disabled: cannot listen on its default address; set another with the flag", "flag", "--"+port.flag, "error", err)
			*port.addr = config.Off
			continue
		}
		if err != nil {
			return config.ListenError("Redis address", port.flag, *port.addr, err)
		}
		*port.addr, cfg.Redirects = l.Addr().String(), port.redirects
		n.redis = append(n.redis, &redisServer{Server: resp.New(cfg), name: port.name, conns: l})
	}
	return nil
}

// redisConnections keeps a Redis port within a third of the descriptors that traffic leaves, so that it evicts
// before the node runs out of them. With the unit's limit, that is above the port's own maximum.
func redisConnections(openFiles uint64) int {
	_, reserve := openfiles.Divide(openFiles)
	return int(reserve / 3)
}

// authorizeRedis returns the rights of a client of Redis.
func (n *Node) authorizeRedis(ctx context.Context, conn net.Conn, token string) (*fsm.Token, error) {
	from, local := secureport.IP(conn.RemoteAddr()), secureport.IP(conn.LocalAddr())
	var err error
	if token != "" {
		var t *fsm.Token
		if t, err = n.api.Holder(ctx, token, secureport.SameMachine(from, local)); err == nil {
			return t, n.api.Confirm(ctx, t, httpapi.DataPatience)
		}
		n.noteRefusal(from.String(), err)
	}
	if !fsm.IsToken(token) && n.access.IsOpen(from, local) {
		return &fsm.Token{Role: fsm.RoleAdmin}, nil
	}
	return nil, err
}

// startRedis begins to answer. The clients go before the node ends its part in the cluster.
func (n *Node) startRedis(ctx context.Context) {
	for _, r := range n.redis {
		ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		r.stop, r.ended = cancel, make(chan struct{})
		go func() {
			defer close(r.ended)
			if err := r.Serve(ctx, r.conns); err != nil {
				n.fail(fmt.Errorf("the Redis server stopped: %w", err))
			}
		}()
	}
}

// stopRedis lets the clients of Redis have their answers, and ends their connections.
func (n *Node) stopRedis() {
	for _, r := range n.redis {
		if r.stop == nil {
			_ = r.conns.Close()
			continue
		}
		r.stop()
	}
	for _, r := range n.redis {
		if r.ended != nil {
			<-r.ended
		}
	}
	if n.broker != nil {
		n.broker.Close()
	}
}

// ownRedisAddress is where other nodes send cluster clients to reach this one; "" if they must forward instead.
func (n *Node) ownRedisAddress() string {
	if n.cfg.RedisClusterAddr == config.Off || len(n.redis) == 0 {
		return ""
	}
	return n.cfg.AdvertisedRedisCluster()
}

// redisAddressOf is where this node sends cluster clients to reach a node.
func (n *Node) redisAddressOf(ctx context.Context, node string) string {
	isLocalOnly := n.cfg.RedisClusterAddr != config.Off && config.IsLoopback(n.cfg.RedisClusterAddr)
	if node == n.cfg.Name && isLocalOnly { // then its own clients are on this machine
		return n.cfg.RedisClusterAddr
	}
	return n.remote.redis.Of(ctx, node)
}
