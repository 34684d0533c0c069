package sharding

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/ownership"
	"github.com/pacelinehq/paceline/sharding/ownership/shardrelease"
)

// An owner that hangs cannot release its shards, so waiting for it only prolongs the outage. But an owner that saves or
// loads may miss its checks too, and a revocation would lose its data. So shards are revoked only if the checks of two
// nodes time out, another instance responds, and nothing explains the silence. See ADR 122.
//
//	times out on its node ─► mayBeBusy? ─ yes ─► it has the whole release timeout
//	                             └─ no ─► a second node checks it, again and again ─► times out: hung
const (
	// askEvery is the pause between two checks by a second node, and verdictLasts how long a timeout counts.
	askEvery     = 2 * time.Second
	verdictLasts = 5 * time.Second
	// askMargin is the time that a check by another node may take beyond its timeout.
	askMargin = 2 * time.Second
	// reactionTime is how long an owner may take to notice that its list of shards has changed.
	reactionTime = 3 * time.Second
)

// hungOwners finds the owners that hang. It lives for one term of the leader, and a new leader assumes that every list
// of shards has just changed.
type hungOwners struct {
	witness Witness
	now     func() time.Time
	log     *slog.Logger
	// news gets a token when a check has ended.
	news chan struct{}
	wg   sync.WaitGroup

	lists map[string]shardList // by owner

	mu       sync.Mutex
	suspects map[string]*suspect
}

// shardList is what an owner knows of its shards in all keyspaces.
type shardList struct {
	digest      uint64
	isReleasing bool
	changedAt   time.Time
}

// suspect is an owner whose checks time out on its own node.
type suspect struct {
	unhealthySince time.Time
	isAsking       bool
	// answeredAt is when the newest check by a second node ended; zero before the first.
	answeredAt time.Time
	timedOut   bool
	// otherResponded says that another instance of the group passed a check right afterwards.
	otherResponded bool
	verdict        ownership.Verdict
}

func newHungOwners(w Witness, now func() time.Time, log *slog.Logger) *hungOwners {
	return &hungOwners{witness: w, now: now, log: log, news: make(chan struct{}, 1), suspects: map[string]*suspect{}}
}

// look returns the verdicts on the suspects, and has a second node check them. It must see every state that is planned.
func (h *hungOwners) look(ctx context.Context, s *fsm.State) map[string]ownership.Verdict {
	if h.witness == nil {
		return nil
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	h.noteLists(s)

	suspects, verdicts := map[string]*suspect{}, map[string]ownership.Verdict{}
	for id, list := range h.lists {
		i, exists := s.Instances.Get(id)
		if !exists {
			continue
		}
		q := h.suspectOf(i)
		if q == nil || mayBeBusy(s, i, list, q.unhealthySince) {
			continue
		}

		if i.State == fsm.Running && !q.isAsking && h.now().Sub(q.answeredAt) >= askEvery {
			h.ask(ctx, s, i, q)
		}
		h.judge(s, i, q)
		suspects[id], verdicts[id] = q, q.verdict
	}
	h.suspects = suspects
	return verdicts
}

// noteLists records whose lists of shards have changed.
func (h *hungOwners) noteLists(s *fsm.State) {
	lists := shardLists(s)
	for id, list := range lists {
		old, isKnown := h.lists[id]
		isRevocation := h.suspects[id] != nil && h.suspects[id].verdict == ownership.Hung // its other keyspaces must follow

		list.changedAt = h.now()
		if isKnown && (old.digest == list.digest || isRevocation) {
			list.changedAt = old.changedAt
		}
		lists[id] = list
	}
	h.lists = lists
}

func shardLists(s *fsm.State) map[string]shardList {
	lists := map[string]shardList{}
	for name, k := range s.Keyspaces.All() {
		if k.IsStored() {
			continue
		}

		for n, shard := range s.ShardsOf(name) {
			list := lists[shard.Owner]
			for _, part := range []uint64{k.Revision, uint64(n), shard.Epoch, uint64(shard.Asked)} {
				list.digest = (list.digest ^ part) * 1099511628211 // as in FNV
			}
			list.isReleasing = list.isReleasing || shard.Next != "" || k.IsReshardSource(n)
			lists[shard.Owner] = list
		}
	}
	return lists
}

// suspectOf returns nil unless an instance times out. The reconciler drains it for the same reason at about the same time,
// which ends its checks, so a suspect stays one while it drains. Once it is stopping, it may be saving.
func (h *hungOwners) suspectOf(i *fsm.Instance) *suspect {
	known := h.suspects[i.ID]
	switch {
	case i.State == fsm.Draining && i.UnhealthyReason != "":
		return known
	case !timesOut(i):
		return nil
	case known != nil && known.unhealthySince.Equal(i.HealthSince):
		return known
	}
	return &suspect{unhealthySince: i.HealthSince}
}

func timesOut(i *fsm.Instance) bool {
	return i.State == fsm.Running && i.Health == fsm.Unhealthy && i.HealthReason == fsm.HealthTimeout
}

// mayBeBusy reports whether an owner that does not respond may be saving, loading or recovering, or whether nobody can tell.
func mayBeBusy(s *fsm.State, i *fsm.Instance, list shardList, unhealthySince time.Time) bool {
	check, canAsk := checkOf(s, i)
	if !canAsk || s.IsOnDownNode(i) {
		return true
	}

	// One more round than fall, because the first timeout passes if the instance has just completed a request.
	round := check.Interval.Std()*11/10 + check.Timeout.Std()
	respondedAt := unhealthySince.Add(-time.Duration(check.Fall+1) * round)
	mayBeHandingOver := list.isReleasing || list.changedAt.Add(reactionTime).After(respondedAt)

	return mayBeHandingOver || shardrelease.IsSlow(s, i.Group) || s.AttachedVolumes(i.Group) != nil
}

// checkOf returns an instance's health check, and whether another node can make it.
func checkOf(s *fsm.State, i *fsm.Instance) (check fsm.HealthCheck, canAsk bool) {
	t, err := s.TemplateAt(i.Template, i.Version)
	if err != nil {
		return check, false
	}

	g, _ := s.Groups.Get(i.Group)
	check = g.Check(t)
	return check, slices.Contains([]string{fsm.CheckHTTP, fsm.CheckTCP, fsm.CheckGRPC}, check.Type)
}

// ask has a second node check a suspect, and then another instance of its group. h.mu is held.
func (h *hungOwners) ask(ctx context.Context, s *fsm.State, i *fsm.Instance, q *suspect) {
	q.isAsking = true
	h.wg.Go(func() {
		by, err := h.check(ctx, s, i)
		timedOut := by != "" && errors.Is(err, context.DeadlineExceeded)
		answeredAt := h.now()
		otherResponded := timedOut && h.doesAnotherRespond(ctx, s, i.Group)

		h.mu.Lock()
		defer h.mu.Unlock()
		q.isAsking, q.answeredAt = false, answeredAt
		q.timedOut, q.otherResponded = timedOut, otherResponded
		select {
		case h.news <- struct{}{}:
		default: // a token is waiting already
		}
	})
}

// doesAnotherRespond checks one healthy instance of a group. Its recorded health may be seconds old.
func (h *hungOwners) doesAnotherRespond(ctx context.Context, s *fsm.State, group string) bool {
	for _, other := range s.ShardCandidates(group) {
		if other.Serves() {
			by, err := h.check(ctx, s, other)
			return by != "" && err == nil
		}
	}
	return false
}

func (h *hungOwners) check(ctx context.Context, s *fsm.State, i *fsm.Instance) (by string, err error) {
	check, canAsk := checkOf(s, i)
	if !canAsk {
		return "", nil
	}

	ctx, cancel := context.WithTimeout(ctx, check.Timeout.Std()+askMargin)
	defer cancel()
	return h.witness.Ask(ctx, i, check)
}

// judge updates the verdict on a suspect. h.mu is held.
func (h *hungOwners) judge(s *fsm.State, i *fsm.Instance, q *suspect) {
	before := q.verdict
	hasTimedOut := q.timedOut && h.now().Sub(q.answeredAt) < verdictLasts
	switch {
	case hasTimedOut && hangsAlone(s, i, q):
		q.verdict = ownership.Hung
	case q.isAsking && i.State == fsm.Draining:
		q.verdict = ownership.BeingChecked
	default:
		q.verdict = ownership.NotHung
	}

	if q.verdict == ownership.Hung && before != ownership.Hung {
		h.log.Warn("the health checks of an owner time out from two nodes; its shards move without a release", "group", i.Group, "instance", i.ID)
	}
}

// hangsAlone rules out a cause that the whole group shares, such as its database. The owners could save after that has passed.
func hangsAlone(s *fsm.State, i *fsm.Instance, q *suspect) bool {
	responds := q.otherResponded
	for id, other := range s.InstancesOf(i.Group) {
		if id != i.ID && timesOut(other) {
			return false
		}
		responds = responds || (other.Serves() && other.HealthSince.After(q.unhealthySince))
	}
	return responds
}

// Witness checks an instance from a node other than its own.
type Witness interface {
	// Ask makes one health check, and returns the node that made it, or "" if none could. The error of a check that
	// has timed out matches [context.DeadlineExceeded].
	Ask(ctx context.Context, i *fsm.Instance, c fsm.HealthCheck) (by string, err error)
}
