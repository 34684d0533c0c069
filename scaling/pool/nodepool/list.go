package nodepool

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/pool/provider"
)

const (
	// listEvery is the pause between two lists; listSoon is the pause while a deletion awaits its proof.
	listEvery = time.Minute
	listSoon  = time.Second
	// listRetry is the pause after a list that has failed.
	listRetry = 10 * time.Second
	// listLag is how long a provider may take to list a machine whose node has joined.
	listLag = time.Minute
)

// listing is what the provider has listed.
type listing struct {
	// machines has the pool of each machine in the last complete list, and began is when that list began.
	machines map[string]string
	began    time.Time

	err      error     // of the last attempt
	ended    time.Time // of the last attempt
	busy     bool
	isWanted bool
}

// list asks the provider for its machines when that is due.
func (r *leader) list(ctx context.Context) {
	l, now, cluster := &r.listing, r.Cluster.Now(), r.Cluster.State().ClusterID()

	pause := listEvery
	switch {
	case l.err != nil:
		pause = listRetry
	case l.isWanted:
		pause = listSoon
	}
	if l.busy || now.Sub(l.ended) < pause {
		return
	}

	var listed []provider.Machine
	call := func(ctx context.Context) (err error) {
		listed, err = r.Provider.List(ctx, cluster)
		return err
	}

	l.busy = true
	r.start(ctx, provider.CallTimeout, r.Metrics.counted("list", call), func(err error) {
		if err == nil {
			err = r.acceptList(listed, now)
		}
		if err != nil && l.err == nil {
			r.Log.Warn("cannot list the machines of node pools; will retry", "error", err)
		}
		l.busy, l.isWanted, l.err, l.ended = false, false, err, r.Cluster.Now()
	})
}

// acceptList stores a list, unless it lacks a machine that evidently runs.
func (r *leader) acceptList(listed []provider.Machine, began time.Time) error {
	machines := make(map[string]string, len(listed))
	for _, m := range listed {
		machines[m.ID] = m.Pool
	}

	s := r.Cluster.State()
	for id, m := range s.PoolMachines.All() {
		_, isListed := machines[id]
		runs := m.State == fsm.PoolMachineJoined && !s.IsMachineDown(m) && r.Members.Alive(id)
		if runs && !isListed && began.Sub(m.JoinedAt) > listLag {
			return fmt.Errorf("the provider's list is incomplete: it lacks %s, whose node is running", id)
		}
	}

	for id, m := range s.PoolMachines.All() {
		_, isListed := machines[id]
		if !isListed && s.IsMachineDown(m) {
			r.progressOf(id).unlisted++
		} else if p := r.machines[id]; p != nil {
			p.unlisted = 0
		}
	}
	r.listing.machines, r.listing.began = machines, began
	return nil
}

// unknownOf returns the listed machines that the cluster does not know and that a pool reports, each with when it was
// first seen. The first pool also reports those that belong to none.
func (r *leader) unknownOf(s *fsm.State, pool *fsm.NodePool) map[string]time.Time {
	if r.listing.began.IsZero() {
		return pool.Status.Unknown
	}
	isFirst := s.NodePools.Keys("")[0] == pool.Name

	unknown := map[string]time.Time{}
	for _, id := range slices.Sorted(maps.Keys(r.listing.machines)) {
		owner := r.listing.machines[id]
		isReportedHere := owner == pool.Name || (isFirst && !s.NodePools.Has(owner))
		if !isReportedHere || !fsm.ValidName(id) || s.IsNameInUse(id) || len(unknown) == fsm.MaxUnknownMachines {
			continue
		}

		since, wasSeen := pool.Status.Unknown[id]
		if !wasSeen {
			since = r.Cluster.Now()
		}
		unknown[id] = since
	}
	return unknown
}

// deleteUnknown deletes the unknown machines that a pool of this cluster has named, and that a list still had after
// the grace period.
func (r *leader) deleteUnknown(ctx context.Context) {
	s := r.Cluster.State()
	for name, pool := range s.NodePools.All() {
		for _, id := range slices.Sorted(maps.Keys(pool.Status.Unknown)) {
			_, isListed := r.listing.machines[id]
			isDue := r.listing.began.Sub(pool.Status.Unknown[id]) >= fsm.UnknownMachineGrace && r.hasLedFor(fsm.UnknownMachineGrace)
			if pool.Suspended || !isListed || !isDue || !s.IsMachineIDOf(name, id) || s.IsNameInUse(id) {
				continue
			}

			if r.propose(ctx, fsm.DeleteUnknownMachine{Pool: name, ID: id, Term: r.term}) {
				r.Log.Warn("deleting a machine that the cluster does not know", "pool", name, "machine", id)
			}
		}
	}
}
