package shortfall

import "github.com/pacelinehq/paceline/client"

// Given returns the shortfall as it stands under a verdict on its group, which may be nil. If the verdict rules out that capacity
// helps, its hint replaces the need and the remedy. The remedy for pinned load stays, because it adds no instances.
func (s Shortfall) Given(v *client.Verdict) Shortfall {
	if s.IsPinned || !v.RulesOutCapacity() {
		return s
	}

	s.Need, s.Remedy = "", "growth would not help"
	if v.Hint != "" {
		s.Remedy += ": " + v.Hint
	}
	return s
}
