package whatif

import (
	"fmt"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// Heading says which load a backtest has played.
func Heading(b *client.Backtest) string {
	text := fmt.Sprintf("%s of %s from %s; capacity per instance %v, startup time %s",
		format.Span(b.Scored.Std()), b.Metric, Stamp(b.From), *b.Model.Capacity, format.Span(b.Model.Startup.Std()))
	if limit := b.Model.MaxThroughput; limit != nil && *limit > 0 {
		text += fmt.Sprintf(", maximum throughput %v", *limit)
	}

	for _, c := range b.Changes {
		text += fmt.Sprintf("; after %s, %s", format.Span(c.At.Std()), strings.Join(changedSettings(c), " "))
	}
	return text
}

// Table returns the cells of a backtest's table, the titles first.
func Table(b *client.Backtest) [][]string {
	rows := [][]string{{"", "instance-hours", "cost", "above capacity", "violations", "changes", "turns"}}
	for _, r := range b.Runs {
		rows = append(rows, []string{
			r.Name, Hours(r.InstanceHours), Money(r.Cost), Percent(r.AboveCapacity), Percent(r.Violations),
			format.Thousands(float64(r.Changes), 0), format.Thousands(float64(r.Turns), 0),
		})
	}
	return rows
}

// Hours formats instance-hours.
func Hours(v float64) string {
	switch {
	case v >= 100 || v == 0:
		return format.Thousands(v, 0)
	case v >= 1:
		return format.Thousands(v, 1)
	}
	return format.Thousands(v, 3)
}

// Money formats an amount; a dash stands for an unknown one.
func Money(v *float64) string {
	switch {
	case v == nil:
		return "-"
	case *v > 0 && *v < 0.1:
		return format.Thousands(*v, 4)
	}
	return format.Thousands(*v, 2)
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

// Stamp formats a time.
func Stamp(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }
