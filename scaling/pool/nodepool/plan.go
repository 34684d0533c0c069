package nodepool

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/pool/poolplan"
	"github.com/pacelinehq/paceline/sharding"
)

const (
	// planEvery is the longest pause between two plans.
	planEvery = 10 * time.Second
	// planPauseFactor keeps planning below a twentieth of the leader's time.
	planPauseFactor = 20
	// memoryEvery is the pause between two requests for the memory of the nodes' stores.
	memoryEvery = 5 * time.Second
	// invitationSlack lets an invitation outlast its machine's joinTimeout.
	invitationSlack = time.Minute
)

// planning is what the last plan was made from, and when the next one is due.
type planning struct {
	index     uint64
	notBefore time.Time
	due       time.Time

	memory   map[string]sharding.NodeMemory // the last report of each node
	memoryAt time.Time
}

// plan carries out the planner's decisions, and records the status of each pool.
func (r *leader) plan(ctx context.Context) {
	s, now := r.Cluster.State(), r.Cluster.Now()
	if now.Before(r.planning.notBefore) || (s.Index() == r.planning.index && now.Before(r.planning.due)) {
		return
	}

	keep := map[string]string{}
	for _, name := range r.Members.NeededVoters() {
		keep[name] = r.voteObstacle()
	}
	input := poolplan.Input{State: s, Now: now, Alive: r.Members.Alive, Keep: keep, Memory: r.nodeMemory(ctx, s)}

	began := time.Now()
	decisions := poolplan.Plan(input)
	r.planning.notBefore = now.Add(max(passEvery/2, planPauseFactor*time.Since(began)))
	r.planning.index, r.planning.due = s.Index(), now.Add(planEvery)

	for _, d := range decisions {
		if !d.Wake.IsZero() && d.Wake.Before(r.planning.due) {
			r.planning.due = d.Wake
		}
		if !r.carryOut(ctx, s, d) {
			r.planning.due = now
			return // the decisions of the other pools may count on this one
		}
	}
}

func (r *leader) nodeMemory(ctx context.Context, s *fsm.State) map[string]sharding.NodeMemory {
	if r.Memory == nil || s.Replicas.Len() == 0 {
		return nil
	}

	if now := r.Cluster.Now(); now.Sub(r.planning.memoryAt) >= memoryEvery {
		reports := map[string]sharding.NodeMemory{}
		maps.Copy(reports, r.planning.memory)
		maps.Copy(reports, r.Memory.NodeMemory(ctx, s))
		maps.DeleteFunc(reports, func(node string, _ sharding.NodeMemory) bool { return !s.Nodes.Has(node) })
		r.planning.memory, r.planning.memoryAt = reports, now
	}
	return r.planning.memory
}

// carryOut reports false if a change of the pool's size was refused.
func (r *leader) carryOut(ctx context.Context, s *fsm.State, d poolplan.Decision) bool {
	pool, _ := s.NodePools.Get(d.Pool)
	status := fsm.RecordNodePoolStatus{
		Pool: pool.Name, Term: r.term, Revision: pool.Revision, AtMax: d.AtMax,
		Waiting: slices.Concat(d.Waiting, r.stuckMachines(s, pool)), UnneededSince: d.UnneededSince, Unknown: r.unknownOf(s, pool),
	}

	resize := fsm.ResizeNodePool{
		Pool: pool.Name, Term: r.term, Revision: pool.Revision, Drain: d.Drain, Undrain: d.Undrain, From: d.From, To: d.To, Reasons: d.Reasons,
	}
	err := r.listing.err
	switch {
	case r.Provider == nil:
		err = errNoProvider
		resize.Drain = nil
		resize.To = d.From + len(d.Undrain)
	case !r.hasLedFor(pool.RemoveAfterOrDefault()):
		resize.Drain = nil
		resize.To += len(d.Drain)
		if len(d.Drain) > 0 {
			status.UnneededSince = pool.Status.UnneededSince
			status.Waiting = append(status.Waiting, "a new leader waits for up to a minute before it drains nodes")
		}
	}

	if r.Provider != nil && len(d.Add) > 0 {
		var inviteErr error
		resize.Add, inviteErr = r.requests(ctx, s, pool, d.Add)
		resize.To -= len(d.Add) - len(resize.Add)
		if inviteErr != nil {
			err = inviteErr
		}
	}
	if err != nil {
		status.ProviderError = err.Error()
	}

	if len(resize.Add)+len(resize.Drain)+len(resize.Undrain) > 0 {
		return r.resize(ctx, resize)
	}
	if r.shouldRecord(s, pool, status) {
		r.propose(ctx, status)
	}
	return true
}

// shouldRecord reports whether to propose a status. One without unknown machines ends a deleted pool that has no
// machines, so it is proposed then even if it is unchanged, but only after a list: a restore or a recovery clears
// the unknown machines that kept the pool.
func (r *leader) shouldRecord(s *fsm.State, pool *fsm.NodePool, status fsm.RecordNodePoolStatus) bool {
	mayExist := func(m *fsm.PoolMachine) bool { return m.State != fsm.PoolMachineDeleted }
	endsPool := pool.Deleting && len(status.Unknown) == 0 && !slices.ContainsFunc(s.MachinesOf(pool.Name), mayExist)
	if endsPool {
		return !r.listing.began.IsZero()
	}
	return !isSameStatus(status.Status(pool.Status), pool.Status)
}

var errNoProvider = errors.New("the leader has no provider: start every voter with --pool-command")

func (r *leader) resize(ctx context.Context, c fsm.ResizeNodePool) bool {
	if !r.propose(ctx, c) {
		return false
	}
	r.Log.Info("resizing node pool", "pool", c.Pool, "from", c.From, "to", c.To, "why", strings.Join(c.Reasons, "; "))
	return true
}

// requests returns the intents to create machines in some zones, and keeps the secrets of their invitations.
func (r *leader) requests(ctx context.Context, s *fsm.State, pool *fsm.NodePool, zones []string) ([]fsm.MachineRequest, error) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()

	invitations := s.InvitationsLeft(r.Cluster.Now())
	if invitations <= 0 {
		return nil, errors.New("the cluster has too many invitations: revoke some with `paceline node uninvite`")
	}

	var requests []fsm.MachineRequest
	free := max(0, min(invitations, fsm.MaxMachinesOnTheirWay-r.Cluster.State().MachinesOnTheirWay()))
	for _, zone := range zones[:min(len(zones), free)] {
		id := s.MachineIDPrefix(pool.Name) + strings.ToLower(rand.Text()[:fsm.MachineIDSuffix])
		if s.IsNameInUse(id) {
			continue
		}
		invitation, err := r.Members.Invite(ctx, id, pool.JoinTimeoutOrDefault()+invitationSlack)
		if err != nil {
			return nil, err
		}

		r.machines[id] = &progress{invitation: &invitation, invitedAt: r.Cluster.Now()}
		requests = append(requests, fsm.MachineRequest{Zone: zone, Invitation: invitation.Command})
	}
	return requests, nil
}

// stuckMachines says which machines of a pool are down, or wait for an admin.
func (r *leader) stuckMachines(s *fsm.State, pool *fsm.NodePool) (reasons []string) {
	for _, m := range s.MachinesOf(pool.Name) {
		obstacle := ""
		switch {
		case s.IsMachineDown(m):
			obstacle = s.DeletionObstacle(m, r.isGone(m))
		case m.State == fsm.PoolMachineDeleting && !pool.Suspended:
			obstacle = s.RemovalObstacle(m)
		}

		if obstacle != "" {
			reasons = append(reasons, fmt.Sprintf("%s is not deleted: %s; if it is down for good: paceline pool discard %s %[1]s", m.ID, obstacle, pool.Name))
		} else if s.IsMachineDown(m) && !pool.Suspended {
			reasons = append(reasons, fmt.Sprintf("%s is down; it is deleted unless it returns within %s", m.ID, downPatience(pool)))
		}
	}
	return reasons
}

func isSameStatus(a, b fsm.NodePoolStatus) bool {
	return a.ProviderError == b.ProviderError && a.AtMax == b.AtMax && slices.Equal(a.Waiting, b.Waiting) &&
		maps.EqualFunc(a.UnneededSince, b.UnneededSince, time.Time.Equal) && maps.EqualFunc(a.Unknown, b.Unknown, time.Time.Equal)
}
