package remote

import (
	"context"
	"sync"
	"time"
)

// redisTimeout is how long a node may take to say where its port for cluster clients is.
const redisTimeout = 500 * time.Millisecond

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
	a.cluster.Handle(callRedis, func(context.Context, []byte) ([]byte, error) { return []byte(a.own()), nil })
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
	ctx, cancel := context.WithTimeout(ctx, redisTimeout)
	defer cancel()
	answer, err := a.cluster.Call(ctx, node, callRedis, nil)
	if err != nil {
		return known.address // it may be the same still
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.byNode[node] = redisAddress{row.Incarnation, string(answer)}
	return string(answer)
}
