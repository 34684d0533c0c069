package keyspaceapi

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// How long the stores may take to report what they have copied, of one keyspace and of all.
const (
	reshardProgressTimeout = 2 * time.Second
	reshardOverviewTimeout = 500 * time.Millisecond
)

func (h *Handlers) getReshard(c *api.Call) error {
	s, k, err := api.StateWith(c, findKeyspace)
	if err != nil {
		return err
	}

	st := reshardStatus(c.Ctx, h.deps.Keys, s, k)
	if st == nil {
		return fsm.Errorf(fsm.NotFound, "keyspace", k.Name, "has had no reshard")
	}
	return c.JSON(http.StatusOK, st)
}

// reshardStatus returns nil for a keyspace that has had no reshard.
func reshardStatus(ctx context.Context, stores resharder, s *fsm.State, k *fsm.Keyspace) *client.ReshardStatus {
	r := lastReshard(k)
	if r == nil {
		return nil
	}

	st := &client.ReshardStatus{
		Keyspace: k.Name, Generation: r.Generation, State: r.State, Shards: k.Shards, Copied: r.Keys, Keys: r.Keys,
		Paused: r.Paused, Reason: r.Reason, StartedAt: r.StartedAt, EndedAt: r.EndedAt,
		InPlace: r.State == fsm.ReshardSwitched && k.Division() != 0, // the switch of a copy resets the division
	}
	if k.IsResharding() {
		st.Shards = r.To.Shards
		addReshardProgress(ctx, stores, st, s, k)
	}

	st.Explanation = explainReshardStatus(st, k)
	return st
}

// lastReshard returns the reshard that is under way, or else the last one; nil if there was none.
func lastReshard(k *fsm.Keyspace) *fsm.Reshard {
	if hasUnrecordedSplit(k) {
		return &fsm.Reshard{Generation: k.Generation, State: fsm.ReshardSwitched, StartedAt: k.UpdatedAt, EndedAt: k.UpdatedAt}
	}
	return k.Reshard
}

// hasUnrecordedSplit reports whether the last reshard was a split below feature level 12, which leaves no record.
func hasUnrecordedSplit(k *fsm.Keyspace) bool {
	switch {
	case k.Division() == 0 || k.IsResharding():
		return false
	case k.Reshard == nil:
		return true
	case k.Reshard.State == fsm.ReshardSwitched:
		return k.Reshard.Generation == k.Generation // the record is that of a copy
	}
	return false // the split may precede the abort, which must not pass for a success
}

// RunningReshards returns the progress of the reshards that are under way, by keyspace.
func (h *Handlers) RunningReshards(ctx context.Context, s *fsm.State) map[string]*client.ReshardStatus {
	return runningReshards(ctx, h.deps.Keys, s)
}

// runningReshards asks the stores about all reshards under way at once, and briefly: a status or a scrape is waiting.
func runningReshards(ctx context.Context, stores resharder, s *fsm.State) map[string]*client.ReshardStatus {
	ctx, cancel := context.WithTimeout(ctx, reshardOverviewTimeout)
	defer cancel()

	running := map[string]*client.ReshardStatus{}
	var wg sync.WaitGroup
	for name, k := range s.Keyspaces.All() {
		if k.IsResharding() {
			st := new(client.ReshardStatus)
			running[name] = st
			wg.Go(func() { *st = *reshardStatus(ctx, stores, s, k) })
		}
	}

	wg.Wait()
	return running
}

func abortText(reason string) string {
	if reason == "" {
		return "aborted on request"
	}
	return "aborted: " + reason
}

func addReshardProgress(ctx context.Context, stores resharder, st *client.ReshardStatus, s *fsm.State, k *fsm.Keyspace) {
	if stores == nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, reshardProgressTimeout)
	defer cancel()

	p, _ := stores.ReshardProgress(ctx, s, k) // a keyspace with owners has none
	st.Copied, st.Keys = p.Copied, p.Keys
	st.Incomplete = p.IsIncomplete
	st.CaughtUp, st.Obstacle = p.IsCaughtUp, p.Obstacle
}

func explainReshardStatus(st *client.ReshardStatus, k *fsm.Keyspace) string {
	switch {
	case st.State == fsm.ReshardAborted:
		return abortText(st.Reason)
	case st.InPlace:
		return fmt.Sprintf("split into %d shards in place, without a copy", st.Shards)
	case k.HasOwners() && st.HasEnded():
		return "switched; the instances of group " + k.Owners + " move their data"
	case k.HasOwners():
		return fmt.Sprintf("waiting for the instances of group %s to release the shards that change, for at most %s", k.Owners, k.ReleaseTimeout)
	case st.HasEnded() && st.Paused == 0:
		return fmt.Sprintf("copied %s and switched", countKeys(st.Copied))
	case st.HasEnded():
		return fmt.Sprintf("copied %s and switched; writes paused for %d ms", countKeys(st.Copied), max(1, st.Paused.Std().Milliseconds()))
	}

	copied := fmt.Sprintf("copied %s of %s", grouped(st.Copied), countKeys(st.Keys))
	switch {
	case st.Incomplete && st.Obstacle == "":
		return "starting"
	case st.Incomplete:
		return "the keys cannot be counted; waiting: " + st.Obstacle
	case st.Obstacle != "":
		return copied + "; waiting: " + st.Obstacle
	case st.CaughtUp:
		return copied + "; caught up"
	}
	return copied
}

func countKeys(n int64) string {
	return grouped(n) + " " + format.Noun(n, "key")
}

// grouped writes a count with commas between its thousands.
func grouped(n int64) string { return format.Thousands(float64(n), 0) }
