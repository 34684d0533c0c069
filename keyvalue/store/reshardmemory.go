package store

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
)

// CheckReshardsFit refuses reshards that fit in memory one by one, but not together with all that is yet to be copied.
// nodeBytes is the sum of their estimates, and replicas has the numbers that keyspaces get at the same time, by name.
func (s *Store) CheckReshardsFit(ctx context.Context, st *fsm.State, nodeBytes int64, replicas map[string]int) error {
	reportCtx, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()
	reports, _ := s.collectReports(reportCtx, st, recounted)
	nodes := max(1, len(reports))

	for name, k := range st.ListedKeyspaces() {
		next := *k
		next.Replicas = max(k.Replicas, replicas[name])
		addedShare := shareOfNode(&next, nodes) - shareOfNode(k, nodes)

		usage := usageOf(k, reports)
		nodeBytes += int64(float64(usage.Bytes-usage.DiskOnly) * addedShare)
		nodeBytes += s.bytesLeftToCopy(ctx, st, &next)
	}
	return refusalOfCopy(reports, nodeBytes)
}

// bytesLeftToCopy is about how much more memory a node needs for the reshard that a keyspace has under way.
func (s *Store) bytesLeftToCopy(ctx context.Context, st *fsm.State, k *fsm.Keyspace) int64 {
	ctx, cancel := context.WithTimeout(ctx, 2*usageTimeout)
	defer cancel()

	progress, copies := s.ReshardProgress(ctx, st, k)
	if !copies {
		return 0
	}

	estimate, err := s.EstimateReshard(ctx, k, *k.Reshard.To)
	if err != nil || progress.Copied >= estimate.Keys { // a keyspace that cannot be counted must not block the others
		return 0
	}

	left := 1 - float64(progress.Copied)/float64(estimate.Keys)
	return int64(float64(estimate.NodeBytes) * left)
}
