package poolapi

import (
	"fmt"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// poolEvent reports a change of a pool's settings or size. Viewers read events, so none quotes the provider.
func poolEvent(c fsm.Change, p *fsm.NodePool) (client.Event, bool) {
	e := client.Event{Pool: p.Name}
	old, _ := c.Old().(*fsm.NodePool)

	var what string
	switch {
	case c.Removed():
		e.Type, what = "pool.removed", "was removed"
	case old == nil:
		e.Type, what = "pool.created", "was created"
	case p.Deleting && !old.Deleting:
		e.Type, what = "pool.deleted", "is being deleted"
	case old.Deleting && !p.Deleting:
		e.Type, what = "pool.undeleted", "is no longer being deleted"
	case p.Suspended && !old.Suspended:
		e.Type, what = "pool.suspended", "was suspended"
	case old.Suspended && !p.Suspended:
		e.Type, what = "pool.resumed", "was resumed"
	case !p.HasSpecOf(old):
		e.Type, what = "pool.updated", fmt.Sprintf("was updated: %d to %d nodes", p.Min, p.Max)
	case hasNewDecision(&old.Status, &p.Status):
		d := p.Status.Decisions[0]
		e.Type, what = "pool.scaled", fmt.Sprintf("was scaled from %d to %d%s", d.From, d.To, api.Because(strings.Join(d.Reasons, "; ")))
	default:
		return e, false
	}

	e.Message = "pool " + p.Name + " " + what
	return e, true
}

func hasNewDecision(old, status *fsm.NodePoolStatus) bool {
	if len(status.Decisions) == 0 {
		return false
	}
	return len(old.Decisions) == 0 || !old.Decisions[0].At.Equal(status.Decisions[0].At)
}
