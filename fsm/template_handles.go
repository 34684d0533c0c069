package fsm

import (
	"slices"
	"strings"
)

// The values of [Template.Handles].
const (
	HandlesTasks     = "tasks"
	HandlesGroups    = "groups"
	HandlesListeners = "listeners"
)

func (t *Template) validateHandles(f *fieldErrors) {
	if len(t.Handles) == 0 {
		return
	}
	f.check(t.Turns, "handles", "needs turns")

	for n, work := range t.Handles {
		if work != HandlesTasks && work != HandlesGroups && work != HandlesListeners {
			f.check(false, "handles", "has %.40q, but may only have %s, %s and %s", work, HandlesTasks, HandlesGroups, HandlesListeners)
			return
		}
		if slices.Contains(t.Handles[:n], work) {
			f.check(false, "handles", "has %s twice", work)
			return
		}
	}
}

// handlesOf returns the [Instance.Handles] of a release.
func (s *State) handlesOf(r Release) string {
	if t, err := s.TemplateAt(r.Template, r.Version); err == nil {
		return strings.Join(t.Handles, " ")
	}
	return ""
}
