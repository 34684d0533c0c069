package artifact

import (
	"cmp"
	"context"
	"crypto/sha256"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

func isDown(state *fsm.State, node string) bool {
	n, has := state.Nodes.Get(node)
	return has && n.State == fsm.NodeStateDown
}

// candidates orders the nodes that are not down as keepers of an artifact: those with a copy, then
// those in zones with the fewest copies. A hash of node and digest spreads artifacts over the rest.
func candidates(state *fsm.State, a *fsm.Artifact) (holders, others []string) {
	zones, rank := map[string]int{}, map[string]int{}
	for name, n := range state.Nodes.All() {
		switch {
		case n.State == fsm.NodeStateDown:
		case slices.Contains(a.Nodes, name):
			holders = append(holders, name)
			if n.State == fsm.NodeStateReady {
				zones[n.Zone]++
			}
		default:
			others = append(others, name)
		}
	}
	slices.SortFunc(others, func(x, y string) int {
		hx, hy := sha256.Sum256([]byte(x+a.Digest)), sha256.Sum256([]byte(y+a.Digest))
		return slices.Compare(hx[:], hy[:])
	})
	for _, name := range others {
		n, _ := state.Nodes.Get(name)
		rank[name] = zones[n.Zone]
		zones[n.Zone]++
	}
	slices.SortStableFunc(others, func(x, y string) int { return cmp.Compare(rank[x], rank[y]) })
	return holders, others
}

// replicate returns the nodes that have an intact copy, once they are 3, or all that live and have room.
func (s *Store) replicate(ctx context.Context, a *fsm.Artifact) (have []string, _ error) {
	var giveUp time.Time
	for {
		state, err := s.strongState(ctx)
		if err != nil {
			return nil, err
		}
		have, err = s.spread(ctx, a, have, slices.Concat(candidates(state, a)))
		switch {
		case len(have) == 0:
			return nil, fsm.Errorf(fsm.NotFound, "artifact", a.Digest, "is not on any reachable node").WithHint("upload it again")
		case err == nil:
			return have, nil
		case giveUp.IsZero():
			giveUp = time.Now().Add(downWait)
		}
		if time.Now().After(giveUp) || !async.Sleep(ctx, passEvery) {
			return nil, fsm.Errorf(fsm.Unavailable, "artifact", a.Digest, "has only %d of %d copies: %v", len(have), copies, err).
				WithHint("check `paceline cluster status`, then upload it again")
		}
	}
}

// spread asks nodes in their order for a copy until there are enough, and returns all that have one.
// If they are too few, the error is that of a node which has room.
func (s *Store) spread(ctx context.Context, a *fsm.Artifact, have, nodes []string) (_ []string, failed error) {
	nodes = slices.DeleteFunc(nodes, func(n string) bool { return slices.Contains(have, n) })
	for len(have) < copies {
		if len(nodes) == 0 {
			return have, failed
		}
		r := request{Digest: a.Digest, Size: a.Size, From: slices.Concat(have, a.Nodes)}
		errs := make([]error, min(copies-len(have), len(nodes)))
		var wg sync.WaitGroup
		for k := range errs {
			wg.Go(func() { errs[k] = s.copyTo(ctx, nodes[k], r) })
		}
		wg.Wait()
		for k, err := range errs {
			if err == nil {
				have = append(have, nodes[k])
			} else if fsm.KindOf(err) != fsm.Exhausted {
				failed = err
			}
		}
		nodes = nodes[len(errs):]
	}
	return have, nil
}

// copyTo has a node fetch a copy, and stops waiting when the node is declared down.
func (s *Store) copyTo(ctx context.Context, node string, r request) error {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for async.Sleep(ctx, passEvery) {
			if isDown(s.cfg.Cluster.State(), node) {
				cancel()
			}
		}
	})
	_, err := s.call(ctx, copyTimeout(r.Size), node, callCopy, r)
	cancel()
	wg.Wait()
	return err
}

// Lead replaces lost copies and has unused artifacts removed, until ctx ends. The leader runs it.
func (s *Store) Lead(ctx context.Context, _ uint64) error {
	ctx = fsm.WithActor(ctx, "artifact keeper")
	var wg sync.WaitGroup
	wg.Go(func() { s.repeat(ctx, sweepEvery, s.sweep) })
	s.repeat(ctx, 2*passEvery, s.repair)
	wg.Wait()
	return nil
}

func (s *Store) sweep(ctx context.Context, state *fsm.State) error {
	if changed, expired := state.ArtifactSweep(s.cfg.Cluster.Now()); len(changed)+len(expired) == 0 {
		return nil
	}
	return s.propose(ctx, fsm.SweepArtifacts{})
}

// repair has copies made of the artifacts that have too few on ready nodes. The nodes report them.
func (s *Store) repair(ctx context.Context, state *fsm.State) (failed error) {
	notReady := func(node string) bool {
		n, has := state.Nodes.Get(node)
		return !has || n.State != fsm.NodeStateReady
	}
	for digest, a := range state.Artifacts.All() {
		if len(a.Nodes) >= copies && !slices.ContainsFunc(a.Nodes, notReady) {
			continue
		}
		holders, others := candidates(s.cfg.Cluster.State(), a)
		if len(holders) == 0 {
			continue // the status tells of it
		}
		holders, others = slices.DeleteFunc(holders, notReady), slices.DeleteFunc(others, notReady) // a draining node may leave at any moment
		if have, err := s.spread(ctx, a, holders, others); len(have) < min(copies, len(holders)+len(others)) {
			failed = cmp.Or[error](err, fsm.Errorf(fsm.Exhausted, "artifact", digest, "has only %d of %d copies; no other node has enough disk space", len(have), copies))
		}
	}
	return failed
}
