package scaling

import "slices"

// emptyNodes are the eligible nodes without an instance of the group. They are all that it claims.
func (e *everyNode) emptyNodes() map[*place]bool {
	empty := map[*place]bool{}
	for _, s := range e.slots {
		if s.isEmpty() {
			empty[s.place] = true
		}
	}
	return empty
}

// planWithReserved plans in the capacity that is reserved for the group. Nodes that get no launch stay reserved.
func (e *everyNode) planWithReserved() {
	sides := []*side{&e.own, &e.old}
	reserved := [][]reservation{e.own.cancelReservations(), e.old.cancelReservations()}
	e.plan()

	for k, s := range sides {
		for _, r := range reserved[k] {
			if !slices.Contains(e.out.Placement.Nodes, r.place.node.Name) {
				e.reserveCapacityOn(s, r.place)
			}
		}
	}
}
