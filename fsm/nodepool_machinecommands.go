package fsm

import (
	"maps"
	"time"
)

const (
	// MachineCreateWindow is how long after its request a machine may still appear, unless its creation was confirmed.
	// It is twice the time that a call of the provider may take.
	MachineCreateWindow = 4 * time.Minute
	// MachineTombstoneTime is how long the row of a deleted machine is kept.
	MachineTombstoneTime = 24 * time.Hour
	// UnknownMachineGrace is how long an unknown machine is reported before it is deleted.
	UnknownMachineGrace = 10 * time.Minute

	firstPoolBackoff = 15 * time.Second
	maxPoolBackoff   = 30 * time.Minute
)

// AdvancePoolMachine takes a machine from one state to the next, after checking again that this is safe.
// With the same state twice, it records a reason and an error.
type AdvancePoolMachine struct {
	ID     string           `json:"id"`
	Term   uint64           `json:"term"`
	From   PoolMachineState `json:"from"`
	To     PoolMachineState `json:"to"`
	Reason string           `json:"reason,omitempty"`
	Error  string           `json:"error,omitempty"`
	// Failed delays the next machine in the zone of one that has not joined.
	Failed bool `json:"failed,omitempty"`
	// Gone says that the provider no longer lists a machine whose node is down.
	Gone bool `json:"gone,omitempty"`
}

// Name implements [Command].
func (AdvancePoolMachine) Name() string { return "AdvancePoolMachine" }

// Apply implements [Command]; its value is the [*PoolMachine].
func (c AdvancePoolMachine) Apply(tx *Tx) (any, error) {
	if err := tx.fence(nounPoolMachine, c.ID, c.Term); err != nil {
		return nil, err
	}
	m, err := tx.PoolMachines.Lookup(c.ID)
	if err != nil {
		return nil, err
	}
	if m.State != c.From {
		return nil, Errorf(Conflict, nounPoolMachine, c.ID, "is %s, not %s", m.State, c.From)
	}

	c.Reason, c.Error = clipText(c.Reason, maxReason), clipText(c.Error, maxProviderError)
	if m, err = c.move(tx, m); err != nil {
		return nil, err
	}
	return tx.edit(&tx.State.PoolMachines, m, func(m *PoolMachine) { m.Reason, m.Error = c.Reason, c.Error }), nil
}

func (c AdvancePoolMachine) move(tx *Tx, m *PoolMachine) (*PoolMachine, error) {
	switch {
	case c.From == c.To:
		return m, nil
	case c.From == PoolMachineRequested && c.To == PoolMachineCreated:
		m = tx.edit(&tx.State.PoolMachines, m, func(m *PoolMachine) { m.Confirmed = true })
		return tx.moveMachine(m, c.To, c.Reason), nil
	case c.To == PoolMachineDeleting:
		return c.condemn(tx, m)
	case c.From == PoolMachineDeleting && c.To == PoolMachineDeleted:
		return tx.entomb(m)
	}
	return nil, Errorf(Invalid, nounPoolMachine, c.ID, "cannot go from %s to %s", c.From, short(string(c.To)))
}

func (c AdvancePoolMachine) condemn(tx *Tx, m *PoolMachine) (*PoolMachine, error) {
	p, hasPool := tx.NodePools.Get(m.Pool)
	if hasPool && p.Suspended {
		return nil, errPoolSuspended(p.Name)
	}
	if obstacle := tx.DeletionObstacle(m, c.Gone); obstacle != "" {
		return nil, Errorf(Conflict, nounPoolMachine, m.ID, "cannot be deleted: %s", obstacle)
	}

	if hasPool && c.Failed && m.IsOnItsWay() {
		tx.backOff(p, m.Zone, c.Error)
	}

	isCounted := hasPool && m.State == PoolMachineDeleted && m.Confirmed && m.Since.After(p.CreatedAt)
	if isCounted { // it counts from its request again, until it is deleted for good
		tx.addNodeSeconds(p, -m.lifetimeSeconds())
	}
	return tx.condemn(m, c.Reason), nil
}

// backOff delays the next machine in a zone. Machines that fail during one delay count as one failure.
func (tx *Tx) backOff(p *NodePool, zone, why string) {
	b := p.Status.Backoffs[zone]
	if tx.Meta.Time.Before(b.Until) {
		return
	}
	delay := min(firstPoolBackoff<<min(b.Failures, 16), maxPoolBackoff)

	backoffs := map[string]NodePoolBackoff{}
	maps.Copy(backoffs, p.Status.Backoffs)
	backoffs[zone] = NodePoolBackoff{Failures: b.Failures + 1, Until: tx.Meta.Time.Add(delay), Error: why}
	tx.edit(&tx.State.NodePools, p, func(p *NodePool) { p.Status.Backoffs = backoffs })
}

// moveMachine puts a machine into a state.
func (tx *Tx) moveMachine(m *PoolMachine, to PoolMachineState, reason string) *PoolMachine {
	return tx.edit(&tx.State.PoolMachines, m, func(m *PoolMachine) {
		m.State, m.Reason, m.Since = to, reason, tx.Meta.Time
	})
}

// condemn makes a machine deleting. From then on it can neither join nor get work.
func (tx *Tx) condemn(m *PoolMachine, reason string) *PoolMachine {
	tx.dropInvitations(func(i *Invitation) bool { return i.Node == m.ID })
	if n, exists := tx.Nodes.Get(m.ID); exists {
		tx.setDrain(n, poolDrain(m.Pool))
	}
	return tx.moveMachine(m, PoolMachineDeleting, reason)
}

// entomb records that a machine is gone. A pool that is being deleted goes with its last machine.
func (tx *Tx) entomb(m *PoolMachine) (*PoolMachine, error) {
	if tx.Nodes.Has(m.ID) || tx.Members.Has(m.ID) {
		return nil, Errorf(Conflict, nounPoolMachine, m.ID, "is still a member")
	}
	if tx.Meta.Time.Before(m.MayAppearUntil()) {
		return nil, Errorf(Conflict, nounPoolMachine, m.ID, "may still be created")
	}
	m = tx.moveMachine(m, PoolMachineDeleted, m.Reason)

	p, hasPool := tx.NodePools.Get(m.Pool)
	switch {
	case !hasPool:
	case p.Deleting && !tx.hasMachinesToDelete(p):
		tx.del(&tx.State.NodePools, p.Name)
	case m.Confirmed:
		tx.addNodeSeconds(p, m.lifetimeSeconds())
	}
	return m, nil
}

// lifetimeSeconds returns how long a deleted machine has existed.
func (m *PoolMachine) lifetimeSeconds() int64 { return int64(m.Since.Sub(m.RequestedAt) / time.Second) }

func (tx *Tx) addNodeSeconds(p *NodePool, seconds int64) {
	tx.edit(&tx.State.NodePools, p, func(p *NodePool) { p.Status.NodeSeconds = max(0, p.Status.NodeSeconds+seconds) })
}

// DeleteUnknownMachine gives a machine that has been reported as unknown for long enough a row, in the state deleting.
type DeleteUnknownMachine struct {
	Pool string `json:"pool"`
	ID   string `json:"id"`
	Term uint64 `json:"term"`
}

// Name implements [Command].
func (DeleteUnknownMachine) Name() string { return "DeleteUnknownMachine" }

// Apply implements [Command]; its value is the [*PoolMachine].
func (c DeleteUnknownMachine) Apply(tx *Tx) (any, error) {
	if err := tx.fence(nounPoolMachine, c.ID, c.Term); err != nil {
		return nil, err
	}
	p, err := tx.NodePools.Lookup(c.Pool)
	if err != nil {
		return nil, err
	}

	since, isReported := p.Status.Unknown[c.ID]
	switch {
	case p.Suspended:
		return nil, errPoolSuspended(p.Name)
	case !tx.IsMachineIDOf(p.Name, c.ID):
		return nil, Errorf(Conflict, nounPoolMachine, short(c.ID), "was not created by pool %s of this cluster", p.Name)
	case tx.IsNameInUse(c.ID):
		return nil, Errorf(Conflict, nounPoolMachine, c.ID, "is known")
	case !isReported || tx.Meta.Time.Sub(since) < UnknownMachineGrace:
		return nil, Errorf(Conflict, nounPoolMachine, c.ID, "has not been unknown for %s", UnknownMachineGrace)
	}

	return tx.put(&tx.State.PoolMachines, &PoolMachine{
		ID: c.ID, Pool: p.Name, State: PoolMachineDeleting, Reason: "the provider lists it, and the cluster does not know it",
		RequestedAt: since, Since: tx.Meta.Time,
	}), nil
}

// ForgetPoolMachines drops the rows of machines that were deleted at least [MachineTombstoneTime] ago.
type ForgetPoolMachines struct {
	Term uint64 `json:"term"`
}

// Name implements [Command].
func (ForgetPoolMachines) Name() string { return "ForgetPoolMachines" }

// Apply implements [Command]; it has no value.
func (c ForgetPoolMachines) Apply(tx *Tx) (any, error) {
	if err := tx.fence(nounPoolMachine, "", c.Term); err != nil {
		return nil, err
	}

	for _, m := range collect(tx.PoolMachines.All()) {
		if m.IsForgettable(tx.Meta.Time) {
			tx.del(&tx.State.PoolMachines, m.ID)
		}
	}
	return nil, nil
}
