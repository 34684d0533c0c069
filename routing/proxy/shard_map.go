package proxy

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/routekey"
	"github.com/pacelinehq/paceline/routing/oldproxy"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

// shardMap is the keyspace by which a target routes, as one plan has it. It is immutable.
type shardMap struct {
	oldproxy.ShardMap // zero while the group owns no keyspace of that name

	name string
	key  routekey.ShardSource
	wait time.Duration // for an owner

	requests *shardload.Counter // nil without a keyspace

	// stoppingNodes are the other nodes whose agent is stopping, if the keys are durable. Their owners have no storage.
	stoppingNodes map[string]bool
	// withoutStorage are the instances that were launched before the keys became durable. They own shards until they are
	// replaced, but get no alarms: they cannot handle one, and their 2xx would clear it.
	withoutStorage map[string]bool
}

// shardsStamp changes with the shard map of a service.
func shardsStamp(s *fsm.State, spec *fsm.Service) uint64 {
	if spec.RouteByShard == nil {
		return 0
	}
	return oldproxy.ShardsDigest(s)
}

// shardMapOf returns the map of a new target, or nil if it does not route by shard. p.mu is held.
func (p *planner) shardMapOf(s *fsm.State, t *target) *shardMap {
	route := t.spec.RouteByShard
	if route == nil {
		return nil
	}

	m := &shardMap{name: route.Keyspace, key: routekey.NewShardSource(route.Key), wait: route.Wait.Or(t.spec.Timeouts.Queue.Std()).Std()}
	if p.followed == nil {
		m.ShardMap = oldproxy.ShardMapOf(s, t.group, route.Keyspace)
	} else if followed := p.followed.endpoints.Shards[t.group]; followed.Keyspace != nil && followed.Keyspace.Name == route.Keyspace {
		m.ShardMap = followed
	}

	if m.Keyspace != nil {
		m.requests = p.shardCounterOf(t.service, m.Keyspace)
		m.wait = s.ShardWait(m.Keyspace)
	}
	if route.Durable {
		m.stoppingNodes = p.otherStoppingNodes(s)
		m.withoutStorage = launchedBefore(s, m.Keyspace)
	}
	return m
}

// launchedBefore returns the owners of a shard map, which may be nil, that are older than it.
func launchedBefore(s *fsm.State, k *fsm.Keyspace) map[string]bool {
	if k == nil {
		return nil
	}

	older := map[string]bool{}
	for _, i := range s.InstancesOf(k.Owners) {
		if durablekeys.LacksStorage(i, k) {
			older[i.ID] = true
		}
	}
	return older
}

// otherStoppingNodes leaves this node out: it serves its owners to the last, and their calls to each other must finish. p.mu is held.
func (p *planner) otherStoppingNodes(s *fsm.State) (stopping map[string]bool) {
	if p.followed != nil { // a frozen state would never show their return
		return nil
	}

	stopping = map[string]bool{}
	for name, n := range s.Nodes.All() {
		if n.Stopping && name != p.cfg.Node {
			stopping[name] = true
		}
	}
	return stopping
}

// isPaused reports whether requests for an owner wait, because its node is stopping. It is false for a nil map.
func (m *shardMap) isPaused(u *upstream) bool { return m != nil && m.stoppingNodes[u.Node] }

// tenure identifies one owner's time with one shard.
type tenure struct {
	keyspace   string // "" for none
	generation uint64
	shard      int
	epoch      uint64
}

var (
	errNoKeyspace = errors.New("the group owns no such keyspace")
	errNeedsKey   = errors.New("the keyspace has several shards")
)

// tenureOf returns the shard of a key, with its epoch. The key is "" if the service has none.
func (m *shardMap) tenureOf(key string) (tenure, error) {
	k, shard := m.Keyspace, 0
	switch {
	case k == nil:
		return tenure{}, errNoKeyspace
	case key != "":
		var err error
		if shard, err = sharding.ShardOf(k, key); err != nil {
			return tenure{}, err
		}
	case k.Shards > 1:
		return tenure{}, errNeedsKey
	}
	return tenure{keyspace: k.Name, generation: k.Generation, shard: shard, epoch: m.Shards[shard].Epoch}, nil
}

// isMoving reports whether the owner of a shard has been asked to release it.
func (m *shardMap) isMoving(shard int) bool {
	return m.Shards[shard].Next != "" || m.Keyspace.IsReshardSource(shard)
}

// String names the shard.
func (t tenure) String() string { return fmt.Sprintf("shard %d of keyspace %s", t.shard, t.keyspace) }

// appendFields tells the owner what it must check, and the key as the proxy has read it.
func (t tenure) appendFields(b []byte, key string) []byte {
	b = http1.AppendField(b, header.ShardKeyspace, t.keyspace)
	b = header.AppendNumber(b, header.Shard, uint64(t.shard))
	b = header.AppendNumber(b, header.ShardEpoch, t.epoch)
	b = header.AppendNumber(b, header.ShardGeneration, t.generation)
	if key != "" {
		b = http1.AppendField(b, header.ShardKey, escapeKey(key))
	}
	return b
}

// appendDurableFields tells the owner of a durable key where its storage is, and whether the request is an alarm or an operator's.
func (s *shardState) appendDurableFields(b []byte) []byte {
	address := durablekeys.Address{Key: s.key, Epoch: s.tenure.epoch}
	if s.isBackground() {
		address.Alarm = s.delivery.Alarm
	}

	b = address.AppendPath(append(b, durablekeys.StateHeader+": "...))
	b = append(b, "\r\n"...)
	if s.isBackground() {
		b = header.AppendNumber(b, durablekeys.AlarmHeader, address.Alarm)
	}
	if s.isOperator {
		b = http1.AppendField(b, durablekeys.OperatorHeader, "1")
	}
	return b
}

// escapeKey percent-encodes a key, so that decoders of paths and of forms agree: the latter read a bare + as a space.
func escapeKey(key string) string { return strings.ReplaceAll(url.PathEscape(key), "+", "%2B") }
