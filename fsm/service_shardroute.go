package fsm

import (
	"regexp"
	"time"
)

// ShardRoute sends each request to the instance that owns the shard of its key, instead of balancing requests.
type ShardRoute struct {
	// Keyspace is the name of a keyspace that the group's instances own. It may be created after the service.
	// Omit it with Durable.
	Keyspace string `json:"keyspace"`
	// Key is where a request has its key: "path:N" (the Nth segment, from 1), "header:NAME", "query:NAME" or
	// "cookie:NAME". A keyspace of one shard needs none.
	Key string `json:"key,omitempty"`
	// Wait is how long a request waits for its shard's owner; by default the keyspace's releaseTimeout plus the
	// service's timeouts.queue. With Durable, the former counts as at least 30s.
	Wait Duration `json:"wait,omitzero"`
	// Durable gives each key storage and an alarm, which only its owner can use. Paceline creates the shard map, with the
	// group's name, and the keyspace NAME-data. The data stays when this is turned off, or the group is deleted.
	Durable bool `json:"durable,omitempty"`
	// Alarms has the settings for the alarms of durable keys. With turns, its timeout and concurrency cover messages too.
	Alarms Alarms `json:"alarms,omitzero"`
	// IdempotencyTTL is for how long, outages excluded, a repeated Idempotency-Key gets the first response; at most 30 days.
	// Without it, that is 10m, and up to a day more while the store has capacity. The responses take memory, as the keys do.
	IdempotencyTTL Duration `json:"idempotencyTTL,omitzero"`
	// Senders names up to 64 other groups whose turns may send messages to these keys; none by default. The program gets
	// them if its version handles "groups".
	Senders *[]string `json:"senders,omitempty"` // a pointer keeps the type comparable
	// TaskConcurrency is how many tasks each instance gets at a time, beside its alarms and messages; 2 by default. Each
	// takes one of the instance's workers while it runs.
	TaskConcurrency int `json:"taskConcurrency,omitempty"`
	// Origins lists up to 64 other origins whose pages may open listeners with their visitors' cookies, such as
	// "https://app.example.com", or "*" for all; none by default.
	Origins *[]string `json:"origins,omitempty"`
	// IdentityCookies names up to 16 cookies that identify a client. A repeat with an Idempotency-Key may then differ in
	// other cookies. By default, all cookies must be the same.
	IdentityCookies *[]string `json:"identityCookies,omitempty"`
}

const maxIdempotencyTTL = 30 * 24 * time.Hour

var pathKeyPattern = regexp.MustCompile(`^path:[1-9][0-9]?$`)

// validateShardRoute checks routeByShard, and refuses the other settings that choose an instance.
func (s *Service) validateShardRoute(f *fieldErrors) {
	const field = "service.routeByShard"
	r := s.RouteByShard
	if r == nil {
		return
	}

	if r.Keyspace != "" || !r.Durable {
		f.name(field+".keyspace", r.Keyspace)
	}
	f.check(r.Key != "" || !r.Durable, field+".key", "is required for durable keys (--shard-key)")
	isKey := len(r.Key) <= maxHashName && (pathKeyPattern.MatchString(r.Key) || hashOnPattern.MatchString(r.Key))
	f.check(r.Key == "" || isKey, field+".key", "must be path:N with N from 1 to 99, header:NAME, query:NAME or cookie:NAME")
	f.span(field+".wait", r.Wait, 24*time.Hour)
	f.span(field+".idempotencyTTL", r.IdempotencyTTL, maxIdempotencyTTL)
	f.check(r.TaskConcurrency >= 0 && r.TaskConcurrency <= maxAlarmConcurrency, field+".taskConcurrency", "must be from 1 to %d", maxAlarmConcurrency)
	s.validateAlarms(f)
	r.validateSenders(f)
	r.validateOrigins(f)
	r.validateIdentityCookies(f)

	strategy := s.Stickiness.Strategy
	f.check(strategy != StickyTable && strategy != StickyHash, field, "cannot be combined with sticky or hash sessions, which choose an instance too; use shared sessions")
	f.check(len(s.AssetPaths) == 0, field, "cannot be combined with assetPaths, because only a shard's owner gets its requests")
	f.check(!s.hasTCP(), field, "needs HTTP; a tcp listener passes bytes through")
}

// checkShardRoute refuses a route with canary steps, and a new route that does not fit its keyspace. A missing keyspace
// is allowed, because its owners must exist first.
func (tx *Tx) checkShardRoute(g, old *Group) error {
	r := g.shardRoute()
	if r == nil {
		return nil
	}
	if len(g.Update.Canary) > 0 {
		return Errorf(Invalid, "group", g.Name, "cannot combine routing by shard with canary steps: a canary owns no shards, so it would get no requests").
			WithHint("remove update.canary (--canary none); rolling and blue/green rollouts work")
	}
	if r.Durable {
		return tx.checkDurableRoute(g)
	}
	if before := old.shardRoute(); before != nil && *before == *r {
		return nil
	}

	k, exists := tx.Keyspaces.Get(r.Keyspace)
	switch {
	case !exists:
		return nil
	case k.Owners != g.Name:
		return Errorf(Invalid, "group", g.Name, "cannot route by keyspace %s, whose shards it does not own", k.Name).
			WithHint("create one that it owns: paceline keyspace create NAME --owners %s", g.Name)
	case r.Key == "" && k.Shards > 1:
		return Errorf(Invalid, "group", g.Name, "needs a key to route by keyspace %s, which has %d shards", k.Name, k.Shards).
			WithHint("set service.routeByShard.key (--shard-key) to path:N, header:NAME, query:NAME or cookie:NAME")
	}
	return nil
}

// leastDurableWait stands in for the short release timeout of durable keys, whose requests also wait for restarts and launches.
const leastDurableWait = 30 * time.Second

// ShardWait returns how long a request waits for the owner of one of a keyspace's shards, or 0 if its group does not route by it.
func (s *State) ShardWait(k *Keyspace) time.Duration {
	g, _ := s.Groups.Get(k.Owners)
	r := g.shardRoute()
	if r == nil || r.Keyspace != k.Name {
		return 0
	}

	release := k.ReleaseTimeout.Std()
	if r.Durable {
		release = max(release, leastDurableWait)
	}
	return r.Wait.Or(release + g.Service.Timeouts.WithDefaults().Queue.Std()).Std()
}

// shardRoute returns the route of a group, which may be nil, or nil if it has none.
func (g *Group) shardRoute() *ShardRoute {
	if g == nil || g.Service == nil {
		return nil
	}
	return g.Service.RouteByShard
}

// editShardRoute changes a copy of a group's route, so that the values of the command stay as they are.
func editShardRoute(g *Group, change func(*ShardRoute)) {
	service, route := *g.Service, *g.Service.RouteByShard
	change(&route)
	service.RouteByShard = &route
	g.Service = &service
}
