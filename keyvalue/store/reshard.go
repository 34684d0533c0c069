package store

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
)

// refusePercent is the share of a node's memory limit that a reshard must be expected to stay below.
const refusePercent = 85

// reshardStartTime is how long the stores may take to learn of a reshard, and its new shards to get leaders and replicas.
const reshardStartTime = 5 * time.Second

// ReshardEstimate is what a reshard would copy.
type ReshardEstimate struct {
	// Sources is how many of the present shards are copied, and Targets into how many.
	Sources, Targets int
	// Keys and Bytes are those of one copy of the sources.
	Keys, Bytes int64
	// NodeBytes is about how much more memory the node with the most targets needs until the switch.
	NodeBytes int64
	// Refusal says why the copy does not fit; nil if it does.
	Refusal error
}

// EstimateReshard asks the stores what it takes to give a keyspace a layout, which [fsm.Keyspace.CheckReshard] has accepted.
// It assumes that the keys spread evenly over the targets.
func (s *Store) EstimateReshard(ctx context.Context, k *fsm.Keyspace, to fsm.Layout) (ReshardEstimate, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*usageTimeout)
	defer cancel()

	unchanged := sharding.Compare(k, to).Unchanged()
	estimate := ReshardEstimate{Sources: k.Shards, Targets: to.Shards}
	for _, run := range unchanged {
		estimate.Sources -= run.Count
		estimate.Targets -= run.Count
	}

	loads, silent, err := s.Load(ctx, k.Name)
	if err != nil {
		return estimate, err
	}
	if len(silent) > 0 {
		return estimate, fsm.Errorf(fsm.Unavailable, "keyspace", k.Name, "has shards whose leader does not respond").
			WithHint("see `paceline keyspace status %s`, and try again", k.Name)
	}
	var diskOnly, onDisk int64
	for _, load := range loads {
		if _, isUnchanged := unchanged.Successor(load.Shard, 0); !isUnchanged {
			estimate.Keys += int64(load.Keys)
			estimate.Bytes += int64(load.Bytes)
			diskOnly += int64(load.DiskOnlyBytes)
			onDisk += diskBytes(load.Keys, load.NominalBytes)
		}
	}
	if estimate.Targets == 0 {
		return estimate, nil
	}

	reports, _ := s.collectReports(ctx, s.cfg.Cluster.State(), recounted)
	targets := &fsm.Keyspace{Shards: estimate.Targets, Replicas: k.Replicas}
	share := shareOfNode(targets, max(1, len(reports)))
	estimate.NodeBytes = int64(float64(estimate.Bytes-diskOnly) * share)
	estimate.Refusal = refusalOfCopy(reports, estimate.NodeBytes)
	if estimate.Refusal == nil && diskOnly > 0 {
		estimate.Refusal = refusalOfDisk(reports, int64(float64(onDisk)*share))
	}
	return estimate, nil
}

func refusalOfCopy(reports map[string]report, bytes int64) error {
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		r := reports[node]
		used := r.Bytes - r.Tombstones
		if reaches(used+bytes, r.Limit, refusePercent) {
			return fsm.Errorf(fsm.OutOfMemory, "node", node, "would need %d MiB for the copy beside the %d MiB that it holds; a reshard may use %d%% of its %d MiB for keys and values",
				mebibytes(bytes), mebibytes(used), refusePercent, r.Limit>>20).
				WithHint("delete keys, add nodes, or raise the node's --store-memory")
		}
	}
	return nil
}

// BeginReshard begins to give a keyspace a layout, unless the copy would not fit. The cluster's leader does the rest.
func (s *Store) BeginReshard(ctx context.Context, k *fsm.Keyspace, to fsm.Layout) (*fsm.Keyspace, error) {
	if err := k.CheckReshard(to); err != nil {
		return nil, err
	}

	if !k.IsResharding() && !k.Layout().Equal(to) {
		estimate, err := s.EstimateReshard(ctx, k, to)
		if err != nil {
			return nil, err
		}
		if estimate.Refusal != nil {
			return nil, estimate.Refusal
		}
	}

	res, err := s.cfg.Cluster.Propose(ctx, sharding.BeginReshard(k, to))
	if err != nil {
		return nil, err
	}
	k, _ = res.Value.(*fsm.Keyspace)
	return k, nil
}

// ReshardProgress is how far the copy of a reshard has come.
type ReshardProgress struct {
	// Copied is how many keys the targets have, and Keys how many the sources have.
	Copied, Keys int64
	// IsIncomplete says that both figures lack the shards whose leader has not reported.
	IsIncomplete bool
	// IsCaughtUp says that only the switch is left.
	IsCaughtUp bool
	// Obstacle says what keeps it from going on, such as a node that does not respond; "" for nothing, and while it starts.
	Obstacle string
}

// ReshardProgress asks the stores how far they have copied a keyspace. It returns false unless a reshard is under way.
func (s *Store) ReshardProgress(ctx context.Context, st *fsm.State, k *fsm.Keyspace) (ReshardProgress, bool) {
	layout, exists := st.ReshardTarget(k)
	if !exists {
		return ReshardProgress{}, false
	}

	p := s.progressOf(ctx, reshard{st, k, layout})
	if s.cfg.Cluster.Now().Sub(k.Reshard.StartedAt) < reshardStartTime {
		p.Obstacle = ""
	}
	return p, true
}

func (s *Store) progressOf(ctx context.Context, r reshard) (p ReshardProgress) {
	results, err := s.askStep(ctx, r.allNodes(), stepRequest{Step: stepReport, Keyspace: r.k.ID, Generation: r.layout.Generation})
	if err != nil {
		p.Obstacle = err.Error()
		p.IsIncomplete = true
	}

	lagging := 0
	for n, row := range r.st.ReplicasOf(r.layout.Name) {
		if !r.k.Reshard.Fills(n) {
			continue
		}

		lagging++
		if len(row.InSync) < r.k.MinInSync && p.Obstacle == "" {
			p.Obstacle = "a new shard has too few in-sync replicas"
		}
	}
	for _, result := range results {
		p.Copied += result.TargetKeys
		p.Keys += result.SourceKeys
		lagging -= result.Current
	}

	p.IsCaughtUp = lagging == 0 && p.Obstacle == ""
	return p
}
