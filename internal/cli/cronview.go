package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func cronView() view[fsm.Cron] {
	return view[fsm.Cron]{
		name: (*fsm.Cron).Key,
		columns: []column[fsm.Cron]{
			{title: "GROUP", cell: func(c *fsm.Cron) string { return c.Group }},
			{title: "NAME", cell: func(c *fsm.Cron) string { return c.Name }},
			{title: "AT", cell: cronSchedule},
			{title: "COMMAND", cell: func(c *fsm.Cron) string { return strings.Join(c.Command, " ") }},
			{title: "PAUSED", cell: func(c *fsm.Cron) string { return strconv.FormatBool(c.Paused) }},
			{title: "REVISION", wide: true, cell: func(c *fsm.Cron) string { return strconv.FormatUint(c.Revision, 10) }},
		},
	}
}

func cronListView(a *app) view[client.CronItem] {
	type item = client.CronItem
	return view[item]{
		name: func(c *item) string { return c.Key() },
		columns: []column[item]{
			{title: "GROUP", cell: func(c *item) string { return c.Group }},
			{title: "NAME", cell: func(c *item) string { return c.Name }},
			{title: "AT", cell: func(c *item) string { return cronSchedule(&c.Cron) }},
			{title: "STATE", cell: cronState},
			{title: "NEXT START", cell: a.nextStart},
			{title: "LAST RESULT", cell: func(c *item) string {
				if len(c.Status.Results) == 0 {
					return "-"
				}
				return fmt.Sprintf("%s %s ago", c.Status.Results[0].Outcome, a.age(c.Status.Results[0].EndedAt))
			}},
			{title: "COMMAND", wide: true, cell: func(c *item) string { return strings.Join(c.Command, " ") }},
		},
	}
}

func cronResultView(a *app) view[fsm.CronResult] {
	type result = fsm.CronResult
	return view[result]{
		columns: []column[result]{
			{title: "SCHEDULED", cell: func(r *result) string {
				if r.ScheduledAt.IsZero() {
					return "manual"
				}
				return r.ScheduledAt.UTC().Format("2006-01-02 15:04 UTC")
			}},
			{title: "OUTCOME", cell: func(r *result) string {
				if r.Count > 1 {
					return fmt.Sprintf("%s (%d starts)", r.Outcome, r.Count)
				}
				return string(r.Outcome)
			}},
			{title: "RUN", cell: func(r *result) string {
				if r.Run == 0 {
					return "-"
				}
				return strconv.Itoa(r.Run)
			}},
			{title: "DURATION", cell: func(r *result) string {
				if r.StartedAt.IsZero() {
					return "-"
				}
				return r.EndedAt.Sub(r.StartedAt).Round(time.Second).String()
			}},
			{title: "AGE", cell: func(r *result) string { return a.age(r.EndedAt) }},
			{title: "REASON", cell: func(r *result) string { return dash(r.Reason) }},
		},
	}
}

func cronSchedule(c *fsm.Cron) string { return c.At + " " + cmp.Or(c.TimeZone, "UTC") }

func cronState(c *client.CronItem) string {
	switch {
	case len(c.Running) > 0:
		return "running"
	case c.Paused:
		return "paused"
	case c.Status.Unparsable || !c.Status.BlockedSince.IsZero():
		return "blocked"
	case c.Failing:
		return "failing"
	}
	return "active"
}

// nextStart returns the next start with the cron's time zone, and how long it is until then.
func (a *app) nextStart(c *client.CronItem) string {
	if c.NextStartAt.IsZero() {
		return "-"
	}

	clock := c.NextStartAt.Format("2006-01-02 15:04") + " " + cmp.Or(c.TimeZone, "UTC")
	left := c.NextStartAt.Sub(a.Now())
	if left <= 0 {
		return clock + " (due)"
	}
	return fmt.Sprintf("%s (in %s)", clock, format.Age(left))
}

// describeCron prints a cron's settings and state, and a table of its last results.
func (a *app) describeCron(c *client.CronItem) error {
	state := cronState(c)
	for _, id := range c.Running {
		state += fmt.Sprintf(", run %d", id)
	}

	var text strings.Builder
	for _, line := range [][2]string{
		{"cron", c.Key()},
		{"at", cronSchedule(&c.Cron)},
		{"command", strings.Join(c.Command, " ")},
		{"timeout", c.TimeoutOrDefault().String()},
		{"deadline", c.DeadlineOrDefault().String()},
		{"overlap", strconv.FormatBool(c.Overlap)},
		{"state", state},
		{"next start", a.nextStart(c)},
	} {
		_, _ = printf(&text, "%-12s%s\n", line[0], line[1])
	}
	if _, err := fmt.Fprint(a.Out, text.String()); err != nil || len(c.Status.Results) == 0 {
		return err
	}

	results := c.Status.Results
	if failure := c.Status.LastFailure; failure.Outcome != "" && failure.EndedAt.Before(results[len(results)-1].EndedAt) {
		results = slices.Concat(results, []fsm.CronResult{failure})
	}
	_, _ = fmt.Fprintln(a.Out)
	return showTable(a, a.Out, cronResultView(a), results)
}
