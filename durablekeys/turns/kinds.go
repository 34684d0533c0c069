package turns

import (
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/fsm"
)

// Kinds returns the kinds of scheduled work that reach a key's owner. DESIGN.md says how to add one.
func (r *Runner) Kinds() []scheduler.Kind {
	return []scheduler.Kind{
		{Name: durablekeys.KindAlarm, First: entries.FirstAlarm, Deliver: r.deliverAlarm},
		{Name: durablekeys.KindMessage, First: entries.FirstPair, Deliver: r.deliverMessages},
		{Name: durablekeys.KindTask, First: entries.FirstTask, IsTask: true, Holds: r.holdsWithout(fsm.HandlesTasks), Deliver: r.deliverTask},
		{Name: durablekeys.KindResult, First: entries.FirstResult, Holds: r.holdsWithout(results.needs), Deliver: r.deliverStored(results)},
		{Name: durablekeys.KindClose, First: entries.FirstClosing, Holds: r.holdsWithout(closings.needs), Deliver: r.deliverStored(closings)},
	}
}
