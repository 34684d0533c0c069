package sharding

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// evictAfter is how long a node with a condition keeps its replicas. A condition outlasts its fault by
// 10 seconds, so the fault itself gets as long as a node that is down.
const evictAfter = comeBack + 10*time.Second

// markFaulty marks the hosts that have a condition. They stay hosts, because fewer hosts would mean fewer wanted
// replicas, and copies would be dropped without a replacement. It returns the sooner of wake and the next eviction.
func markFaulty(hosts []*host, s *fsm.State, k *fsm.Keyspace, now, wake time.Time) time.Time {
	for _, h := range hosts {
		n, _ := s.Nodes.Get(h.name)
		c, has := n.ReplicaObstacle(k)
		if !has {
			continue
		}

		due := c.Since.Add(evictAfter)
		h.fit, h.faulty, h.evicted = false, true, !now.Before(due)
		if !h.evicted && (wake.IsZero() || due.Before(wake)) {
			wake = due
		}
	}
	return wake
}

// evict replaces evicted hosts by fit ones, in each shard for which there is one. The shard's leader drops
// the old replica only after the new one has caught up.
func (p *placement) evict() {
	for n, on := range p.shards {
		for at, old := range on {
			if !old.evicted {
				continue
			}
			next := p.bestAddition(n, slices.Delete(slices.Clone(on), at, at+1))
			if next == nil {
				break
			}

			p.reserve(next, n)
			on[at] = next
			old.copies--
			next.copies++
			if at == 0 {
				old.leads--
				next.leads++
			}
		}
	}
}

// keepLength adds faulty hosts to a shard's target if it would otherwise be shorter than it was. That happens when a
// node leaves and only faulty ones could take its place. The leaving node then keeps its copy until they have caught up.
func (p *placement) keepLength(shard int, target []string, had int) []string {
	for _, h := range p.hosts {
		if h.faulty && len(target) < min(had, p.wanted) && !slices.Contains(target, h.name) && p.claim(h, shard) {
			target = append(target, h.name)
		}
	}
	return target
}

// preferFitLeader puts a fit host first if a faulty one is.
func (p *placement) preferFitLeader(shard int) {
	on := p.shards[shard]
	at := slices.IndexFunc(on, func(h *host) bool { return h.fit })
	if at > 0 && on[0].faulty {
		on[0], on[at] = on[at], on[0]
	}
}
