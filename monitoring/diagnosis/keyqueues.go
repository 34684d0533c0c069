package diagnosis

import (
	"cmp"
	"fmt"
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

		if long := longQueues(reports, name); long.Keys > 0 {
			message := fmt.Sprintf("group %s has %s with a long queue: %s waiting, for up to %s",
				name, format.Count(long.Keys, "durable key"), format.Count(long.Requests, "request"), format.Duration(long.Delay.Round(time.Second)))
			v := d.waitsForAnswers(name)
			if v.cause != "" {
				message += "; " + v.cause
			}
			d.report(name, time.Time{}, cmp.Or(v.hint, busyKeyHint(name)), "%s", message)
		} else if !isComplete {
			d.markUnknown(name)
		}
	}
}

func longQueues(reports []Report, group string) (long durablekeys.LongQueues) {
	for _, r := range reports {
		long = long.Plus(r.LongQueues[group])
	}
	return long
}

func busyKeyHint(group string) string {
	return "find the keys with `" + busiestCommand(group) + "`; a key takes one turn at a time, so more instances do not help: speed up its turns, or spread its requests over more keys"
}

// busiestCommand returns the command that names the keys for which a group's work waits.
func busiestCommand(group string) string {
	return "paceline durable list " + group + " --busiest=waiting"
}
