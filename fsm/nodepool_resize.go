package fsm

import (
	"slices"
	"strings"
	"time"
)

const (
	maxPoolDecisions = 20
	maxPoolReasons   = 16
	maxProviderError = 1024
	// MaxUnknownMachines is how many unknown machines a pool's status reports.
	MaxUnknownMachines = 100
	// MaxMachinesOnTheirWay bounds the invitations that pools hold, so that users can still create theirs.
	MaxMachinesOnTheirWay = maxInvitations / 2
)

// MachineRequest is the intent to create one machine.
type MachineRequest struct {
	Zone string `json:"zone,omitempty"`
	// Invitation has the machine's ID as its own. Only a node of that name can use it.
	Invitation CreateInvitation `json:"invitation"`
}

// ResizeNodePool carries out a decision of the planner, in whole or not at all.
type ResizeNodePool struct {
	Pool string `json:"pool"`
	Term uint64 `json:"term"`
	// Revision is that of the pool when the decision was made, so that no decision is carried out twice.
	Revision uint64           `json:"revision"`
	Add      []MachineRequest `json:"add,omitempty"`
	// Drain and Undrain are IDs of machines.
	Drain   []string `json:"drain,omitempty"`
	Undrain []string `json:"undrain,omitempty"`
	From    int      `json:"from"`
	To      int      `json:"to"`
	Reasons []string `json:"reasons,omitempty"`
}

// Name implements [Command].
func (ResizeNodePool) Name() string { return "ResizeNodePool" }

// Apply implements [Command]; its value is the [*NodePool].
func (c ResizeNodePool) Apply(tx *Tx) (any, error) {
	p, err := tx.poolAsPlanned(c.Pool, c.Term, c.Revision)
	if err != nil {
		return nil, err
	}
	if p.Suspended && len(c.Add)+len(c.Drain) > 0 {
		return nil, errPoolSuspended(p.Name)
	}

	for _, r := range c.Add {
		if err := tx.requestMachine(p, r); err != nil {
			return nil, err
		}
	}
	for _, id := range c.Undrain {
		if err := tx.undrainMachine(p, id); err != nil {
			return nil, err
		}
	}
	for _, id := range c.Drain {
		if err := tx.drainMachine(p, id); err != nil {
			return nil, err
		}
	}

	decision := NodePoolDecision{At: tx.Meta.Time, From: c.From, To: c.To, Reasons: clipReasons(c.Reasons)}
	return tx.edit(&tx.State.NodePools, p, func(p *NodePool) {
		kept := p.Status.Decisions[:min(len(p.Status.Decisions), maxPoolDecisions-1)]
		p.Status.Decisions = append([]NodePoolDecision{decision}, kept...)
	}), nil
}

// poolAsPlanned returns a pool if it has not changed since the current leader has read it.
func (tx *Tx) poolAsPlanned(name string, term, revision uint64) (*NodePool, error) {
	if err := tx.fence(nounNodePool, name, term); err != nil {
		return nil, err
	}
	p, err := tx.NodePools.Lookup(name)
	if err != nil {
		return nil, err
	}
	if p.Revision != revision {
		return nil, Errorf(Conflict, nounNodePool, name, "has changed since it was planned")
	}
	return p, nil
}

func errPoolSuspended(name string) error { return Errorf(Conflict, nounNodePool, name, "is suspended") }

func (tx *Tx) requestMachine(p *NodePool, r MachineRequest) error {
	id := r.Invitation.ID
	isRecent := func(m *PoolMachine) bool { return tx.Meta.Time.Sub(m.RequestedAt) < time.Minute }
	isInZone := slices.Contains(p.Zones, r.Zone) || (len(p.Zones) == 0 && r.Zone == "")

	switch {
	case p.Deleting:
		return Errorf(Conflict, nounNodePool, p.Name, "is being deleted")
	case !tx.IsMachineIDOf(p.Name, id) || r.Invitation.Uses != 1 || !isInZone:
		return Errorf(Invalid, nounPoolMachine, short(id), "needs an ID and a zone of pool %s, and an invitation for one use", p.Name)
	case tx.IsNameInUse(id) || tx.Invitations.Has(id):
		return Errorf(Conflict, nounPoolMachine, id, "has a name that is in use")
	case tx.countMachines(p.Name, (*PoolMachine).mayExist) >= p.Max:
		return Errorf(Exhausted, nounNodePool, p.Name, "has its maximum of %d machines", p.Max)
	case tx.countMachines(p.Name, isRecent) >= p.RateOrDefault():
		return Errorf(Exhausted, nounNodePool, p.Name, "has requested %d machines within a minute", p.RateOrDefault())
	case tx.MachinesOnTheirWay() >= MaxMachinesOnTheirWay:
		return Errorf(Exhausted, "cluster", "", "waits for %d machines already", MaxMachinesOnTheirWay)
	}

	if _, err := r.Invitation.Apply(tx); err != nil {
		return err
	}
	invitation, _ := tx.Invitations.Get(id)
	tx.edit(&tx.State.Invitations, invitation, func(i *Invitation) { i.Node = id })

	now := tx.Meta.Time
	tx.put(&tx.State.PoolMachines, &PoolMachine{ID: id, Pool: p.Name, Zone: r.Zone, State: PoolMachineRequested, RequestedAt: now, Since: now})
	return nil
}

// machineIn returns a machine of a pool that is in a state.
func (s *State) machineIn(pool, id string, state PoolMachineState) (*PoolMachine, error) {
	m, err := s.PoolMachines.Lookup(id)
	if err != nil {
		return nil, err
	}
	if m.Pool != pool || m.State != state {
		return nil, Errorf(Conflict, nounPoolMachine, id, "is %s in pool %s, not %s in pool %s", m.State, m.Pool, state, pool)
	}
	return m, nil
}

func (tx *Tx) drainMachine(p *NodePool, id string) error {
	m, err := tx.machineIn(p.Name, id, PoolMachineJoined)
	if err != nil {
		return err
	}
	n, exists := tx.Nodes.Get(id)
	if !exists || n.State == NodeStateDown || (n.Drained() && !p.Deleting) {
		return Errorf(Conflict, "node", id, "is not ready")
	}

	stays := func(m *PoolMachine) bool { return m.IsOnItsWay() || m.State == PoolMachineJoined }
	if !p.Deleting && tx.countMachines(p.Name, stays) <= p.Min {
		return Errorf(Conflict, nounNodePool, p.Name, "keeps at least %d nodes", p.Min)
	}

	tx.setDrain(n, poolDrain(p.Name))
	tx.moveMachine(m, PoolMachineDraining, "the pool no longer needs it")
	return nil
}

func (tx *Tx) undrainMachine(p *NodePool, id string) error {
	m, err := tx.machineIn(p.Name, id, PoolMachineDraining)
	if err != nil {
		return err
	}

	tx.keepMachine(m)
	return nil
}

// keepMachine ends the removal of a draining machine. A drain that a user has begun goes on.
func (tx *Tx) keepMachine(m *PoolMachine) {
	n, exists := tx.Nodes.Get(m.ID)
	if exists && n.Drain != nil && n.Drain.Reason == poolDrain(m.Pool).Reason {
		tx.setDrain(n, DrainNode{})
	}
	tx.moveMachine(m, PoolMachineJoined, "")
}

// poolDrain is the drain of a node that its pool removes.
func poolDrain(pool string) DrainNode {
	return DrainNode{Drain: true, Reason: "pool " + pool + " is removing it"}
}

// RecordNodePoolStatus stores what the leader has found out about a pool.
type RecordNodePoolStatus struct {
	Pool     string `json:"pool"`
	Term     uint64 `json:"term"`
	Revision uint64 `json:"revision"`
	// The other fields become those of [NodePoolStatus].
	Waiting       []string             `json:"waiting,omitempty"`
	AtMax         string               `json:"atMax,omitempty"`
	UnneededSince map[string]time.Time `json:"unneededSince,omitempty"`
	ProviderError string               `json:"providerError,omitempty"`
	Unknown       map[string]time.Time `json:"unknown,omitempty"`
}

// Name implements [Command].
func (RecordNodePoolStatus) Name() string { return "RecordNodePoolStatus" }

// Status returns a status with the command's fields, within their limits.
func (c RecordNodePoolStatus) Status(old NodePoolStatus) NodePoolStatus {
	old.Waiting, old.ProviderError = clipReasons(c.Waiting), clipText(c.ProviderError, maxProviderError)
	old.AtMax = clipText(c.AtMax, maxReason)
	old.UnneededSince, old.Unknown = c.UnneededSince, c.Unknown
	return old
}

// Apply implements [Command]; its value is the [*NodePool].
func (c RecordNodePoolStatus) Apply(tx *Tx) (any, error) {
	p, err := tx.poolAsPlanned(c.Pool, c.Term, c.Revision)
	if err != nil {
		return nil, err
	}
	if len(c.Unknown) > MaxUnknownMachines || len(c.UnneededSince) > maxPoolSize {
		return nil, Errorf(TooLarge, nounNodePool, p.Name, "has too many machines in its status")
	}

	p = tx.edit(&tx.State.NodePools, p, func(p *NodePool) { p.Status = c.Status(p.Status) })
	if p.Deleting && !tx.hasMachinesToDelete(p) {
		tx.del(&tx.State.NodePools, p.Name)
	}
	return p, nil
}

func clipReasons(reasons []string) (clipped []string) {
	for _, reason := range reasons[:min(len(reasons), maxPoolReasons)] {
		clipped = append(clipped, clipText(reason, maxReason))
	}
	return clipped
}

// clipText returns at most so many bytes of a text, as valid UTF-8.
func clipText(text string, limit int) string {
	return strings.ToValidUTF8(text[:min(len(text), limit)], "")
}
