package node

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/credentials"
	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/sys/openfiles"
	"github.com/pacelinehq/paceline/internal/sys/secureport"
	"github.com/pacelinehq/paceline/keyvalue/resp"
	"github.com/pacelinehq/paceline/monitoring/audit"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/monitoring/nodereport"
)

// redisServer is one of the node's ports for clients of Redis.
type redisServer struct {
	*resp.Server
	name  string // in a status
	conns net.Listener
	stop  context.CancelFunc
	ended chan struct{}
}

// redisPorts are those of the node's two ports that are open.
type redisPorts struct {
	servers []*redisServer
	broker  *resp.Broker
	now     func() time.Time
	failed  failure
}

// newRedis listens for clients of Redis: for all at one port, and at the other for those that know Redis Cluster,
// which go to the node that has a key.
func (n *Node) newRedis() error {
	hasPorts := !n.env.NoAPI && n.store != nil
	// own is where other nodes send cluster clients to reach this one; "" if they must forward instead.
	// It depends on the machine's interfaces, which may change.
	own := func() string {
		if !hasPorts || n.cfg.RedisClusterAddr == config.Off {
			return ""
		}
		return n.cfg.AdvertisedRedisCluster()
	}
	addresses := remote.NewRedisAddresses(n.cfg.Name, n.cluster, own)
	addresses.Serve()
	if !hasPorts {
		return nil
	}

	ports := &redisPorts{broker: resp.NewBroker(n.cfg.Name, n.cluster, n.reg), now: n.cluster.Now, failed: n.failed}
	n.components.add(component{name: "Redis", on: hooks{serve: ports.start, closeRedis: ports.stop}, report: ports.report})

	direct := func(ctx context.Context, node string) string {
		isLocalOnly := n.cfg.RedisClusterAddr != config.Off && config.IsLoopback(n.cfg.RedisClusterAddr)
		if node == n.cfg.Name && isLocalOnly { // then its own clients are on this machine
			return n.cfg.RedisClusterAddr
		}
		return addresses.Of(ctx, node)
	}
	cfg := resp.Config{
		Node: n.cfg.Name, Cluster: redisCluster{n.cluster}, Store: n.store, Commands: n.commands, Broker: ports.broker,
		Authorize: redisLogin(n.api, n.access, n.trail), Secure: n.access.SecureRedis,
		Direct: direct, Disconnected: n.cluster.Disconnected, MaxClients: redisConnections(openfiles.Limit()), Logger: n.log, Registerer: n.reg,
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
		ports.servers = append(ports.servers, &redisServer{Server: resp.New(cfg), name: port.name, conns: l})
	}
	return nil
}

// redisConnections keeps a Redis port within a third of the descriptors that traffic leaves, so that it evicts
// before the node runs out of them. With the unit's limit, that is above the port's own maximum.
func redisConnections(openFiles uint64) int {
	_, reserve := openfiles.Divide(openFiles)
	return int(reserve / 3)
}

// start begins to answer. The clients go before the node ends its part in the cluster.
func (p *redisPorts) start(ctx context.Context) {
	for _, r := range p.servers {
		ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		r.stop, r.ended = cancel, make(chan struct{})
		go func() {
			defer close(r.ended)
			if err := r.Serve(ctx, r.conns); err != nil {
				p.failed.report(fmt.Errorf("the Redis server stopped: %w", err))
			}
		}()
	}
}

// stop lets the clients of Redis have their answers, and ends their connections.
func (p *redisPorts) stop(context.Context) {
	for _, r := range p.servers {
		if r.stop == nil {
			_ = r.conns.Close()
			continue
		}
		r.stop()
	}
	for _, r := range p.servers {
		if r.ended != nil {
			<-r.ended
		}
	}
	p.broker.Close()
}

func (p *redisPorts) report(r *diagnosis.Report) {
	for _, s := range p.servers {
		nodereport.Port(r, s.name, s.Connections(), p.now())
	}
}

// redisLogin returns a function that checks the token of a client of Redis as the API does, and returns its rights.
// Refusals go to the audit trail, unless that is nil.
func redisLogin(api *apiServer, access *credentials.Access, trail *audit.Trail) func(context.Context, net.Conn, string) (*fsm.Token, error) {
	return func(ctx context.Context, conn net.Conn, token string) (t *fsm.Token, err error) {
		from, local := secureport.IP(conn.RemoteAddr()), secureport.IP(conn.LocalAddr())
		if token != "" {
			if t, err = api.Holder(ctx, token, secureport.SameMachine(from, local)); err == nil {
				return t, api.Confirm(ctx, t, httpapi.DataPatience)
			}
			if trail != nil {
				trail.Note(fsm.AuditRecord{Client: fsm.Client{Address: from.String(), Route: "redis-auth"}, Refused: fsm.KindOf(err)})
			}
		}
		if !fsm.IsToken(token) && access.IsOpen(from, local) {
			return &fsm.Token{Role: fsm.RoleAdmin}, nil
		}
		return nil, err
	}
}
