package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// reshardProgressTimeout is how long the stores may take to report what they have copied.
const reshardProgressTimeout = 2 * time.Second

func getReshard(c *call) error {
	s, k, err := stateWith(c, c.keyspace)
	if err != nil {
		return err
	}
	if k.Reshard == nil {
		return fsm.Errorf(fsm.NotFound, "keyspace", k.Name, "has had no reshard")
	}
	return c.json(http.StatusOK, c.reshardStatus(s, k))
}

// reshardStatus returns nil for a keyspace that has had no reshard.
func (c *call) reshardStatus(s *fsm.State, k *fsm.Keyspace) *client.ReshardStatus {
	r := k.Reshard
	if r == nil {
		return nil
	}

	st := &client.ReshardStatus{
		Keyspace: k.Name, Generation: r.Generation, State: r.State, Shards: k.Shards, Copied: r.Keys, Keys: r.Keys,
		Paused: r.Paused, Reason: r.Reason, StartedAt: r.StartedAt, EndedAt: r.EndedAt,
	}
	if k.IsResharding() {
		st.Shards = r.To.Shards
		c.addReshardProgress(st, s, k)
	}

	st.Explanation = explainReshardStatus(st, k)
	return st
}

func (c *call) addReshardProgress(st *client.ReshardStatus, s *fsm.State, k *fsm.Keyspace) {
	stores, ok := c.s.cfg.Keys.(resharder)
	if !ok {
		return
	}

	ctx, cancel := context.WithTimeout(c.ctx, reshardProgressTimeout)
	defer cancel()

	p, _ := stores.ReshardProgress(ctx, s, k) // a keyspace with owners has none
	st.Copied, st.Keys = p.Copied, p.Keys
	st.CaughtUp, st.Obstacle = p.IsCaughtUp, p.Obstacle
}

func explainReshardStatus(st *client.ReshardStatus, k *fsm.Keyspace) string {
	switch {
	case st.State == fsm.ReshardAborted && st.Reason == "":
		return "aborted"
	case st.State == fsm.ReshardAborted:
		return "aborted: " + st.Reason
	case k.Owners != "" && st.HasEnded():
		return "switched; the instances of group " + k.Owners + " move their data"
	case k.Owners != "":
		return fmt.Sprintf("waiting for the instances of group %s to release the shards that change, for at most %s", k.Owners, k.ReleaseTimeout)
	case st.HasEnded() && st.Paused == 0:
		return fmt.Sprintf("copied %s and switched", countKeys(st.Copied))
	case st.HasEnded():
		return fmt.Sprintf("copied %s and switched; writes paused for %d ms", countKeys(st.Copied), max(1, st.Paused.Std().Milliseconds()))
	}

	copied := fmt.Sprintf("copied %s of %s", grouped(st.Copied), countKeys(st.Keys))
	switch {
	case st.Obstacle != "":
		return copied + "; waiting: " + st.Obstacle
	case st.CaughtUp:
		return copied + "; caught up"
	}
	return copied
}

func countKeys(n int64) string {
	if n == 1 {
		return "1 key"
	}
	return grouped(n) + " keys"
}

// grouped writes a count with commas between its thousands.
func grouped(n int64) string {
	if n < 1000 {
		return strconv.FormatInt(n, 10)
	}
	return fmt.Sprintf("%s,%03d", grouped(n/1000), n%1000)
}

func byteSize(bytes int64) string {
	if bytes < 1<<20 {
		return fmt.Sprintf("%.1f KiB", float64(bytes)/(1<<10))
	}
	return fmt.Sprintf("%.1f MiB", float64(bytes)/(1<<20))
}
