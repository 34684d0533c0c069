package shardload

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// shortestSpan keeps the first request of a new counter from being read as a high rate.
const shortestSpan = time.Second

// Report is what one proxy has counted for a keyspace. Nodes send it to each other, so its encoding never changes.
type Report struct {
	Layout Layout `json:"layout"`
	// Span is the time in which the requests came.
	Span time.Duration `json:"span"`
	// Requests has the count of each shard that had any.
	Requests map[int]uint64 `json:"requests,omitempty"`
}

// Load is the request rate of a keyspace's shards, through all proxies.
type Load struct {
	// Generation is the keyspace's generation in which the shards have these numbers.
	Generation uint64
	// Rates has the requests per second of each shard that had any.
	Rates map[int]float64
	// Span is the shortest time for which one of the proxies has counted.
	Span time.Duration
	// Silent lists the nodes whose requests are missing from Rates, in order.
	Silent []string
}

// Source collects loads from all proxies.
type Source interface {
	// ShardLoads returns the loads of keyspaces over the last so much time, by name. It leaves out the keyspaces that no
	// service routes by. It takes at most about a second.
	ShardLoads(ctx context.Context, s *fsm.State, over time.Duration, keyspaces []string) map[string]Load
}

// RoutedKeyspace returns the keyspace by which a group's service routes, if the group owns it.
func RoutedKeyspace(s *fsm.State, group string) (*fsm.Keyspace, bool) {
	g, exists := s.Groups.Get(group)
	if !exists || g.Service == nil || g.Service.RouteByShard == nil {
		return nil, false
	}

	k, exists := s.Keyspaces.Get(g.Service.RouteByShard.Keyspace)
	if !exists || k.Owners != group {
		return nil, false
	}
	return k, true
}

// IsCounted reports whether the proxies count the requests of a keyspace.
func IsCounted(s *fsm.State, k *fsm.Keyspace) bool {
	routed, isRouted := RoutedKeyspace(s, k.Owners)
	return isRouted && routed.Name == k.Name
}

// Sum adds up the proxies' reports, which are by node. A node whose report is zero or of another layout is silent.
func Sum(k *fsm.Keyspace, reports map[string]Report) Load {
	l := Load{Generation: k.Generation, Rates: map[int]float64{}}
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		r := reports[node]
		if r.Layout != LayoutOf(k) {
			l.Silent = append(l.Silent, node)
			continue
		}

		span := max(r.Span, shortestSpan)
		if l.Span == 0 || span < l.Span {
			l.Span = span
		}
		for shard, requests := range r.Requests {
			if shard >= 0 && shard < k.Shards {
				l.Rates[shard] += float64(requests) / span.Seconds()
			}
		}
	}
	return l
}

// Total returns the requests per second of all shards.
func (l Load) Total() float64 {
	total := 0.0
	for _, shard := range slices.Sorted(maps.Keys(l.Rates)) { // in order, so that equal loads round equally
		total += l.Rates[shard]
	}
	return total
}

// Hottest returns the shard with the most requests, and its share of all requests, from 0 to 1. The share is 0 if there
// were no requests.
func (l Load) Hottest() (shard int, share float64) {
	most := 0.0
	for n, rate := range l.Rates {
		winsTie := rate == most && n < shard
		if rate > most || winsTie {
			shard, most = n, rate
		}
	}

	if most == 0 {
		return 0, 0
	}
	return shard, most / l.Total()
}
