package follow

import (
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/pacelinehq/paceline/fsm"
)

// CanaryFigures compares the canaries' measurement with their baseline's; "" if there is none.
func CanaryFigures(r *fsm.Rollout) string {
	return compareMeasurements(r.Canary, r.Baseline, r.FromName())
}

// compareMeasurements compares the new version's measurement with the old one's, such as "errors 2.0% (v3: 0.1%)". It returns "" if
// the new version had no requests.
func compareMeasurements(next, old fsm.Measurement, oldName string) string {
	if next.Requests == 0 {
		return ""
	}
	rate := func(n, of uint64) string {
		if of == 0 {
			return "no requests"
		}
		return fmt.Sprintf("%.1f%%", 100*float64(n)/float64(of))
	}
	text := fmt.Sprintf("errors %s (%s: %s)", rate(next.Errors, next.Requests), oldName, rate(old.Errors, old.Requests))
	if next.ClientErrors+old.ClientErrors > 0 {
		text += fmt.Sprintf("   4xx %s (%s)", rate(next.ClientErrors, next.Requests), rate(old.ClientErrors, old.Requests))
	}

	switch { // a p99 of 0 was not measured, as during the warm-up
	case next.P99 == 0:
		return text
	case old.P99 == 0:
		return text + "   p99 " + millis(next.P99)
	}
	return text + fmt.Sprintf("   p99 %s (%s)", millis(next.P99), millis(old.P99))
}

func millis(d fsm.Duration) string {
	if d.Std() < 10*time.Millisecond {
		return fmt.Sprintf("%.1f ms", d.Std().Seconds()*1000)
	}
	return fmt.Sprintf("%d ms", d.Std().Milliseconds())
}

// repeatEvery is how often the narrator repeats a line in which only numbers have changed.
const repeatEvery = 15 * time.Second

// reportStage prints the completed canary steps, the new version's share of traffic with its figures, and the reason for a wait.
func (n *narrator) reportStage(r *fsm.Rollout) {
	for _, share := range r.Shares[:r.Passed] {
		if share < fsm.AllTraffic {
			n.say("   %d%% step complete", share)
		}
	}
	switch figures := CanaryFigures(r); {
	case r.HasSwitched():
		n.say("   all traffic goes to %s       to switch back: paceline group rollback %s", r.To, r.Group)
	case r.Share > 0 && r.Share == r.NextShare() && figures != "":
		n.sayThrottled(r, fmt.Sprintf("   canary   %d%% of requests   %s", r.Share, figures))
	}
	if r.Waiting != "" {
		n.sayThrottled(r, "   waiting: "+r.Waiting)
		if r.Share > 0 && r.Share == r.NextShare() && r.Canary.Requests == 0 {
			n.say("   to continue without waiting: paceline group promote %s", r.Group)
		}
	}
}

// sayThrottled prints a line, unless a line that differs only in its numbers was printed in this stage within [repeatEvery].
func (n *narrator) sayThrottled(r *fsm.Rollout, line string) {
	key := fmt.Sprint(r.Passed, strings.FieldsFunc(line, func(c rune) bool { return !unicode.IsLetter(c) }))
	if now := time.Now(); now.Sub(n.printedAt[key]) >= repeatEvery {
		n.printedAt[key] = now
		n.say("%s", line)
	}
}
