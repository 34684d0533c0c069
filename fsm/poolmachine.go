package fsm

import "time"

// PoolMachineState is how far a machine of a pool has come.
//
//	requested ──► created ──► joined ◄──► draining ──► deleting ──► deleted
//	    └────────────┴── failed, or not joined in time ───▲
type PoolMachineState string

// The states of a pool's machine.
const (
	PoolMachineRequested PoolMachineState = "requested"
	PoolMachineCreated   PoolMachineState = "created"
	PoolMachineJoined    PoolMachineState = "joined"
	PoolMachineDraining  PoolMachineState = "draining"
	PoolMachineDeleting  PoolMachineState = "deleting"
	PoolMachineDeleted   PoolMachineState = "deleted"
)

// PoolMachine is a machine that a pool has asked its provider for.
type PoolMachine struct {
	// ID names the machine at the provider, and its node in the cluster. It is never used again.
	ID   string `json:"id"`
	Pool string `json:"pool"`
	Zone string `json:"zone,omitempty"`
	// State is "requested", "created", "joined", "draining", "deleting" or "deleted".
	State PoolMachineState `json:"state"`
	// Reason says why the machine is in its state.
	Reason string `json:"reason,omitempty"`
	// Error is the provider's last error about the machine. Only admins see its text.
	Error string `json:"error,omitempty"`
	// RequestedAt is when the intent to create it was committed.
	RequestedAt time.Time `json:"requestedAt"`
	// JoinedAt is when its node first registered; zero if it never has.
	JoinedAt time.Time `json:"joinedAt,omitzero"`
	// Since is when it entered its state.
	Since    time.Time `json:"since"`
	Revision uint64    `json:"revision"`
}

// TablePoolMachines is the name of [State.PoolMachines] in a [Change].
const TablePoolMachines = "poolMachines"

var poolMachineTable = tableSpec[PoolMachine]{
	Name: TablePoolMachines, Noun: "machine", Key: func(m *PoolMachine) string { return m.ID },
}

func (m *PoolMachine) revision() *uint64 { return &m.Revision }

// IsOnItsWay reports whether the machine is expected to join.
func (m *PoolMachine) IsOnItsWay() bool {
	return m.State == PoolMachineRequested || m.State == PoolMachineCreated
}

// MachinesOf returns the machines of a pool by ID, including deleted ones that are still recorded.
func (s *State) MachinesOf(pool string) []*PoolMachine {
	var machines []*PoolMachine
	for _, m := range s.PoolMachines.All() {
		if m.Pool == pool {
			machines = append(machines, m)
		}
	}
	return machines
}
