package store

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// loss is what a salvage cannot prove to bring back. An operator must accept it first.
type loss struct {
	Shards []shardLoss `json:"shards"`
	// Silent are the nodes that may have the missing writes, and have not responded.
	Silent []string `json:"silent,omitempty"`
	// IsEveryReplicaDamaged is set if that is so for one of the shards.
	IsEveryReplicaDamaged bool `json:"-"`
}

// shardLoss is a shard that is not whole.
type shardLoss struct {
	Keyspace string     `json:"keyspace"`
	ID       replica.ID `json:"-"`
	Shard    int        `json:"shard"`
	// Missing counts the changes in its known gaps; 0 if it is only in doubt. IsCounted is set if it lacks no others.
	Missing   uint64 `json:"missing,omitempty"`
	IsCounted bool   `json:"counted,omitempty"`

	// holes counts those of each source, by store. hasOpenSource is set if one of them is open and in sync.
	holes         map[uint64]int
	hasOpenSource bool
}

// exceeds reports whether the shard may lack more than it did when its loss was accepted.
func (s shardLoss) exceeds(accepted shardLoss) bool {
	switch {
	case s.Missing > accepted.Missing:
		return true
	case s.IsCounted:
		return false
	case accepted.IsCounted:
		return true
	case s.hasOpenSource: // the damaged sources retire against it
		return false
	}

	for store, before := range accepted.holes {
		if now, exists := s.holes[store]; !exists || now > before {
			return true
		}
	}
	return false
}

// covers reports whether the acceptance of this loss also holds for another one.
func (l *loss) covers(other *loss) bool {
	accepted := map[replica.ID]shardLoss{}
	for _, shard := range l.Shards {
		accepted[shard.ID] = shard
	}

	isGreater := func(shard shardLoss) bool {
		before, isAccepted := accepted[shard.ID]
		return !isAccepted || shard.exceeds(before)
	}
	isNew := func(node string) bool { return !slices.Contains(l.Silent, node) }
	return !slices.ContainsFunc(other.Shards, isGreater) && !slices.ContainsFunc(other.Silent, isNew)
}

// KeyspaceLoss lists the shards of a keyspace that a salvage cannot bring back whole.
type KeyspaceLoss struct {
	Keyspace string
	// Lost are known to lack changes, up to Missing in all. InDoubt may lack changes that Missing does not count, so a shard
	// can be in both lists.
	Lost, InDoubt []int
	Missing       uint64
}

// byKeyspace sums the loss up. A shard that it lists several times counts once, with its highest number.
func (l *loss) byKeyspace() (list []KeyspaceLoss) {
	type worst struct {
		missing   uint64
		isInDoubt bool
	}

	shards := map[string]map[int]worst{}
	for _, s := range l.Shards {
		if shards[s.Keyspace] == nil {
			shards[s.Keyspace] = map[int]worst{}
		}
		w := shards[s.Keyspace][s.Shard]
		shards[s.Keyspace][s.Shard] = worst{max(w.missing, s.Missing), w.isInDoubt || !s.IsCounted}
	}

	for _, name := range slices.Sorted(maps.Keys(shards)) {
		k := KeyspaceLoss{Keyspace: name}
		for _, shard := range slices.Sorted(maps.Keys(shards[name])) {
			w := shards[name][shard]
			if w.missing > 0 {
				k.Lost = append(k.Lost, shard)
				k.Missing += w.missing
			}
			if w.isInDoubt {
				k.InDoubt = append(k.InDoubt, shard)
			}
		}
		list = append(list, k)
	}
	return list
}

func (l *loss) advice() string {
	var parts []string
	if len(l.Silent) > 0 {
		parts = append(parts, "start node "+strings.Join(l.Silent, ", ")+" first, which may have the missing writes")
	} else if l.IsEveryReplicaDamaged {
		parts = append(parts, "all replicas of some shards are damaged")
	}

	for _, k := range l.byKeyspace() {
		if len(k.Lost) > 0 {
			parts = append(parts, fmt.Sprintf("keyspace %s has lost up to %s in %s",
				k.Keyspace, format.Count(int(k.Missing), "stored change"), format.Count(len(k.Lost), "shard")))
		}
		if len(k.InDoubt) > 0 {
			parts = append(parts, fmt.Sprintf("keyspace %s may have lost writes in %s", k.Keyspace, format.Count(len(k.InDoubt), "shard")))
		}
	}
	return strings.Join(parts, "; ") + ". Everything else can be salvaged: paceline keyspace salvage --accept-loss"
}

// repairStatus is what the repairer shares with the operator. An acceptance lasts until the store has new files, or the process ends.
type repairStatus struct {
	mu       sync.Mutex
	advice   string
	loss     *loss // of the present plan; nil for none
	accepted loss
}

func (s *repairStatus) setAdvice(advice string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.advice = advice
}

func (s *repairStatus) setLoss(l *loss) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.loss = l
}

// isAccepted publishes the loss of a plan, and reports whether the salvage may go on.
func (s *repairStatus) isAccepted(l *loss) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.loss = nil
	if len(l.Shards) > 0 {
		s.loss = &loss{Shards: slices.Clone(l.Shards), Silent: l.Silent}
	}
	return s.accepted.covers(l)
}

func (s *repairStatus) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.advice, s.loss, s.accepted = "", nil, loss{}
}

// RepairAdvice says what a damaged store is doing, or what it needs of the operator. It is "" for any other store.
func (s *Store) RepairAdvice() string {
	s.status.mu.Lock()
	defer s.status.mu.Unlock()
	return s.status.advice
}

// repairReport is the response to [callSalvage].
type repairReport struct {
	Advice string `json:"advice,omitempty"`
	Loss   *loss  `json:"loss,omitempty"`
	IsOpen bool   `json:"open,omitempty"`
}

func (s *Store) serveSalvage(_ context.Context, accept bool) (repairReport, error) {
	s.status.mu.Lock()
	defer s.status.mu.Unlock()

	if accept && s.status.loss != nil {
		s.status.accepted = *s.status.loss
	}
	return repairReport{s.status.advice, s.status.loss, s.engine.Load() != nil}, nil
}

// Salvage describes the damaged stores of a cluster.
type Salvage struct {
	Stores []DamagedStore
	// Losses are those that wait for an acceptance, or have just got it.
	Losses []KeyspaceLoss
	// Silent are the nodes that may have the missing writes, and have not responded.
	Silent []string
}

// DamagedStore is a store that does not open.
type DamagedStore struct {
	Node, Advice string
	// HasLoss is set if its salvage needs an acceptance.
	HasLoss bool
}

// Salvage reports what the damaged stores cannot bring back. With acceptLoss, they then go on without that.
func (s *Store) Salvage(ctx context.Context, acceptLoss bool) (Salvage, error) {
	st, err := s.cfg.Cluster.StrongState(ctx)
	if err != nil {
		return Salvage{}, err
	}

	var out Salvage
	var all loss
	var advices []string
	reports := callSalvage.Gather(ctx, s.cfg.Cluster, acceptLoss)
	for node := range st.Nodes.All() {
		report, hasResponded := reports[node]
		switch {
		case !hasCondition(st, node, fsm.ConditionStoreDamaged):
		case !hasResponded:
			report.Advice = "it does not respond; keep its store directory"
		case report.Advice == "" && !report.IsOpen:
			report.Advice = "it is still reading its files; keep its store directory"
		}
		if report.Advice == "" && report.Loss == nil {
			continue
		}

		out.Stores = append(out.Stores, DamagedStore{Node: node, Advice: report.Advice, HasLoss: report.Loss != nil})
		advices = append(advices, "node "+node+": "+report.Advice)
		if report.Loss != nil {
			all.Shards = append(all.Shards, report.Loss.Shards...)
			all.Silent = append(all.Silent, report.Loss.Silent...)
		}
	}

	out.Losses = all.byKeyspace()
	out.Silent = slices.Compact(slices.Sorted(slices.Values(all.Silent)))
	if acceptLoss && len(out.Stores) > 0 && len(out.Losses) == 0 {
		return Salvage{}, fsm.Errorf(fsm.Conflict, "", "", "no damaged store has a loss to accept yet").WithHint("%s", strings.Join(advices, ". "))
	}
	return out, nil
}
