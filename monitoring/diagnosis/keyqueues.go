package diagnosis

import (
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// keyQueueLong reports the groups with keys whose requests arrive faster than their turns end.
func keyQueueLong(d *diagnosis) {
	reports, isComplete := d.reportsOfLiveNodes()
	for name, g := range d.State.Groups.All() {
		if !g.Service.IsDurable() {
			continue
		}

		var long durablekeys.LongQueues
		for _, r := range reports {
			long = long.Plus(r.LongQueues[name])
		}

		if long.Keys > 0 {
			hint := "find the keys with `" + busiestCommand(name) + "`; a key takes one turn at a time, so more instances do not help: speed up its turns, or spread its requests over more keys"
			d.report(name, time.Time{}, hint, "group %s has %s with a long queue: %s waiting, for up to %s",
				name, format.Count(long.Keys, "durable key"), format.Count(long.Requests, "request"), format.Duration(long.Delay.Round(time.Second)))
		} else if !isComplete {
			d.markUnknown(name)
		}
	}
}

// busiestCommand returns the command that names the keys for which a group's work waits.
func busiestCommand(group string) string {
	return "paceline durable list " + group + " --busiest=waiting"
}
