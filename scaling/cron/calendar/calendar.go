// Package calendar finds the times that a cron expression names in a time zone. Schedule policies and
// crons share it, so that both follow the same rules for daylight saving: a time that the clocks
// jump over comes at the jump, and a time that they repeat comes once, at its first occurrence.
package calendar

import (
	"cmp"
	"errors"
	"strings"
	"time"
	_ "time/tzdata" // a machine or a container may have no time zones

	"github.com/gdgvda/cron"
)

// Calendar is a cron expression in a time zone. It never changes, and is safe for concurrent use.
type Calendar struct {
	cron *cron.DefaultSchedule
	zone *time.Location
}

// ErrNever is the error for an expression such as "0 0 30 2 *".
var ErrNever = errors.New("never matches any date")

// Check returns what is wrong with an expression, and with a time zone. Each error reads as the end
// of a sentence about its field.
func Check(expression, zone string, now time.Time) (expressionErr, zoneErr error) {
	_, zoneErr = loadZone(zone)

	c, expressionErr := Parse(expression, "")
	if expressionErr == nil && c.Next(now).IsZero() {
		expressionErr = ErrNever
	}
	return expressionErr, zoneErr
}

// Parse reads the five fields of a cron expression or a name that [Expand] knows, and a time zone; "" is UTC.
func Parse(expression, zone string) (*Calendar, error) {
	const form = `must be minute, hour, day of month, month and day of week, such as "0 8 * * mon-fri"`
	expression = Expand(expression)
	if strings.HasPrefix(strings.TrimSpace(expression), "@") {
		return nil, errors.New(form + ", or one of @hourly, @daily, @weekly, @monthly and @yearly")
	}
	if len(strings.Fields(expression)) != 5 || strings.ContainsAny(expression, "=@#") {
		return nil, errors.New(form)
	}

	location, zoneErr := loadZone(zone)
	parser, parserErr := cron.NewDefaultParser(cron.StandardOptions)
	if err := cmp.Or(zoneErr, parserErr); err != nil {
		return nil, err
	}

	schedule, err := parser.Parse(withSundayAsZero(expression))
	if err != nil {
		return nil, errors.New(form + ": " + err.Error())
	}
	return &Calendar{cron: schedule.WithLocation(time.UTC), zone: location}, nil
}

func loadZone(name string) (*time.Location, error) {
	zone, err := time.LoadLocation(name)
	if err != nil || strings.HasPrefix(strings.ToLower(name), "local") { // that one differs between nodes
		return nil, errors.New("is not a known time zone; use a name such as Europe/Berlin or UTC")
	}
	return zone, nil
}

// Next returns the first time after t, or zero. The library searches in the readings of the
// zone's clocks, written as UTC, so that daylight saving is defined here and not there.
func (c *Calendar) Next(t time.Time) time.Time {
	for clock := c.cron.Next(t.UTC().Add(c.offset(t))); !clock.IsZero(); clock = c.cron.Next(clock) {
		if start := c.firstReached(clock); start.After(t) {
			return start.In(c.zone)
		}
	}
	return time.Time{}
}

// firstReached returns when the zone's clocks first show a reading, or jump over it.
func (c *Calendar) firstReached(clock time.Time) time.Time {
	before, after := c.offset(clock.Add(-24*time.Hour)), c.offset(clock.Add(24*time.Hour))
	for _, offset := range []time.Duration{before, after} {
		if t := clock.Add(-offset); c.offset(t) == offset {
			return t
		}
	}
	jump, _ := clock.Add(-before).In(c.zone).ZoneBounds()
	return jump
}

func (c *Calendar) offset(t time.Time) time.Duration {
	_, seconds := t.In(c.zone).Zone()
	return time.Duration(seconds) * time.Second
}
