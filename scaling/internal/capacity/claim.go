package capacity

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
)

// Reservation keeps the capacity for one instance from all other placements of a pass.
type Reservation struct {
	node *Node
	// free is the part that is free now, and awaited the part that ending instances still use.
	free, awaited Need
}

// SetAside reserves capacity for an instance that fits later. It takes free capacity first, so that the wait is shortest.
func (n *Node) SetAside(need Need) Reservation {
	free := Need{cpu: min(need.cpu, max(n.cpu, 0)), memory: min(need.memory, max(n.memory, 0))}
	if !n.ports[need.port] {
		free.port = need.port
	}
	awaited := Need{need.cpu - free.cpu, need.memory - free.memory, need.port - free.port} // the port is free or awaited

	// Neither part is left for other placements.
	n.take(free)
	n.Freeing.cpu -= awaited.cpu
	n.Freeing.memory -= awaited.memory
	if awaited.port != 0 {
		n.Freeing.ports = slices.DeleteFunc(slices.Clone(n.Freeing.ports), func(port int) bool { return port == need.port })
	}
	return Reservation{n, free, awaited}
}

// Claims are the reservations of one group.
type Claims struct {
	// Sides has the claims for instances, by the group's side.
	Sides [3]Claim
	// Run is for the run that a rollout waits for, and Move for the instance on the target of a volume move.
	Run, Move Claim
	group     string
}

// ClaimsOf returns a group's reservations.
func (l *Ledger) ClaimsOf(group string) *Claims {
	if l.claims[group] == nil {
		l.claims[group] = &Claims{group: group}
	}
	return l.claims[group]
}

// Instances returns the number of instances, of all sides, that have a reservation.
func (c *Claims) Instances() int { return c.Sides[0].Len() + c.Sides[1].Len() + c.Sides[2].Len() }

// Claim is the reservations for instances of one template.
type Claim struct {
	// BlockedBy is an instance that the group would displace for this claim if the instance were not protected, or nil.
	BlockedBy *fsm.Instance
	// Unplaced is how many instances this pass has tried to place, and found no node for.
	Unplaced int
	need     Need
	reserved []Reservation
}

// Reserve sets capacity aside for one instance on a node that has it now or later. It does nothing on any other node.
func (c *Claim) Reserve(n *Node, need Need) {
	if n.FitsLater(need) {
		c.need = need
		c.reserved = append(c.reserved, n.SetAside(need))
	}
}

// Len returns the number of reservations.
func (c *Claim) Len() int { return len(c.reserved) }

// ByNode counts the reservations on each node.
func (c *Claim) ByNode() map[*Node]int {
	counts := map[*Node]int{}
	for _, r := range c.reserved {
		counts[r.node]++
	}
	return counts
}

// Pending returns the number of reservations that wait for instances to end.
func (c *Claim) Pending() (n int) {
	for _, r := range c.reserved {
		if !r.awaited.IsZero() {
			n++
		}
	}
	return n
}

// Cancel frees the reserved capacity, so that the group can place instances in it. It returns the node of each reservation.
func (c *Claim) Cancel() (nodes []*Node) {
	for _, r := range c.reserved {
		r.node.giveBack(r.free)
		r.node.Freeing.Add(r.awaited)
		nodes = append(nodes, r.node)
	}
	c.reserved = nil
	return nodes
}

// Renew restores the canceled reservations that a placement has not used. Each placed instance uses one up: the
// reservation on its own node, or else the last one.
func (c *Claim) Renew(canceled []*Node, placedOn []string) {
	toRenew := len(canceled) - len(placedOn)
	for _, name := range placedOn {
		if k := slices.IndexFunc(canceled, func(n *Node) bool { return n.Name == name }); k >= 0 {
			canceled = slices.Delete(canceled, k, k+1)
		}
	}
	for _, n := range canceled {
		if c.Len() < toRenew {
			c.Reserve(n, c.need)
		}
	}
}

// ReservationText explains a failed placement that is due to a reservation or a protected instance, or returns "".
// The text is a clause to follow the placement's reason.
func (l *Ledger) ReservationText(g *fsm.Group, own *Claim, need Need) string {
	if own.Pending() > 0 {
		return "; capacity is reserved for it, and is free once other instances have stopped"
	}
	if own.BlockedBy != nil {
		return fmt.Sprintf("; instance %s of group %s is protected from displacement", own.BlockedBy.ID, own.BlockedBy.Group)
	}

	// Name the other groups that have reserved free capacity which this group could have used.
	isInTheWay := func(r Reservation) bool {
		return r.free.IsEnoughFor(need) && l.Allows(g, r.node) && !g.IsExposedOn(r.node.Node)
	}
	var groups []string
	for _, other := range l.Claimants {
		reserved := slices.Concat(other.Sides[0].reserved, other.Sides[1].reserved, other.Sides[2].reserved, other.Move.reserved)
		if other.group != g.Name && !slices.Contains(groups, other.group) && slices.ContainsFunc(reserved, isInTheWay) {
			groups = append(groups, other.group)
		}
		if len(groups) == reason.MaxNames {
			break
		}
	}
	if len(groups) == 0 {
		return ""
	}
	return "; the free capacity is reserved for " + strings.Join(groups, ", ")
}
