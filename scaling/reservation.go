package scaling

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// need is what one instance takes of a node: cpu in thousandths of a core, memory in MiB, and a fixed port or 0.
type need struct {
	cpu, memory int64
	port        int
}

func needOf(t *fsm.Template) need {
	if t == nil || t.Driver == fsm.DriverWebhook {
		return need{}
	}
	return need{milli(t.Resources.CPU), t.Resources.MemoryMiB, fixedPort(t)}
}

func (f *Fleet) needOf(i *fsm.Instance) need { return needOf(f.template(i.Template, i.Version)) }

// covers reports whether the capacity of one instance is enough for another.
func (n need) covers(o need) bool {
	return n.cpu >= o.cpu && n.memory >= o.memory && (o.port == 0 || o.port == n.port)
}

// freeing is the capacity of a node's ending instances, less what is reserved of it.
type freeing struct {
	cpu, memory int64
	ports       []int
}

func (f *freeing) add(n need) {
	f.cpu += n.cpu
	f.memory += n.memory
	if n.port != 0 {
		f.ports = append(slices.Clip(f.ports), n.port)
	}
}

func (p *place) fitsNow(n need) bool {
	return (n.cpu == 0 || p.cpu >= n.cpu) && (n.memory == 0 || p.memory >= n.memory) && (n.port == 0 || !p.ports[n.port])
}

// fitsLater reports whether an instance fits once the node's ending instances have ended.
func (p *place) fitsLater(n need) bool {
	hasCPU := n.cpu == 0 || p.cpu+p.freeing.cpu >= n.cpu
	hasMemory := n.memory == 0 || p.memory+p.freeing.memory >= n.memory
	hasPort := n.port == 0 || !p.ports[n.port] || slices.Contains(p.freeing.ports, n.port)
	return hasCPU && hasMemory && hasPort
}

// scratch returns a copy of a node on which stops and reservations can be tried.
func (p *place) scratch() *place {
	c := *p
	c.ports = maps.Clone(p.ports)
	return &c
}

// reservation keeps the capacity of one instance from all other placements of a pass.
type reservation struct {
	place *place
	group string
	// free is the part that is free now, and awaited the part that ending instances still use.
	free, awaited need
}

func (r reservation) isPending() bool { return r.awaited != need{} }

// setAside reserves capacity for an instance that fits later. It takes what is free first, so that the wait is shortest.
func (p *place) setAside(group string, n need) reservation {
	r := reservation{place: p, group: group}
	r.free = need{cpu: min(n.cpu, max(p.cpu, 0)), memory: min(n.memory, max(p.memory, 0))}
	r.awaited = need{cpu: n.cpu - r.free.cpu, memory: n.memory - r.free.memory}

	p.cpu -= r.free.cpu
	p.memory -= r.free.memory
	p.freeing.cpu -= r.awaited.cpu
	p.freeing.memory -= r.awaited.memory

	switch {
	case n.port == 0:
	case p.ports[n.port]:
		r.awaited.port = n.port
		p.freeing.ports = slices.DeleteFunc(slices.Clone(p.freeing.ports), func(port int) bool { return port == n.port })
	default:
		r.free.port = n.port
		p.ports[n.port] = true
	}
	return r
}

// cancel returns the capacity to its node.
func (r reservation) cancel() {
	r.place.cpu += r.free.cpu
	r.place.memory += r.free.memory
	delete(r.place.ports, r.free.port)
	r.place.freeing.add(r.awaited)
}

// reserveCapacityOn reserves capacity for one instance of a side on a node, and reports whether the node has it.
func (v *view) reserveCapacityOn(s *side, p *place) bool {
	n := needOf(s.template)
	if !p.fitsLater(n) {
		return false
	}

	s.reserved = append(s.reserved, p.setAside(v.group.Name, n))
	return true
}

// cancelReservations cancels the reservations of a side, and returns them.
func (s *side) cancelReservations() []reservation {
	list := s.reserved
	s.reserved = nil
	for _, r := range list {
		r.cancel()
	}
	return list
}

// pending is the number of the side's reservations that wait for instances to end.
func (s *side) pending() (n int) {
	for _, r := range s.reserved {
		if r.isPending() {
			n++
		}
	}
	return n
}

// awaitsCapacity reports whether a launch of the group's release has its capacity, and only waits for
// instances to end or for a back-off.
func (v *view) awaitsCapacity() bool { return len(v.own.reserved)+len(v.baseline.reserved) > 0 }

// withReserved lets choose place instances of a side in the free capacity and in what is reserved for the side.
// Reservations that they have not made unnecessary stay.
func (v *view) withReserved(s *side, choose func() Placement) Placement {
	unused := s.cancelReservations()
	wanted := len(unused)
	p := choose()

	for _, node := range p.Nodes {
		k := slices.IndexFunc(unused, func(r reservation) bool { return r.place.node.Name == node })
		if k >= 0 {
			unused = slices.Delete(unused, k, k+1)
		}
	}
	for _, r := range unused {
		if len(s.reserved)+len(p.Nodes) < wanted {
			v.reserveCapacityOn(s, r.place)
		}
	}

	s.unplaced = p.Unplaced
	if p.Unplaced > 0 {
		p.Reason = shorten(p.Reason + v.reservationText(s))
	}
	return p
}

// reservationText says which reservations an unplaced instance waits for, or is kept out by.
func (v *view) reservationText(s *side) string {
	if s.pending() > 0 {
		return "; capacity is reserved for it, and is free once other instances have stopped"
	}

	if s.protectedVictim != nil {
		return fmt.Sprintf("; instance %s of group %s is protected from displacement", s.protectedVictim.ID, s.protectedVictim.Group)
	}

	var groups []string
	n := needOf(s.template)
	for _, other := range v.fleet.claimants {
		for _, r := range slices.Concat(other.own.reserved, other.old.reserved, other.baseline.reserved, other.moved.reserved) {
			isInTheWay := other != v && r.free.covers(n) && v.fleet.allows(v.group, r.place) && !v.group.IsExposedOn(r.place.node)
			if isInTheWay && !slices.Contains(groups, r.group) {
				groups = append(groups, r.group)
			}
		}
		if len(groups) == maxNodesNamed {
			break
		}
	}
	if len(groups) == 0 {
		return ""
	}
	return "; the free capacity is reserved for " + strings.Join(groups, ", ")
}
