package diagnosis

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// explainRefusal returns why another group does not get a group's failing messages, and the remedy; "" if none refuses them.
func (d *diagnosis) explainRefusal(sender string, messages []FailingMessage) (cause, hint string) {
	for _, m := range messages {
		g, exists := d.State.Groups.Get(m.ToGroup)
		switch {
		case m.ToGroup == "":
		case !exists:
			return "messages to a group that does not exist wait", "check the group's name in the program; then create the group, or discard them"
		case !d.State.MaySend(sender, g.Name):
			// The hint must not propose to admit the sender: it may be a staging copy, whose messages would reach production at once.
			return "group " + g.Name + " does not accept its messages, so they wait",
				"check which group the program of " + sender + " should send to: a staging or test copy needs a receiver of its own, " +
					"and its waiting messages should be discarded; docs/reference/turns.md#other-groups explains who may send"
		case !d.handlesGroups(g):
			return "the version of group " + g.Name + " does not handle other groups' messages, so they wait", "deploy group " + g.Name + " with --handles groups"
		}
	}
	return "", ""
}

func (d *diagnosis) handlesGroups(g *fsm.Group) bool {
	t, err := d.State.TemplateAt(g.Template, g.Version)
	return err == nil && slices.Contains(t.Handles, fsm.HandlesGroups)
}

// hasTurns reports whether a group's version has turns.
func (d *diagnosis) hasTurns(g *fsm.Group) bool {
	t, err := d.State.TemplateAt(g.Template, g.Version)
	return err == nil && t.Turns
}

// slowReceiversHint is for messages that are late although their receivers' owners have capacity.
func slowReceiversHint(g *fsm.Group) string {
	return "check that the keys have owners with `paceline group status " + g.Name + "`, and find busy ones with `" + busiestCommand(g.Name) +
		"`; a key takes one turn at a time, so speed up its turns, or send to more keys"
}
