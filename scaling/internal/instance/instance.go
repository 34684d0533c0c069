// Package instance has the questions that one instance's row can answer, and lists of such rows.
package instance

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// PerCommand is the most instances that one command may name.
const PerCommand = 500

// Serves reports whether an instance is running and healthy.
func Serves(i *fsm.Instance) bool { return i.Serves() }

// IsSick reports whether an instance is running and unhealthy.
func IsSick(i *fsm.Instance) bool { return i.State == fsm.Running && i.Health == fsm.Unhealthy }

// HasFailed reports whether an instance ended by itself, or was stopped because it was unhealthy.
func HasFailed(i *fsm.Instance) bool { return i.State == fsm.Failed || i.UnhealthyReason != "" }

// IsDisplaced reports whether an instance was stopped to give its capacity to another group.
func IsDisplaced(i *fsm.Instance) bool { return i.DisplacedBy != "" }

// Readiness ranks an active instance from 0 (planned) to 3 (serving).
func Readiness(i *fsm.Instance) int {
	switch {
	case i.State == fsm.Planned:
		return 0
	case i.State == fsm.Starting:
		return 1
	case !i.Serves():
		return 2
	}
	return 3
}

// Order compares two instances, as [slices.SortFunc] expects.
type Order = func(a, b *fsm.Instance) int

// List is a list of instances. No method changes it, so stages can share it.
type List []*fsm.Instance

// Where returns the instances that match.
func (l List) Where(matches func(*fsm.Instance) bool) (found List) {
	for k, i := range l {
		if matches(i) {
			found = append(slices.Grow(found, len(l)-k), i)
		}
	}
	return found
}

// Count returns the number of instances that match.
func (l List) Count(matches func(*fsm.Instance) bool) (n int) {
	for _, i := range l {
		if matches(i) {
			n++
		}
	}
	return n
}

// Any reports whether an instance matches.
func (l List) Any(matches func(*fsm.Instance) bool) bool { return slices.ContainsFunc(l, matches) }

// Serving returns the number of instances that are running and healthy.
func (l List) Serving() int { return l.Count(Serves) }

// Sorted returns a sorted copy.
func (l List) Sorted(order Order) List {
	sorted := slices.Clone(l)
	slices.SortFunc(sorted, order)
	return sorted
}

// First returns the first n instances, or as many as there are.
func (l List) First(n int) List { return l[:max(0, min(n, len(l)))] }

// Without returns the other instances.
func (l List) Without(some ...*fsm.Instance) List {
	if len(some) == 0 {
		return l
	}
	return l.Where(func(i *fsm.Instance) bool { return !slices.Contains(some, i) })
}

// Last returns the last n instances, or as many as there are.
func (l List) Last(n int) List { return l[max(0, len(l)-n):] }

// IDs returns the IDs of the instances.
func (l List) IDs() []string {
	ids := make([]string, len(l))
	for k, i := range l {
		ids[k] = i.ID
	}
	return ids
}
