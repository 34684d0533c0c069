package fsm

import (
	"fmt"
	"slices"
	"strings"
)

const (
	// AllTraffic is the share of a blue/green switch, in percent.
	AllTraffic = 100
	// maxCanaryShare leaves the same share for the baseline.
	maxCanaryShare = 50
	maxCanarySteps = 10
)

// Measurement is the traffic that the proxies measured for the canary or the baseline during a canary step.
type Measurement struct {
	// Requests counts attempts: a request that was retried counts at each instance.
	Requests uint64 `json:"requests"`
	// Errors is the number of attempts with a 5xx response or no response.
	Errors uint64 `json:"errors"`
	// ClientErrors is the number of 4xx responses.
	ClientErrors uint64 `json:"clientErrors"`
	// P99 is the 99th percentile of the time to the start of the response.
	P99 Duration `json:"p99"`
}

// NextShare returns the share of the stage that the rollout has to pass; 0 if none is left.
func (r *Rollout) NextShare() int {
	if 0 <= r.Passed && r.Passed < len(r.Shares) {
		return r.Shares[r.Passed]
	}
	return 0
}

// HasSwitched reports whether a blue/green rollout has moved all traffic to the new release.
func (r *Rollout) HasSwitched() bool { return r.Share == AllTraffic }

// InstancesFor returns how many instances carry a share of the traffic of a group of some size.
func InstancesFor(share, size int) int { return max(1, (size*share+AllTraffic-1)/AllTraffic) }

// stageSurge is how many instances the stages of a rollout may run above a size.
func (r *Rollout) stageSurge(size int) int {
	var canaries, baseline int
	for _, share := range r.Shares {
		if canaries = InstancesFor(share, size); share < AllTraffic {
			baseline = canaries
		}
	}
	return canaries + baseline
}

// DescribeStages names the rollout's stages, as in "canary 5 %, canary 25 %, blue/green".
func (r *Rollout) DescribeStages() string {
	names := make([]string, len(r.Shares))
	for k, share := range r.Shares {
		if names[k] = "blue/green"; share < AllTraffic {
			names[k] = fmt.Sprintf("canary %d %%", share)
		}
	}
	return strings.Join(names, ", ")
}

// Ceiling is the most active instances that a group may have while it runs two releases.
func (s *State) Ceiling(g *Group, surge int) int {
	if r := s.ActiveRollout(g.Name); r != nil {
		surge += r.stageSurge(g.MaxSize)
	}
	return g.MaxSize + surge
}

// drainIdleSide drains the side of a split that does not carry the traffic. It would get a
// full share once the split is gone.
func (tx *Tx) drainIdleSide(r *Rollout, cause string) {
	split := r.trafficSplit()
	split.Control = "" // it belongs to the idle side
	isMain := func(i *Instance) bool { return (split.PoolOf(i) == PoolCanary) == r.HasSwitched() }
	if split.IsZero() || !slices.ContainsFunc(tx.serving(r.Group), func(i *Instance) bool { return i.Serves() && isMain(i) }) {
		return
	}
	stop := StopInstances{Cause: cause, SpareProtected: true}
	for id, i := range tx.InstancesOf(r.Group) {
		if !isMain(i) {
			stop.Instances = append(stop.Instances, id)
		}
	}
	_, _ = stop.Apply(tx) // it refuses only unknown instances and old terms
}

// PromoteRollout passes the present stage of a group's rollout without a verdict, and ends a pause.
// It is used from [LevelCanaries] on.
type PromoteRollout struct {
	Group string `json:"group"`
	// All passes all canary steps.
	All bool `json:"all,omitempty"`
	// Rollout and Share, if given, refuse the command when the rollout or its stage is another one.
	Rollout int `json:"rollout,omitempty"`
	Share   int `json:"share,omitempty"`
}

// Name implements [Command].
func (PromoteRollout) Name() string { return "PromoteRollout" }

// Apply implements [Command]; its value is the [*Rollout].
func (c PromoteRollout) Apply(tx *Tx) (any, error) {
	_, r, err := tx.groupInRollout(c.Group)
	if err != nil {
		return nil, err
	}
	if err := tx.checkRunFirst(c.Group); err != nil {
		return nil, err
	}
	if why := c.objection(r); why != "" {
		return nil, Errorf(Conflict, "group", c.Group, "cannot be promoted: %s", why).WithHint("see: paceline rollout status %s", c.Group)
	}
	next := *r
	next.Waiting = ""
	for next.Passed++; c.All && next.NextShare() > 0 && next.NextShare() < AllTraffic; {
		next.Passed++
	}
	return tx.resume(&next), nil
}

// objection says why a rollout cannot be promoted, or "".
func (c PromoteRollout) objection(r *Rollout) string {
	switch share := r.NextShare(); {
	case r.State == RolloutRollingBack:
		return "its rollout is being taken back"
	case share == 0:
		return "its rollout has no step left to skip"
	case c.Rollout != 0 && c.Rollout != r.ID, c.Share != 0 && c.Share != share:
		return fmt.Sprintf("it has moved on to %d %% in rollout %d", share, r.ID)
	case share == AllTraffic && !r.HasSwitched():
		return "traffic switches once all new instances are ready"
	}
	return ""
}
