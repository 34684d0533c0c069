package diagnosis

import (
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// crons returns the crons of the groups that are not being deleted.
func (d *diagnosis) crons() (list []*fsm.Cron) {
	for _, c := range d.State.Crons.All() {
		if g, exists := d.State.Groups.Get(c.Group); exists && !g.Deleting {
			list = append(list, c)
		}
	}
	return list
}

// failingCrons returns the crons whose last failure has an outcome and is still a problem. Those that now fail
// in another way are marked as unknown, so that they are not notified as resolved.
func (d *diagnosis) failingCrons(outcome fsm.CronOutcome) (list []*fsm.Cron) {
	for _, c := range d.crons() {
		switch {
		case !c.Status.IsFailing(d.Now):
		case c.Status.LastFailure.Outcome == outcome:
			list = append(list, c)
		default:
			d.markUnknown(c.Key())
		}
	}
	return list
}

// failingSince returns the time of the first failure in a cron's series; of the last, if the row is from below feature level 12.
func failingSince(c *fsm.Cron) time.Time {
	return earliest(c.Status.FirstFailureAt, c.Status.LastFailure.EndedAt)
}

// cronCommand returns the command line of a verb of `paceline cron`.
func cronCommand(verb string, c *fsm.Cron) string {
	return fmt.Sprintf("paceline cron %s %s %s", verb, c.Group, c.Name)
}

func utcMinute(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }

// startsOf names the starts of a result, as in "3 starts up to 2026-01-02 03:00 UTC".
func startsOf(r fsm.CronResult) string {
	if r.Count == 1 {
		return "its start of " + utcMinute(r.ScheduledAt)
	}
	return format.Count(r.Count, "start") + " up to " + utcMinute(r.ScheduledAt)
}

func cronFailed(d *diagnosis) {
	for _, c := range d.failingCrons(fsm.CronFailed) {
		r := c.Status.LastFailure
		hint := fmt.Sprintf("see: paceline runs logs %s %d; to run it again: %s", c.Group, r.Run, cronCommand("run", c))
		d.report(c.Key(), failingSince(c), hint, "cron %s failed in run %d, scheduled for %s%s", c.Key(), r.Run, utcMinute(r.ScheduledAt), because(r.Reason))
	}
}

func cronUnknown(d *diagnosis) {
	for _, c := range d.failingCrons(fsm.CronUnknown) {
		r := c.Status.LastFailure
		d.report(c.Key(), failingSince(c), "it is not repeated; check what it has done, and if it must run again: "+cronCommand("run", c),
			"cron %s may not have finished run %d, scheduled for %s%s", c.Key(), r.Run, utcMinute(r.ScheduledAt), because(r.Reason))
	}
}

func cronMissed(d *diagnosis) {
	for _, c := range d.failingCrons(fsm.CronMissed) {
		r := c.Status.LastFailure
		hint := fmt.Sprintf("see: %s; to run it now: %s", cronCommand("get", c), cronCommand("run", c))
		d.report(c.Key(), failingSince(c), hint, "cron %s missed %s%s", c.Key(), startsOf(r), because(r.Reason))
	}
}

func cronBlocked(d *diagnosis) {
	for _, c := range d.crons() {
		if !c.Status.BlockedSince.IsZero() {
			d.report(c.Key(), time.Time{}, "check the nodes' clocks; if they are right: "+cronCommand("reset", c),
				"cron %s starts nothing until %s, because the nodes' clocks were set back", c.Key(), utcMinute(c.Status.NotBefore()))
		}
	}
}

func cronUnparsable(d *diagnosis) {
	for _, c := range d.crons() {
		if c.Status.Unparsable {
			d.report(c.Key(), time.Time{}, "update the leader's time zone data, or change the schedule: "+cronCommand("update", c)+" --time-zone ZONE",
				"cron %s starts nothing, because the leader cannot parse its expression or its time zone", c.Key())
		}
	}
}

func cronSkipped(d *diagnosis) {
	for _, c := range d.crons() {
		if c.Paused || len(c.Status.Results) == 0 || c.Status.Results[0].Outcome != fsm.CronSkipped {
			continue
		}

		r := c.Status.Results[0]
		hint := "see: " + cronCommand("get", c)
		if living := d.State.LivingCronRuns(c); len(living) > 0 {
			hint += fmt.Sprintf("; if the run hangs: paceline runs stop %s %d", c.Group, living[0].ID)
		}
		d.report(c.Key(), earliest(c.Status.FirstSkipAt, r.EndedAt), hint, "cron %s skipped %s%s", c.Key(), startsOf(r), because(r.Reason))
	}
}
