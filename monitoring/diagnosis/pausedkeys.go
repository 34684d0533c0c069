package diagnosis

import (
	"time"

	"github.com/pacelinehq/paceline/internal/text/format"
)

// keysPaused reports the groups with durable keys that an operator has paused, so that none is forgotten.
func keysPaused(d *diagnosis) {
	for name, g := range d.State.Groups.All() {
		if !g.Service.IsDurable() {
			continue
		}

		count := 0
		reports, isComplete := d.reportsOfLiveNodes()
		for _, r := range reports {
			count += r.PausedKeys[name]
		}

		if count > 0 {
			hint := "list them with `paceline durable list " + name + " --paused`, and resume each with `paceline durable resume " + name + " KEY`"
			d.report(name, time.Time{}, hint, "group %s has %s, whose messages and alarms wait", name, format.Count(count, "paused key"))
		} else if !isComplete {
			d.markUnknown(name)
		}
	}
}
