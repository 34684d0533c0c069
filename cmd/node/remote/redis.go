package remote

import (
	"context"
	"sync"

	"github.com/pacelinehq/paceline/internal/rpc"
)

// RedisAddresses finds the Redis Cluster port of each node, and remembers it until that node restarts.
type RedisAddresses struct {
	node    string
	cluster Cluster
	own     func() string

	mu     sync.Mutex
	byNode map[string]redisAddress
}

type redisAddress struct {
	incarnation uint64
	address     string
}

// NewRedisAddresses returns the client of a node. own returns that node's address, "" for none.
func NewRedisAddresses(node string, c Cluster, own func() string) *RedisAddresses {
	return &RedisAddresses{node: node, cluster: c, own: own, byNode: map[string]redisAddress{}}
}

// Serve responds with this node's address.
func (a *RedisAddresses) Serve() {
	callRedis.Serve(a.cluster, func(context.Context, rpc.None) (rpc.Text, error) { return rpc.Text(a.own()), nil })
}

// Of returns where cluster clients reach a node; "" if that is not known.
func (a *RedisAddresses) Of(ctx context.Context, node string) string {
	if node == a.node {
		return a.own()
	}
	row, has := a.cluster.State().Nodes.Get(node)
	if !has {
		return ""
	}

	a.mu.Lock()
	known, has := a.byNode[node]
	a.mu.Unlock()
	if has && known.incarnation == row.Incarnation {
		return known.address
	}

	address, err := callRedis.Ask(ctx, a.cluster.Call, node, rpc.None{})
	if err != nil {
		return known.address // the address from before its restart is probably still right
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	a.byNode[node] = redisAddress{row.Incarnation, string(address)}
	return string(address)
}
