package diagnosis

import (
	"time"

	"github.com/pacelinehq/paceline/internal/text/format"
)

// Closings is what one node knows of the trouble of the closing turns of a group's listeners.
type Closings struct {
	// Failing counts those that keep failing, and Unhandled those that wait for a version that handles listeners.
	Failing   int `json:"failing,omitempty"`
	Unhandled int `json:"unhandled,omitempty"`
	// Keys are the few with the most failures. They are users' data, so no finding has them.
	Keys [][]byte `json:"keys,omitempty"`
}

// closingTurnsFailing reports the groups whose closing turns keep failing, or wait for another version.
func closingTurnsFailing(d *diagnosis) {
	reports, isComplete := d.reportsOfLiveNodes()
	for name, g := range d.State.Groups.All() {
		if !d.getsAlarms(g) {
			continue
		}

		var total Closings
		for _, r := range reports {
			total.Failing += r.Closings[name].Failing
			total.Unhandled += r.Closings[name].Unhandled
		}

		keys := "find their keys with `paceline durable list " + name + " --failing`"
		switch {
		case total.Unhandled > 0:
			d.report(name, time.Time{}, "deploy a version with `handles: [listeners]`, which may reply to them with {}; "+keys,
				"group %s has %s of listeners waiting, because its version does not handle listeners", name, format.Count(total.Unhandled, "closing turn"))
		case total.Failing > 0:
			d.report(name, time.Time{}, "deploy a version that replies to the kind close with a 2xx status; see its errors with `paceline logs "+name+"`, and "+keys,
				"group %s has %s of listeners, so its keys may count clients that have left", name, format.Count(total.Failing, "failing closing turn"))
		case !isComplete:
			d.markUnknown(name)
		}
	}
}
