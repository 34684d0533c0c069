package fsm

import "slices"

// The values of [Template.Handles].
const (
	HandlesTasks  = "tasks"
	HandlesGroups = "groups"
)

func (t *Template) validateHandles(f *fieldErrors) {
	if len(t.Handles) == 0 {
		return
	}
	f.check(t.Turns, "handles", "needs turns")

	isValid := len(t.Handles) == len(slices.Compact(slices.Sorted(slices.Values(t.Handles))))
	for _, work := range t.Handles {
		isValid = isValid && (work == HandlesTasks || work == HandlesGroups)
	}
	f.check(isValid, "handles", "may have %s and %s, each once and as a value of its own", HandlesTasks, HandlesGroups)
}

// handlesOf returns what the instances of a release handle.
func (s *State) handlesOf(r Release) []string {
	if t, err := s.TemplateAt(r.Template, r.Version); err == nil {
		return t.Handles
	}
	return nil
}
