package diagnosis

import (
	"fmt"

	"github.com/pacelinehq/paceline/fsm"
)

// failureHint is the hint for a group whose instances fail or fit nowhere. A changed template does not update its
// groups, so the fix may already exist. A version that any group has rolled back is not recommended.
func (d *diagnosis) failureHint(g *group, usual string) string {
	newest, exists := d.State.Templates.Get(g.Template)
	if !exists || newest.Version <= g.Version {
		return usual
	}

	for _, other := range d.groups {
		if other.Version != newest.Version && wasRolledOut(d.State, other.Group, newest) {
			return usual
		}
	}
	return fmt.Sprintf("it runs version %d of template %s, but version %d exists; to use that: paceline group update %s --template %[2]s; otherwise %[5]s",
		g.Version, g.Template, newest.Version, g.Name, usual)
}

// wasRolledOut reports whether one of a group's recorded rollouts was to a version, whatever its outcome.
func wasRolledOut(s *fsm.State, g *fsm.Group, t *fsm.Template) bool {
	for _, r := range s.Rollouts.Backward(g.Name + "/") {
		if r.To.Template == t.Name && r.To.Version == t.Version {
			return true
		}
	}
	return false
}
