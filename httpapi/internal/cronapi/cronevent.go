package cronapi

import (
	"fmt"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// cronEvent reports a change of a cron, and of starts that did not happen. Its runs have events of their own.
func cronEvent(c fsm.Change, row *fsm.Cron) (client.Event, bool) {
	e := client.Event{Group: row.Group, Cron: row.Name}
	old, _ := c.Old().(*fsm.Cron)

	var what string
	switch status := &row.Status; {
	case c.Removed():
		e.Type, what = "cron.deleted", "was deleted"
	case old == nil:
		e.Type, what = "cron.created", "was created"
	case row.Paused && !old.Paused:
		e.Type, what = "cron.paused", "was paused"
	case old.Paused && !row.Paused:
		e.Type, what = "cron.resumed", "was resumed"
	case !row.HasSpecOf(old):
		e.Type, what = "cron.updated", "was updated"
	case status.Totals.Missed > old.Status.Totals.Missed:
		e.Type = "cron.missed"
		what = "missed " + format.Count(status.Totals.Missed-old.Status.Totals.Missed, "start") + api.Because(status.Results[0].Reason)
	case status.Totals.Skipped > old.Status.Totals.Skipped:
		e.Type = "cron.skipped"
		what = "skipped " + format.Count(status.Totals.Skipped-old.Status.Totals.Skipped, "start") + api.Because(status.Results[0].Reason)
	default:
		return e, false
	}

	e.Message = fmt.Sprintf("cron %s of group %s %s", row.Name, row.Group, what)
	return e, true
}
