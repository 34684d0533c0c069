package group

import (
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
)

// stop is some instances that stop for the same cause.
type stop struct {
	instances instance.List
	cause     string
}

// stopsOf divides the instances that stop for a cause. Each one with sticky sessions gets a cause of its own, which counts
// them, so that its reason and its activity record whose sessions the stop has ended.
func (f *Facts) stopsOf(list instance.List, cause string) []stop {
	// A group keeps its sessions until they expire, even if it is no longer sticky.
	isSticky := f.Spec.Service != nil && f.Spec.Service.Stickiness.Strategy == fsm.StickyTable

	sessions := map[string]int{}
	for _, slot := range f.State.SessionStats(f.Spec.Name).Slots {
		if slot.Lives && isSticky {
			sessions[slot.Instance] += slot.Sessions
		}
	}

	stops := []stop{{cause: reason.Shorten(cause)}}
	for _, i := range list {
		n := sessions[i.ID]
		if n == 0 {
			stops[0].instances = append(stops[0].instances, i)
			continue
		}
		stops = append(stops, stop{instance.List{i}, reason.Join(cause, "ends "+format.Count(n, "active session"))})
	}
	return stops
}
