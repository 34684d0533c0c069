package deploy

import "github.com/pacelinehq/paceline/fsm"

// ProtocolNote says that a group changes to or from turns if it gets a template version, or returns "". before is the state
// without the change.
func ProtocolNote(before *fsm.State, g *fsm.Group, t *fsm.Template) string {
	old, exists := before.Groups.Get(g.Name)
	if !exists {
		return ""
	}
	was, err := before.TemplateAt(old.Template, old.Version)
	if err != nil || was.Turns == t.Turns {
		return ""
	}

	if t.Turns {
		return "the protocol changes to turns: the new version gets each request and alarm as POST / with its key's state"
	}
	return "the protocol changes from turns: the new version gets requests as they are, also those that repeat an Idempotency-Key, " +
		"and messages wait for a version with turns"
}
