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

	isValid := len(t.Handles) == len(slices.Compact(slices.Sorted(slices.Values(t.Handles))))
	for _, work := range t.Handles {
		isValid = isValid && (work == HandlesTasks || work == HandlesGroups || work == HandlesListeners)
	}
	f.check(isValid, "handles", "may have %s, %s and %s, each once and as a value of its own", HandlesTasks, HandlesGroups, HandlesListeners)
}

// handlesOf returns the [Instance.Handles] of a release.
func (s *State) handlesOf(r Release) string {
	if t, err := s.TemplateAt(r.Template, r.Version); err == nil {
		return strings.Join(t.Handles, " ")
	}
	return ""
}
