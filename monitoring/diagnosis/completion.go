package diagnosis

import (
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// newGroup returns a group without instances yet. Its desired size leaves out the instances that have completed, so
// that no rule misses them.
func newGroup(row *fsm.Group) *group {
	if row.NumCompleted() == 0 {
		return &group{Group: row}
	}

	rest := *row
	rest.Desired = row.Wanted()
	return &group{Group: &rest, completed: row.Desired - row.Wanted()}
}

// serviceCompleted reports routed groups whose instances have exited for good. A server may have got a signal that its
// container engine did not see.
func serviceCompleted(d *diagnosis) {
	for _, g := range d.groups {
		if g.completed > 0 && g.Service != nil {
			d.report(g.Name, g.Completed.At,
				fmt.Sprintf("to start it again: paceline group restart %s; to replace it after any exit, write restart: always in its Compose file, or turn mayComplete off", g.Name),
				"group %s has a service, but %s exited with status 0 and will not be restarted", g.Name, format.Count(g.completed, "instance"))
		}
	}
}

// checkWaived reports groups with an instance that counts as healthy although it fails its check.
func checkWaived(d *diagnosis) {
	for _, g := range d.groups {
		k := slices.IndexFunc(g.instances, (*fsm.Instance).IsWaived)
		if k < 0 || g.Deleting {
			continue
		}

		i := g.instances[k]
		d.report(g.Name, i.HealthSince,
			"if the check does not fit this service, give it its own healthcheck in its Compose file, or healthcheck: {disable: true}; otherwise see: paceline logs "+g.Name,
			"group %s keeps instance %s running although it fails its check: %s", g.Name, i.ID, i.Reason)
	}
}
