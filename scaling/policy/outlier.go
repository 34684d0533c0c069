package policy

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// Recent totals hold an outlier if their peak exceeds one of these multiples.
const (
	outlierOverLowest  = 100 // of their lowest value, plus one instance's capacity
	outlierOverMaxSize = 4   // of the capacity of the group at its maximum size
)

// hasOutlier reports whether the recent totals hold a value that no headroom could prepare for. The group
// still scales for it, but learns no swing from it.
func (d *decider) hasOutlier(p *fsm.Policy, r *recent) bool {
	peak, each := slices.Max(r[:]), d.capacity(p)
	return !d.basis.Legacy && (peak > outlierOverLowest*(slices.Min(r[:])+each) || peak > outlierOverMaxSize*float64(d.basis.MaxSize)*each)
}
