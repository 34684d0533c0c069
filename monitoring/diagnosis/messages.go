package diagnosis

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Messages is what one node knows of the delays and failures of a group's messages. The findings about alarms cover them.
type Messages struct {
	// Failing counts the messages that keep failing. Each holds up the later ones from its sender to its receiver.
	Failing int `json:"failing,omitempty"`
	// Examples are the few that have failed most often. They have users' data, so no finding has them.
	Examples []FailingMessage `json:"examples,omitempty"`
	// Delay is for how long the oldest message has been due that does not fail.
	Delay time.Duration `json:"delay,omitempty"`
	// IsAtLimit says that receivers at this node wait because their owner has reached the group's concurrency.
	IsAtLimit bool `json:"isAtLimit,omitempty"`
}

// FailingMessage is a message that keeps failing.
type FailingMessage struct {
	From     []byte    `json:"from"`
	To       []byte    `json:"to"`
	ToGroup  string    `json:"toGroup,omitempty"`
	Due      time.Time `json:"due"`
	Failures int       `json:"failures"`
	Error    string    `json:"error"`
	NextTry  time.Time `json:"nextTry"`
}

// sumMessages adds up the nodes' reports on a group.
func sumMessages(reports []Report, group string) (total Messages) {
	for _, r := range reports {
		m := r.Messages[group]
		total.Failing += m.Failing
		total.Examples = append(total.Examples, m.Examples...)
		total.Delay = max(total.Delay, m.Delay)
		total.IsAtLimit = total.IsAtLimit || m.IsAtLimit
	}
	return total
}

// earliestDue returns the earliest of a time, which may be zero, and the due times of the examples.
func (m Messages) earliestDue(since time.Time) time.Time {
	for _, example := range m.Examples {
		if since.IsZero() || example.Due.Before(since) {
			since = example.Due
		}
	}
	return since
}

// explainRefusal returns why another group does not get a group's failing messages, and the remedy; "" if none refuses them.
func (d *diagnosis) explainRefusal(sender string, messages Messages) (cause, hint string) {
	for _, m := range messages.Examples {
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
