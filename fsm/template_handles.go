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
	// These need [LevelDefaults].
	HandlesQuestions = "questions"
	HandlesBatches   = "batches"
)

func (t *Template) validateHandles(f *fieldErrors, level int) {
	if len(t.Handles) == 0 {
		return
	}
	f.check(t.Turns, "handles", "needs turns")

	for n, work := range t.Handles {
		isOld := work == HandlesTasks || work == HandlesGroups || work == HandlesListeners
		switch {
		case !isOld && level < LevelDefaults: // all members must return the same text
			f.check(false, "handles", "has %.40q, but may only have %s, %s and %s", work, HandlesTasks, HandlesGroups, HandlesListeners)
			return
		case !isOld && work != HandlesQuestions && work != HandlesBatches:
			f.check(false, "handles", "has %.40q, but may only have %s, %s, %s, %s and %s",
				work, HandlesTasks, HandlesGroups, HandlesListeners, HandlesQuestions, HandlesBatches)
			return
		case slices.Contains(t.Handles[:n], work):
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
