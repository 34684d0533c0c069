package fsm

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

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
	// Confirmed is true once the provider has reported that it created the machine, or its node has joined.
	Confirmed bool `json:"confirmed,omitempty"`
	// Discarded is true if an admin has given up the machine with its data.
	Discarded bool `json:"discarded,omitempty"`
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

const nounPoolMachine = "machine"

var poolMachineTable = tableSpec[PoolMachine]{
	Name: TablePoolMachines, Noun: nounPoolMachine, Key: func(m *PoolMachine) string { return m.ID },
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

// mayExist reports whether the machine counts against its pool's maximum.
func (m *PoolMachine) mayExist() bool { return m.State != PoolMachineDeleted }

// MayAppearUntil returns the time until which the absence of the machine proves nothing.
func (m *PoolMachine) MayAppearUntil() time.Time {
	if m.Confirmed {
		return m.RequestedAt
	}
	return m.RequestedAt.Add(MachineCreateWindow)
}

// IsForgettable reports whether the machine was deleted so long ago that its row can go.
func (m *PoolMachine) IsForgettable(now time.Time) bool {
	return m.State == PoolMachineDeleted && now.Sub(m.Since) >= MachineTombstoneTime
}

// hasMachinesToDelete reports whether deleting a pool now would leak a machine: one that it records, or an unknown one
// that it has named. No other pool would delete those.
func (s *State) hasMachinesToDelete(p *NodePool) bool {
	for _, id := range slices.Sorted(maps.Keys(p.Status.Unknown)) {
		if s.IsMachineIDOf(p.Name, id) && !s.PoolMachines.Has(id) { // a row is newer than the report
			return true
		}
	}
	return s.countMachines(p.Name, (*PoolMachine).mayExist) > 0
}

func (s *State) countMachines(pool string, matches func(*PoolMachine) bool) (n int) {
	for _, m := range s.PoolMachines.Prefix(pool + "-") {
		if m.Pool == pool && matches(m) {
			n++
		}
	}
	return n
}

// MachinesOnTheirWay counts the machines of all pools that are expected to join.
func (s *State) MachinesOnTheirWay() (n int) {
	for _, m := range s.PoolMachines.All() {
		if m.IsOnItsWay() {
			n++
		}
	}
	return n
}

// MachineIDSuffix is the number of random characters that follow [State.MachineIDPrefix].
const MachineIDSuffix = 6

// MachineIDPrefix returns how the IDs of a pool's machines begin. It has a digest of the cluster's ID, so that a
// provider which lists too much cannot make this cluster delete the machines of others.
func (s *State) MachineIDPrefix(pool string) string {
	sum := sha256.Sum256([]byte(s.ClusterID()))
	return fmt.Sprintf("%s-%x-", pool, sum[:3])
}

// IsMachineIDOf reports whether an ID has the form of those that a pool of this cluster chooses.
func (s *State) IsMachineIDOf(pool, id string) bool {
	suffix, hasPrefix := strings.CutPrefix(id, s.MachineIDPrefix(pool))
	return hasPrefix && len(suffix) == MachineIDSuffix && ValidName(id)
}

// IsNameInUse reports whether a machine, a member or a node that is expected back has a name.
func (s *State) IsNameInUse(name string) bool {
	return s.PoolMachines.Has(name) || s.Members.Has(name) || s.Nodes.Has(name) || s.NodeMissing(name)
}
