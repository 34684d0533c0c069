package nodepool

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/pool/provider"
)

const (
	// drainDeadline is how long a drain may take before the node is undrained.
	drainDeadline = time.Hour
	// listsToBeGone is how many complete lists in a row must lack a machine whose node is down.
	listsToBeGone = 2

	createFailed = "the provider could not create it"
)

// removalBackoff is the pause between two attempts to remove or delete a machine.
var removalBackoff = async.Backoff{First: 2 * time.Second, Max: time.Minute}

// progress is what only this leader knows about a machine.
type progress struct {
	// invitation is set from the request until create is called. No other leader has it, so no other can call create.
	invitation *Invitation
	invitedAt  time.Time

	busy      bool // a call about the machine is running
	created   bool // create has returned, with createErr
	createErr error
	// timeoutErr is the error of a create that ran out of time. The cloud may still be starting the machine.
	timeoutErr error
	deletedAt  time.Time // when delete last succeeded
	retryAt    time.Time
	pause      time.Duration
	unlisted   int // complete lists in a row that lacked it

	suspendedAt time.Time // when its pool was last seen suspended
}

func (p *progress) delay(now time.Time) {
	p.pause = removalBackoff.Next(p.pause)
	p.retryAt = now.Add(p.pause)
}

func (r *leader) progressOf(id string) *progress {
	if r.machines[id] == nil {
		r.machines[id] = &progress{}
	}
	return r.machines[id]
}

// advanceMachines takes each machine one step further. It leaves those of suspended pools alone.
func (r *leader) advanceMachines(ctx context.Context) {
	s, now := r.Cluster.State(), r.Cluster.Now()

	forgets := false
	for _, m := range s.PoolMachines.All() {
		pool, hasPool := s.NodePools.Get(m.Pool)
		switch {
		case ctx.Err() != nil:
			return
		case m.State == fsm.PoolMachineDeleted:
			forgets = forgets || m.IsForgettable(now)
			r.watchTombstone(ctx, m, pool)
		case hasPool && pool.Suspended:
			r.progressOf(m.ID).suspendedAt = now
		case m.State == fsm.PoolMachineDeleting:
			r.delete(ctx, s, m)
		case !hasPool: // a pool goes after its machines
		case m.IsOnItsWay():
			r.awaitJoin(ctx, s, m, pool)
		case s.IsMachineDown(m):
			r.judgeDown(ctx, s, m, pool)
		case m.State == fsm.PoolMachineDraining:
			r.awaitDrain(ctx, s, m, pool)
		}
	}
	if forgets {
		r.propose(ctx, fsm.ForgetPoolMachines{Term: r.term})
	}

	// A request whose outcome is unknown may still get its row.
	maps.DeleteFunc(r.machines, func(id string, p *progress) bool {
		m, exists := s.PoolMachines.Get(id)
		isOver := !exists || m.State == fsm.PoolMachineDeleted
		return isOver && !p.busy && (exists || now.Sub(p.invitedAt) > provider.CallTimeout)
	})
}

// advance proposes the next state of a machine.
func (r *leader) advance(ctx context.Context, m *fsm.PoolMachine, c fsm.AdvancePoolMachine) {
	c.ID, c.Term, c.From = m.ID, r.term, m.State
	if r.propose(ctx, c) && c.From != c.To {
		r.Log.Info("pool machine is "+string(c.To), "pool", m.Pool, "machine", m.ID, "why", c.Reason)
	}
}

func (r *leader) awaitJoin(ctx context.Context, s *fsm.State, m *fsm.PoolMachine, pool *fsm.NodePool) {
	p, timeout := r.progressOf(m.ID), pool.JoinTimeoutOrDefault()
	condemn := fsm.AdvancePoolMachine{To: fsm.PoolMachineDeleting}

	switch {
	case p.invitation != nil:
		r.create(ctx, s, m, pool)
		return
	case p.createErr != nil:
		condemn.Reason, condemn.Error, condemn.Failed = createFailed, p.createErr.Error(), true
	case p.created && m.State == fsm.PoolMachineRequested:
		r.advance(ctx, m, fsm.AdvancePoolMachine{To: fsm.PoolMachineCreated})
		return
	case r.Cluster.Now().Sub(m.RequestedAt) >= timeout && r.hasLedFor(timeout):
		condemn.Reason = fmt.Sprintf("it did not join within %s", timeout)
		condemn.Error = condemn.Reason
		condemn.Failed = m.Confirmed || p.busy || p.timeoutErr != nil // otherwise the leader that requested it may never have called create
	case r.wasNeverCreated(s, m) && p.timeoutErr != nil:
		condemn.Reason, condemn.Error, condemn.Failed = createFailed, p.timeoutErr.Error(), true
	case r.wasNeverCreated(s, m):
		condemn.Reason = "the leader changed before it was created"
	case !s.Invitations.Has(m.ID) && !s.Members.Has(m.ID):
		condemn.Reason = "its invitation was revoked"
	case pool.Deleting:
		condemn.Reason = "its pool was deleted"
	default:
		return
	}
	r.advance(ctx, m, condemn)
}

// wasNeverCreated reports whether a list lacks a machine that no call of create can add any more.
func (r *leader) wasNeverCreated(s *fsm.State, m *fsm.PoolMachine) bool {
	_, isListed := r.listing.machines[m.ID]
	hasAppeared := m.Confirmed || isListed || s.Members.Has(m.ID)
	return !hasAppeared && r.listing.began.After(m.MayAppearUntil())
}

// create calls the provider, once. The call ends by a time that every later leader can compute.
func (r *leader) create(ctx context.Context, s *fsm.State, m *fsm.PoolMachine, pool *fsm.NodePool) {
	p := r.progressOf(m.ID)
	request := provider.Request{
		Cluster: s.ClusterID(), Pool: pool, ID: m.ID, Zone: m.Zone, Join: p.invitation.Join, Invitation: p.invitation.Text, Version: r.Version,
	}
	p.invitation = nil

	left := m.RequestedAt.Add(provider.CallTimeout).Sub(r.Cluster.Now())
	if left <= 0 {
		return
	}

	p.busy = true
	timedOut := false
	call := func(ctx context.Context) error {
		err := r.Provider.Create(ctx, request)
		timedOut = err != nil && ctx.Err() != nil
		return err
	}

	r.start(ctx, left, r.Metrics.counted("create", call), func(err error) {
		p.busy = false
		if timedOut {
			p.timeoutErr = err
			r.Log.Warn("the provider is slow to create a pool machine; waiting for it to join", "pool", m.Pool, "machine", m.ID, "error", err)
			return
		}

		p.created, p.createErr = true, err
		if err != nil {
			r.Log.Warn("cannot create a pool machine", "pool", m.Pool, "machine", m.ID, "error", err)
		}
	})
}

func (r *leader) awaitDrain(ctx context.Context, s *fsm.State, m *fsm.PoolMachine, pool *fsm.NodePool) {
	obstacle := s.DeletionObstacle(m, false)
	if obstacle == "" && slices.Contains(r.Members.NeededVoters(), m.ID) {
		obstacle = r.voteObstacle()
	}
	if obstacle == "" && r.holdsSavedData(ctx, s, m.ID) {
		obstacle = "it has set aside changes or keys that the cluster may lack; see paceline status"
	}
	isLate := r.Cluster.Now().Sub(m.Since) > drainDeadline && r.hasLedFor(drainDeadline)

	switch {
	case obstacle == "":
		r.advance(ctx, m, fsm.AdvancePoolMachine{To: fsm.PoolMachineDeleting, Reason: m.Reason})
	case isLate && !pool.Deleting:
		nodes := countStaying(s, pool.Name)
		r.propose(ctx, fsm.ResizeNodePool{
			Pool: pool.Name, Term: r.term, Revision: pool.Revision, Undrain: []string{m.ID}, From: nodes, To: nodes + 1,
			Reasons: []string{fmt.Sprintf("%s could not be drained within %s: %s", m.ID, drainDeadline, obstacle)},
		})
	}
}

// voteObstacle returns why a needed voter stays. It names the unhealthy voters, whose repair may release it.
func (r *leader) voteObstacle() string {
	return strings.Join(append([]string{"the quorum needs its vote"}, r.Members.VoterProblems()...), "; ")
}

// holdsSavedData reports whether a node's disk has the only copy of changes or keys that it had to give up.
func (r *leader) holdsSavedData(ctx context.Context, s *fsm.State, node string) bool {
	n, exists := s.Nodes.Get(node)
	if !exists {
		return false
	}

	_, hasKeys := n.Condition(fsm.ConditionReplicaSetAside)
	return hasKeys || (r.HasLosses != nil && r.HasLosses(ctx, node))
}

// countStaying counts the machines of a pool that are up or on their way, and not being removed.
func countStaying(s *fsm.State, pool string) (n int) {
	for _, m := range s.MachinesOf(pool) {
		if m.IsOnItsWay() || (m.State == fsm.PoolMachineJoined && !s.IsMachineDown(m)) {
			n++
		}
	}
	return n
}

// judgeDown deletes a machine whose node is down once it is not expected back, and nothing needs it.
func (r *leader) judgeDown(ctx context.Context, s *fsm.State, m *fsm.PoolMachine, pool *fsm.NodePool) {
	gone := r.isGone(m)
	if s.DeletionObstacle(m, gone) != "" || r.Members.Alive(m.ID) {
		return
	}

	n, _ := s.Nodes.Get(m.ID)
	patience := downPatience(pool)
	switch {
	case gone:
		r.advance(ctx, m, fsm.AdvancePoolMachine{To: fsm.PoolMachineDeleting, Gone: true, Reason: "its node is down, and the provider no longer lists it"})
	case r.Cluster.Now().Sub(n.Since) >= patience && r.hasLedFor(patience) && r.Cluster.Now().Sub(r.progressOf(m.ID).suspendedAt) >= patience:
		r.advance(ctx, m, fsm.AdvancePoolMachine{To: fsm.PoolMachineDeleting, Reason: fmt.Sprintf("its node was down for %s", patience)})
	}
}

// downPatience is how long a pool's node may be down, as for a reboot.
func downPatience(pool *fsm.NodePool) time.Duration {
	return max(pool.RemoveAfterOrDefault(), pool.JoinTimeoutOrDefault())
}

func (r *leader) isGone(m *fsm.PoolMachine) bool { return r.progressOf(m.ID).unlisted >= listsToBeGone }

// delete removes a machine's node, then deletes the machine until a list proves that it is gone.
func (r *leader) delete(ctx context.Context, s *fsm.State, m *fsm.PoolMachine) {
	p := r.progressOf(m.ID)
	isListCurrent := !p.deletedAt.IsZero() && r.listing.began.After(p.deletedAt)
	_, isListed := r.listing.machines[m.ID]
	mayCall := r.running < maxCalls && !r.Cluster.Now().Before(p.retryAt)

	switch {
	case p.busy:
	case s.Nodes.Has(m.ID) || s.Members.Has(m.ID) || r.Members.IsServer(m.ID):
		if mayCall {
			r.removeNode(ctx, m)
		}
	case p.deletedAt.IsZero() || (isListCurrent && isListed):
		if mayCall {
			r.deleteMachine(ctx, s, m)
		}
	case isListCurrent && r.listing.began.After(m.MayAppearUntil()):
		r.advance(ctx, m, fsm.AdvancePoolMachine{To: fsm.PoolMachineDeleted, Reason: m.Reason, Error: m.Error})
	case r.Cluster.Now().After(m.MayAppearUntil()):
		r.listing.isWanted = true
	}
}

func (r *leader) removeNode(ctx context.Context, m *fsm.PoolMachine) {
	p := r.progressOf(m.ID)
	p.busy = true

	remove := func(ctx context.Context) error { return r.Members.RemovePoolNode(ctx, m.ID) }
	r.start(ctx, writeTimeout, remove, func(err error) {
		p.busy = false
		if err != nil {
			p.delay(r.Cluster.Now())
			r.recordError(ctx, m, err)
		}
	})
}

func (r *leader) deleteMachine(ctx context.Context, s *fsm.State, m *fsm.PoolMachine) {
	p := r.progressOf(m.ID)
	p.busy, p.deletedAt = true, time.Time{}

	call := func(ctx context.Context) error { return r.Provider.Delete(ctx, s.ClusterID(), m.ID) }
	r.start(ctx, provider.CallTimeout, r.Metrics.counted("delete", call), func(err error) {
		p.busy = false
		p.delay(r.Cluster.Now())
		if err != nil {
			r.recordError(ctx, m, err)
			return
		}
		p.deletedAt = r.Cluster.Now()
	})
}

// recordError stores why a machine could not be deleted, if that has changed.
func (r *leader) recordError(ctx context.Context, m *fsm.PoolMachine, err error) {
	if ctx.Err() != nil || m.Error == err.Error() {
		return
	}
	r.Log.Warn("cannot delete a pool machine; will retry", "pool", m.Pool, "machine", m.ID, "error", err)
	r.advance(ctx, m, fsm.AdvancePoolMachine{To: m.State, Reason: m.Reason, Error: err.Error()})
}

// watchTombstone deletes a machine again that has appeared after its deletion. pool may be nil.
func (r *leader) watchTombstone(ctx context.Context, m *fsm.PoolMachine, pool *fsm.NodePool) {
	_, isListed := r.listing.machines[m.ID]
	if isListed && r.listing.began.After(m.Since) && (pool == nil || !pool.Suspended) {
		r.advance(ctx, m, fsm.AdvancePoolMachine{To: fsm.PoolMachineDeleting, Reason: "it appeared after it had been deleted"})
	}
}
