package store

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"time"
)

// loadOver is the time over which requests are averaged.
const loadOver = 10 * time.Second

// Load is what a shard has, and what it is asked for.
type Load struct {
	Shard int    `json:"shard"`
	Node  string `json:"node"`
	Keys  int    `json:"keys"`
	Bytes int    `json:"bytes"`
	// NominalBytes counts each entry with a fixed overhead, from which its size in the log is estimated.
	NominalBytes int `json:"nominalBytes,omitempty"`
	// DiskOnlyBytes is the part of Bytes that takes no memory.
	DiskOnlyBytes int `json:"diskOnlyBytes,omitempty"`
	// Requests is how many came each second, as an average of the last ten seconds.
	Requests float64 `json:"requests"`
	// Used is when the last one came; zero if there was none since the leader took over.
	Used time.Time `json:"used,omitzero"`
}

// meter counts requests, the later the more.
type meter struct {
	sum  float64
	last time.Time
}

func (m *meter) add(now time.Time) {
	m.sum, m.last = m.decayed(now)+1, now
}

func (m *meter) decayed(now time.Time) float64 {
	return m.sum * math.Exp(-float64(now.Sub(m.last))/float64(loadOver))
}

// Load returns what the shards of a keyspace have and are asked for, and the nodes that lead shards and do not answer.
func (s *Store) Load(ctx context.Context, keyspace string) (list []Load, silent []string, err error) {
	st := s.cfg.Cluster.State()
	k, err := s.keyspace(ctx, st, keyspace)
	if err != nil {
		return nil, nil, err
	}
	nodes := map[string]bool{}
	for _, row := range st.ReplicasOf(keyspace) {
		nodes[cmp.Or(st.NodeWith(row.Leader), "none")] = true
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for node := range nodes {
		wg.Go(func() {
			part, err := callLoad.Ask(ctx, s.cfg.Cluster.Call, node, k.ID)
			mu.Lock()
			defer mu.Unlock()
			if list = append(list, part...); err != nil {
				silent = append(silent, node)
			}
		})
	}
	wg.Wait()
	slices.SortFunc(list, func(a, b Load) int { return a.Shard - b.Shard })
	slices.Sort(silent)
	return list, silent, nil
}

// serveLoad answers for the shards that this store leads.
func (s *Store) serveLoad(_ context.Context, keyspace uint64) ([]Load, error) {
	e := s.engine.Load()
	if e == nil {
		return nil, errClosed()
	}
	list := []Load{}
	now := time.Now()
	e.each(func(s *shard) {
		if s.id.Keyspace == keyspace && s.speaks() && !s.isReshardTarget() {
			size := s.memorySize()
			l := Load{Shard: s.number, Node: e.node, Keys: size.Values, Bytes: size.Bytes, Used: s.meter.last}
			_, l.NominalBytes = s.size()
			l.DiskOnlyBytes = size.Bytes - s.countedSize().Bytes
			l.Requests = math.Round(s.meter.decayed(now)/loadOver.Seconds()*10) / 10
			list = append(list, l)
		}
	})
	return list, nil
}
