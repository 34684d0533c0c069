package durablekeys

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"
)

// LoadWindow is the step in which the load of keys is counted. A [KeyLoad] covers the present step and the one before.
const LoadWindow = 30 * time.Second

// KeyLoad is the recent work in one key's queue. Its counts are lower bounds. Nodes exchange it as JSON.
type KeyLoad struct {
	Key   []byte `json:"key"`
	Turns int    `json:"turns"`
	// Waited adds up the times that its work has waited, also work that has given up or is still waiting.
	Waited time.Duration `json:"waited"`
	// Queued counts the work that is waiting now.
	Queued int `json:"queued"`
}

// LoadQuery selects the busiest keys of a group. Nodes exchange it as JSON.
type LoadQuery struct {
	Group  string `json:"group"`
	Prefix []byte `json:"prefix,omitempty"`
	// ByWaiting ranks the keys by Waited, and not by Turns.
	ByWaiting bool `json:"byWaiting,omitempty"`
	Limit     int  `json:"limit"`
}

// Rank adds up the loads of each key, and returns those that the query selects, the busiest first.
func (q LoadQuery) Rank(loads []KeyLoad) (ranked []KeyLoad) {
	sums := map[string]KeyLoad{}
	for _, l := range loads {
		sum := sums[string(l.Key)]
		sums[string(l.Key)] = KeyLoad{Key: l.Key, Turns: sum.Turns + l.Turns, Waited: sum.Waited + l.Waited, Queued: sum.Queued + l.Queued}
	}
	for key, sum := range sums {
		if strings.HasPrefix(key, string(q.Prefix)) {
			ranked = append(ranked, sum)
		}
	}

	slices.SortFunc(ranked, func(a, b KeyLoad) int {
		byTurns, byWaiting, byKey := cmp.Compare(b.Turns, a.Turns), cmp.Compare(b.Waited, a.Waited), slices.Compare(a.Key, b.Key)
		if q.ByWaiting {
			return cmp.Or(byWaiting, byTurns, byKey)
		}
		return cmp.Or(byTurns, byWaiting, byKey)
	})
	return ranked[:min(len(ranked), max(q.Limit, 0))]
}

// Ranker finds the busiest keys of all nodes.
type Ranker interface {
	// Busiest also returns the sorted names of the nodes that have not responded.
	Busiest(ctx context.Context, q LoadQuery) (keys []KeyLoad, missing []string)
}

// LongQueues describes the keys of a group whose requests have been queueing for [LateAfter] without a break, and wait long.
// It names no key. Nodes exchange it as JSON.
type LongQueues struct {
	Keys     int `json:"keys"`
	Requests int `json:"requests"`
	// Delay is for how long the oldest of those requests has waited.
	Delay time.Duration `json:"delay"`
}

// Plus adds further queues.
func (l LongQueues) Plus(more LongQueues) LongQueues {
	return LongQueues{Keys: l.Keys + more.Keys, Requests: l.Requests + more.Requests, Delay: max(l.Delay, more.Delay)}
}
