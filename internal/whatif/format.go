package whatif

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
)

// Heading says which load a backtest has played.
func Heading(b *client.Backtest) string {
	text := fmt.Sprintf("%s of %s from %s; capacity per instance %v, startup time %s",
		Span(b.Scored.Std()), b.Metric, Stamp(b.From), *b.Model.Capacity, Span(b.Model.Startup.Std()))
	if limit := b.Model.MaxThroughput; limit != nil && *limit > 0 {
		text += fmt.Sprintf(", maximum throughput %v", *limit)
	}

	for _, c := range b.Changes {
		text += fmt.Sprintf("; after %s, %s", Span(c.At.Std()), strings.Join(changedSettings(c), " "))
	}
	return text
}

// Table returns the cells of a backtest's table, the titles first.
func Table(b *client.Backtest) [][]string {
	rows := [][]string{{"", "instance-hours", "cost", "above capacity", "violations", "changes", "turns"}}
	for _, r := range b.Runs {
		rows = append(rows, []string{
			r.Name, Hours(r.InstanceHours), Money(r.Cost), Percent(r.AboveCapacity), Percent(r.Violations),
			grouped(float64(r.Changes), 0), grouped(float64(r.Turns), 0),
		})
	}
	return rows
}

// Hours formats instance-hours.
func Hours(v float64) string {
	switch {
	case v >= 100 || v == 0:
		return grouped(v, 0)
	case v >= 1:
		return grouped(v, 1)
	}
	return grouped(v, 3)
}

// Money formats an amount; a dash stands for an unknown one.
func Money(v *float64) string {
	switch {
	case v == nil:
		return "-"
	case *v > 0 && *v < 0.1:
		return grouped(*v, 4)
	}
	return grouped(*v, 2)
}

// Percent formats a percentage so that a small one does not look like none.
func Percent(v float64) string {
	switch {
	case v == 0:
		return "0%"
	case v > 0 && v < 0.01:
		return "<0.01%"
	case v > 0 && v < 1:
		return fmt.Sprintf("%.2f%%", v)
	}
	return fmt.Sprintf("%.1f%%", v)
}

// Span formats a duration in one unit.
func Span(d time.Duration) string {
	v, unit := d.Seconds(), "s"
	switch {
	case d >= 48*time.Hour:
		v, unit = d.Hours()/24, " days"
	case d >= 2*time.Hour:
		v, unit = d.Hours(), "h"
	case d >= 2*time.Minute:
		v, unit = d.Minutes(), "m"
	}
	return strings.TrimSuffix(grouped(v, 1), ".0") + unit
}

// Stamp formats a time.
func Stamp(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }

// grouped puts commas between the thousands of a number that is not negative.
func grouped(v float64, decimals int) string {
	text := strconv.FormatFloat(v, 'f', decimals, 64)
	for at := strings.IndexByte(text+".", '.') - 3; at > 0; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}
