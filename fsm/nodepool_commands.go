package fsm

import (
	"reflect"
	"slices"
	"strings"
	"time"
)

// PoolProviderCommand is the provider that runs the executable which the leader's --pool-command names.
const PoolProviderCommand = "command"

const (
	maxNodePools       = 32
	maxPoolName        = 48 // a machine's ID adds 14 characters
	maxPoolSize        = 1000
	maxPoolRate        = 100
	maxPoolParams      = 32
	maxPoolPrice       = 1e9
	minPoolRemoveAfter = time.Second
	minPoolJoinTimeout = 10 * time.Second
	maxPoolDelay       = 24 * time.Hour
)

var poolParamPattern = newLazyPattern(`^[a-z][a-z0-9-]{0,62}$`)

// Validate returns every problem of the pool as one error.
func (p *NodePool) Validate() error {
	var f fieldErrors
	f.name("name", p.Name)
	f.check(len(p.Name) <= maxPoolName, "name", "must have at most %d characters", maxPoolName)
	f.check(p.Provider == PoolProviderCommand, "provider", "must be %q", PoolProviderCommand)
	f.poolParams(p.Params)

	f.check(p.Max >= 0 && p.Max <= maxPoolSize, "max", "must be between 0 and %d", maxPoolSize)
	f.check(p.Min >= 0 && p.Min <= max(p.Max, 0), "min", "must be between 0 and max")
	f.check(p.Rate >= 0 && p.Rate <= maxPoolRate, "rate", "must be between 1 and %d machines a minute", maxPoolRate)
	f.check(finite(p.Price) && p.Price >= 0 && p.Price <= maxPoolPrice, "price", "must be between 0 and %.0f", maxPoolPrice)

	f.resources("resources", p.Resources)
	f.check(p.Resources.CPU != 0, "resources.cpu", "is required")
	f.check(p.Resources.MemoryMiB != 0, "resources.memoryMiB", "is required")
	f.resources("spare", p.Spare)
	f.poolLabels(p.Labels)

	f.check(len(p.Zones) <= maxZones, "zones", "has more than %d entries", maxZones)
	for k, zone := range p.Zones[:min(len(p.Zones), maxZones)] {
		f.name("zones", zone)
		f.check(slices.Index(p.Zones, zone) == k, "zones", "has %q twice", short(zone))
	}

	f.poolDelay("removeAfter", p.RemoveAfter, minPoolRemoveAfter)
	f.poolDelay("joinTimeout", p.JoinTimeout, minPoolJoinTimeout)
	return f.err(nounNodePool, short(p.Name))
}

func (f *fieldErrors) poolParams(params map[string]string) {
	f.check(len(params) <= maxPoolParams, "params", "has more than %d entries", maxPoolParams)
	for _, key := range sortedKeys(params) {
		if !poolParamPattern.MatchString(key) {
			f.add("params", "has the key %q; use lower-case letters, digits and dashes, beginning with a letter", short(key))
			continue
		}

		value := params[key]
		f.check(len(value) <= maxArg && !strings.ContainsRune(value, 0), "params."+key, "must have at most %d bytes, and no NUL", maxArg)
	}
}

// poolLabels accepts only what an agent's --label can express.
func (f *fieldErrors) poolLabels(labels map[string]string) {
	f.labels("labels", labels)
	for _, key := range sortedKeys(labels) {
		f.check(!strings.Contains(key, "="), "labels", "has the key %q; a key must not contain =", short(key))
	}
}

func (f *fieldErrors) poolDelay(field string, d Duration, least time.Duration) {
	f.check(d == 0 || (d.Std() >= least && d.Std() <= maxPoolDelay), field, "must be between %s and %s", least, maxPoolDelay)
}

// HasSpecOf reports whether two pools agree in all that users declare.
func (p *NodePool) HasSpecOf(other *NodePool) bool {
	return reflect.DeepEqual(p.spec(), other.spec())
}

// spec returns what users declare of a pool, with nil for what is empty.
func (p *NodePool) spec() NodePool {
	spec := *p
	spec.Deleting, spec.Status, spec.CreatedAt, spec.Revision = false, NodePoolStatus{}, time.Time{}, 0
	if len(spec.Params) == 0 {
		spec.Params = nil
	}
	if len(spec.Labels) == 0 {
		spec.Labels = nil
	}
	if len(spec.Zones) == 0 {
		spec.Zones = nil
	}
	return spec
}

// checkMayWritePools refuses a caller who is not an admin.
func (tx *Tx) checkMayWritePools(noun, key string) error {
	if tx.caller == nil || tx.caller.Role == RoleAdmin {
		return nil
	}
	return Errorf(Forbidden, noun, short(key), "requires role %s, but the token has role %s", RoleAdmin, tx.caller.Role)
}

// PutNodePool creates or replaces a pool. It ignores the fields that the cluster writes.
type PutNodePool struct {
	Pool       NodePool `json:"pool"`
	IfRevision *uint64  `json:"ifRevision,omitempty"`
}

// Name implements [Command].
func (PutNodePool) Name() string { return "PutNodePool" }

// Apply implements [Command]; its value is the [*NodePool].
func (c PutNodePool) Apply(tx *Tx) (any, error) {
	next := c.Pool.spec()
	if err := tx.checkMayWritePools(nounNodePool, next.Name); err != nil {
		return nil, err
	}
	if err := next.Validate(); err != nil {
		return nil, err
	}

	old, exists := tx.NodePools.Get(next.Name)
	if !exists {
		old = &NodePool{CreatedAt: tx.Meta.Time}
	}
	if err := tx.checkRevision(nounNodePool, next.Name, c.IfRevision, old.revisionFor(c.IfRevision)); err != nil {
		return nil, err
	}
	if !exists {
		if err := tx.checkMayAddPool(next.Name); err != nil {
			return nil, err
		}
	}

	toggled := next
	toggled.Suspended = !next.Suspended
	if old.Deleting && !toggled.HasSpecOf(old) {
		return nil, Errorf(Conflict, nounNodePool, next.Name, "is being deleted").
			WithHint("wait until its machines are gone, or cancel the deletion: paceline pool undelete %s", next.Name)
	}
	if next.HasSpecOf(old) {
		return old, nil
	}

	// The change may have fixed what was wrong, and what was unneeded is judged again.
	next.Status = NodePoolStatus{Decisions: old.Status.Decisions, JoinTime: old.Status.JoinTime, NodeSeconds: old.Status.NodeSeconds}
	next.Deleting, next.CreatedAt = old.Deleting, old.CreatedAt
	tx.created = !exists
	return tx.editPoolSettings(old, func(p *NodePool) { *p = next }), nil
}

func (s *State) checkMayAddPool(name string) error {
	if _, isSecured := s.NewestKey(); !isSecured {
		return Errorf(Conflict, nounNodePool, name, "cannot be created: the cluster is not secured, so it cannot invite machines").
			WithHint("docs/security.md says how to secure the cluster")
	}
	if s.NodePools.Len() >= maxNodePools {
		return Errorf(Exhausted, "cluster", "", "has %d pools, the most that are allowed", maxNodePools).WithHint("see: paceline pool list")
	}
	return nil
}

// editPoolSettings stores a change that conditional writes must not overwrite unseen.
func (tx *Tx) editPoolSettings(p *NodePool, change func(*NodePool)) *NodePool {
	return tx.edit(&tx.State.NodePools, p, func(p *NodePool) {
		change(p)
		p.Status.SettingsRevision = tx.State.revision + 1 // the one that this write takes
	})
}

// DeleteNodePool deletes a pool. One that has machines is marked, and goes with the last of them.
type DeleteNodePool struct {
	Pool       string  `json:"pool"`
	IfRevision *uint64 `json:"ifRevision,omitempty"`
}

// Name implements [Command].
func (DeleteNodePool) Name() string { return "DeleteNodePool" }

// Apply implements [Command]; its value is the [*NodePool], whose Deleting is set if it still exists.
func (c DeleteNodePool) Apply(tx *Tx) (any, error) {
	if err := tx.checkMayWritePools(nounNodePool, c.Pool); err != nil {
		return nil, err
	}
	p, err := tx.NodePools.Lookup(c.Pool)
	if err != nil {
		return nil, err
	}
	if err := tx.checkRevision(nounNodePool, c.Pool, c.IfRevision, p.revisionFor(c.IfRevision)); err != nil {
		return nil, err
	}

	switch {
	case !tx.hasMachinesToDelete(p):
		tx.del(&tx.State.NodePools, p.Name)
	case !p.Deleting:
		p = tx.editPoolSettings(p, func(p *NodePool) { p.Deleting = true })
	}
	return p, nil
}

// UndeleteNodePool cancels the deletion of a pool, and ends the drains that the pool has begun. Machines that are
// already being deleted still go.
type UndeleteNodePool struct {
	Pool string `json:"pool"`
}

// Name implements [Command].
func (UndeleteNodePool) Name() string { return "UndeleteNodePool" }

// Apply implements [Command]; its value is the [*NodePool].
func (c UndeleteNodePool) Apply(tx *Tx) (any, error) {
	if err := tx.checkMayWritePools(nounNodePool, c.Pool); err != nil {
		return nil, err
	}
	p, err := tx.NodePools.Lookup(c.Pool)
	if err != nil {
		return nil, err
	}
	if !p.Deleting {
		return p, nil
	}

	for _, m := range tx.MachinesOf(p.Name) {
		if m.State == PoolMachineDraining {
			tx.keepMachine(m)
		}
	}
	return tx.editPoolSettings(p, func(p *NodePool) {
		p.Deleting = false
		p.Status.Waiting, p.Status.UnneededSince = nil, nil
	}), nil
}

// DiscardPoolMachine gives up a machine whose node is down or was removed, with the replicas on its disk.
type DiscardPoolMachine struct {
	ID string `json:"id"`
}

// Name implements [Command].
func (DiscardPoolMachine) Name() string { return "DiscardPoolMachine" }

// Apply implements [Command]; its value is the [*PoolMachine].
func (c DiscardPoolMachine) Apply(tx *Tx) (any, error) {
	if err := tx.checkMayWritePools(nounPoolMachine, c.ID); err != nil {
		return nil, err
	}
	m, err := tx.PoolMachines.Lookup(c.ID)
	if err != nil {
		return nil, err
	}
	if m.Discarded || m.State == PoolMachineDeleted {
		return m, nil
	}

	if n, exists := tx.Nodes.Get(m.ID); exists && n.State != NodeStateDown {
		return nil, Errorf(Conflict, nounPoolMachine, m.ID, "has a node that is not down").
			WithHint("to remove it gracefully: `paceline node drain %s --wait`, then `paceline node leave %[1]s`", m.ID)
	}
	if err := checkVolumesOfNode(tx.State, m.ID); err != nil {
		return nil, err
	}

	m = tx.condemn(m, tx.byActor("discarded", ""))
	return tx.edit(&tx.State.PoolMachines, m, func(m *PoolMachine) { m.Discarded = true }), nil
}

func checkVolumesOfNode(s *State, node string) error {
	if !s.Nodes.Has(node) {
		return nil
	}
	return s.CheckHoldsNoVolume(node)
}

// mergeRestoredPools follows a restore. A pool that this cluster does not have may be another cluster's, or was
// deleted on purpose, so it starts suspended. So does one that stays only because it has machines,
// and one whose settings the restore changes.
func (tx *Tx) mergeRestoredPools(before *State) {
	for _, restored := range collect(tx.NodePools.All()) {
		tx.editPoolSettings(restored, func(p *NodePool) {
			p.Status, p.Deleting, p.Suspended = NodePoolStatus{}, false, true
			if live, exists := before.NodePools.Get(p.Name); exists {
				p.Status, p.Deleting, p.Suspended = live.Status, live.Deleting, live.Suspended
				p.Status.UnneededSince = nil
				if !p.HasSpecOf(live) {
					p.suspend()
				}
			}
		})
	}

	for name, live := range before.NodePools.All() {
		if !tx.NodePools.Has(name) && tx.hasMachinesToDelete(live) {
			tx.editPoolSettings(live, (*NodePool).suspend)
		}
	}
}

// suspendPools follows the recovery of a cluster. It may be a copy of one that still runs, and its log may lack machines.
func (tx *Tx) suspendPools() {
	for _, p := range collect(tx.NodePools.All()) {
		tx.editPoolSettings(p, (*NodePool).suspend)
	}
}

func (p *NodePool) suspend() {
	p.Suspended = true
	p.Status.UnneededSince, p.Status.Unknown = nil, nil
}
