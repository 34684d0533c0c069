package diagnosis

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// showPool refers to the details. Viewers get findings too, so those never quote the provider.
func showPool(name string) string { return "paceline pool show " + name }

// machinesIn returns the IDs of a pool's machines that have been in a state for some time, and when the first entered it.
func (d *diagnosis) machinesIn(pool string, state fsm.PoolMachineState, atLeast time.Duration) (ids []string, since time.Time) {
	for _, m := range d.State.MachinesOf(pool) {
		if m.State == state && d.Now.Sub(m.Since) >= atLeast {
			ids = append(ids, m.ID)
			since = earliest(since, m.Since)
		}
	}
	return ids, since
}

// isBeingRemoved reports whether a pool is deleting a node's machine, so that its silence is intended.
func (d *diagnosis) isBeingRemoved(node string) bool {
	m, exists := d.State.PoolMachines.Get(node)
	return exists && (m.State == fsm.PoolMachineDeleting || m.State == fsm.PoolMachineDeleted)
}

// discardHint is the remedy for an absent node of a pool, or "". Removing the node would leave its machine.
func (d *diagnosis) discardHint(node string) string {
	m, exists := d.State.PoolMachines.Get(node)
	if !exists {
		return ""
	}
	return "restart it; to delete its machine with all data on it: paceline pool discard " + m.Pool + " " + node
}

// poolHint says where to see why no pool adds a node; "" without pools.
func (d *diagnosis) poolHint() string {
	var names []string
	for name := range d.State.NodePools.All() {
		names = append(names, name)
	}

	switch len(names) {
	case 0:
		return ""
	case 1:
		return "; to see whether a pool adds nodes: paceline pool why " + names[0]
	}
	return "; to see whether a pool adds nodes: paceline pool list"
}

func poolProviderFailing(d *diagnosis) {
	for name, p := range d.State.NodePools.All() {
		if p.Status.ProviderError != "" {
			d.report(name, time.Time{}, "every voter needs a working --pool-command; an admin sees the error with: "+showPool(name),
				"pool %s cannot use its provider: the leader has none, or it fails", name)
		}
	}
}

func poolNodeMismatch(d *diagnosis) {
	for name, p := range d.State.NodePools.All() {
		if p.Status.Mismatch != "" && !p.Deleting {
			d.report(name, time.Time{}, "make the pool match its machines, or the reverse: paceline pool update "+name+" --help",
				"pool %s has stopped growing: %s", name, p.Status.Mismatch)
		}
	}
}

func poolDeleteStuck(d *diagnosis) {
	for name, p := range d.State.NodePools.All() {
		ids, since := d.machinesIn(name, fsm.PoolMachineDeleting, usualDeletion)
		if len(ids) > 0 && !p.Suspended {
			d.report(name, since, "it keeps trying, and they may still cost money; an admin sees the error with: "+showPool(name),
				"pool %s cannot delete %s: %s", name, format.Count(len(ids), "machine"), listNames(ids))
		}
	}
}

func poolDrainStuck(d *diagnosis) {
	for name, p := range d.State.NodePools.All() {
		ids, since := d.machinesIn(name, fsm.PoolMachineDraining, usualDrain)
		if len(ids) > 0 && !p.Suspended {
			d.report(name, since, "see what is left: paceline node drain "+ids[0]+" --wait",
				"pool %s cannot finish draining %s: %s", name, format.Count(len(ids), "node"), listNames(ids))
		}
	}
}

// poolBackingOff lasts through the next attempt, so that a zone which keeps failing is reported once.
func poolBackingOff(d *diagnosis) {
	for name, p := range d.State.NodePools.All() {
		var zones []string
		for zone, b := range p.Status.Backoffs {
			if b.Failures > 0 && d.Now.Before(b.Until.Add(p.JoinTimeoutOrDefault())) {
				zones = append(zones, zone)
			}
		}
		if len(zones) == 0 || p.Deleting {
			continue
		}

		slices.Sort(zones)
		where := ""
		if zones[0] != "" {
			where = " in zone " + listNames(zones)
		}
		d.report(name, time.Time{}, "it tries again with growing delays; an admin sees the error with: "+showPool(name),
			"machines of pool %s fail to be created or to join%s", name, where)
	}
}

func poolAtMax(d *diagnosis) {
	for name, p := range d.State.NodePools.All() {
		if p.Status.AtMax != "" && !p.Deleting && !p.Suspended {
			d.report(name, time.Time{}, fmt.Sprintf("raise the limit: paceline pool update %s --max %d", name, p.Max+1), "pool %s cannot grow: %s", name, p.Status.AtMax)
		}
	}
}

// poolMachineKept reports machines whose nodes a user has removed. Those that the leader has removed are node_removed.
func poolMachineKept(d *diagnosis) {
	for id, m := range d.State.PoolMachines.All() {
		hasJoined := m.State == fsm.PoolMachineJoined || m.State == fsm.PoolMachineDraining
		if hasJoined && !d.State.Nodes.Has(id) && !d.State.NodeMissing(id) {
			d.report(m.Pool, time.Time{}, "to delete it with all data on it: paceline pool discard "+m.Pool+" "+id,
				"pool %s keeps machine %s, because its node was removed while it held data", m.Pool, id)
		}
	}
}

func poolUnknownMachines(d *diagnosis) {
	for name, p := range d.State.NodePools.All() {
		if len(p.Status.Unknown) == 0 {
			continue
		}

		var since time.Time
		for _, seen := range p.Status.Unknown {
			since = earliest(since, seen)
		}

		ids := slices.Sorted(maps.Keys(p.Status.Unknown))
		d.report(name, since, "those that this cluster may have created are deleted after a grace period; to keep them: paceline pool suspend "+name,
			"the provider lists %s of pool %s that the cluster does not know: %s", format.Count(len(ids), "machine"), name, listNames(ids))
	}
}

func poolSuspended(d *diagnosis) {
	for name, p := range d.State.NodePools.All() {
		if p.Suspended {
			d.report(name, time.Time{}, "a restore or a recovery also suspends pools; if no other cluster manages its machines: paceline pool resume "+name,
				"pool %s is suspended: it neither adds nor removes nodes", name)
		}
	}
}
