package policy

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"
	_ "time/tzdata" // a machine or a container may have no time zones

	"github.com/gdgvda/cron"

	"github.com/pacelinehq/paceline/fsm"
)

// schedule evaluates a schedule policy. A period with a floor is active one start-up
// time early, so that its instances serve when it begins.
func (d *decider) schedule(p *fsm.Policy, f *fsm.Finding) {
	start, err := periodStart(p.Schedule, d.At)
	if err != nil {
		f.Verdict = fsm.VerdictNoData
		return
	}
	last, lead := d.basis.Memory.Last.Finding(p.Name), time.Duration(0)
	if p.Schedule.Floor > 0 {
		lead = d.Startup.Std()
	}
	before := d.sizeBeforeSchedules()
	switch {
	case !d.At.Add(lead).Before(start), last.Since == start.Unix(): // a shorter start-up time does not end it again
		f.Verdict, f.Since, f.Carry[0] = fsm.VerdictActive, start.Unix(), float64(before+1)
	case f.Carry[0] > 0 && d.mustRestore(p.Schedule, before):
		f.Verdict, f.Size = fsm.VerdictProposed, before
	default:
		f.Verdict, f.Carry[0] = fsm.VerdictInactive, 0
	}
}

// sizeBeforeSchedules is the size that the group had before the present periods, or that a user has
// set since. Their findings carry it, plus one.
func (d *decider) sizeBeforeSchedules() int {
	b := d.basis
	for _, p := range b.Policies {
		if p.Schedule == nil || d.From != b.Memory.Last.To || !d.applies(p) {
			continue
		}
		if carried := int(b.Memory.Last.Finding(p.Name).Carry[0]); carried > 0 {
			return min(max(carried-1, b.MinSize), b.MaxSize)
		}
	}
	return d.From
}

// mustRestore reports whether a schedule has moved the group from a size to which no other policy can bring it back.
func (d *decider) mustRestore(s *fsm.Schedule, size int) bool {
	way, moved := fsm.Down, s.Floor > size
	if size > d.From {
		way, moved = fsm.Up, s.Ceiling != nil && *s.Ceiling < size
	}
	return moved && size != d.From && (d.From == 0 ||
		!slices.ContainsFunc(d.basis.Policies, func(p *fsm.Policy) bool { return p.On() && (p.TracksLoad() || p.Direction == way) }))
}

// schedulesInForce returns the active policies with the highest floor and the lowest ceiling; nil for none.
func (d *decider) schedulesInForce() (floor, ceiling *fsm.Policy) {
	for _, p := range d.basis.Policies {
		s := p.Schedule
		if s == nil || d.Finding(p.Name).Verdict != fsm.VerdictActive {
			continue
		}
		if floor == nil || s.Floor > floor.Schedule.Floor {
			floor = p
		}
		if s.Ceiling != nil && d.Finding(p.Name).Since <= d.At.Unix() && (ceiling == nil || *s.Ceiling < *ceiling.Schedule.Ceiling) {
			ceiling = p
		}
	}
	return floor, ceiling
}

// CheckSchedule returns what is wrong with the cron expression and the time zone of a schedule.
func CheckSchedule(s *fsm.Schedule, now time.Time) (problems []fsm.FieldError) {
	if _, err := loadZone(s.TimeZone); err != nil {
		problems = append(problems, fsm.FieldError{Field: "schedule.timeZone", Message: err.Error()})
	}
	if _, err := periodStart(&fsm.Schedule{Cron: s.Cron}, now); err != nil {
		problems = append(problems, fsm.FieldError{Field: "schedule.cron", Message: err.Error()})
	}
	return problems
}

func loadZone(name string) (*time.Location, error) {
	zone, err := time.LoadLocation(name)
	if err != nil || strings.HasPrefix(strings.ToLower(name), "local") { // that one differs between nodes
		return nil, errors.New("is not a known time zone; use a name such as Europe/Berlin or UTC")
	}
	return zone, nil
}

// calendar is a parsed schedule with its last answer: next is the first start after any time in [asked, next).
type calendar struct {
	cron        *cron.DefaultSchedule
	zone        *time.Location
	asked, next time.Time
}

// calendars saves parsing and searching at each evaluation. It changes no answer.
var calendars = struct {
	sync.Mutex
	known map[fsm.Schedule]calendar
}{known: map[fsm.Schedule]calendar{}}

const maxCalendars = 10_000

// periodStart returns when the first period begins that has not ended by now.
func periodStart(s *fsm.Schedule, now time.Time) (_ time.Time, err error) {
	key, after := fsm.Schedule{Cron: s.Cron, TimeZone: s.TimeZone, Duration: s.Duration}, now.Add(-s.Duration.Std())
	calendars.Lock()
	c, known := calendars.known[key]
	calendars.Unlock()
	if known && !after.Before(c.asked) && after.Before(c.next) {
		return c.next, nil
	}
	if !known {
		if c, err = parseCalendar(s); err != nil {
			return time.Time{}, err
		}
	}
	if c.asked, c.next = after, c.startAfter(after); c.next.IsZero() {
		return time.Time{}, errors.New("never matches any date")
	}
	calendars.Lock()
	defer calendars.Unlock()
	if len(calendars.known) >= maxCalendars {
		clear(calendars.known)
	}
	calendars.known[key] = c
	return c.next, nil
}

func parseCalendar(s *fsm.Schedule) (c calendar, err error) {
	const form = `must be minute, hour, day of month, month and day of week, such as "0 8 * * mon-fri"`
	if len(strings.Fields(s.Cron)) != 5 || strings.ContainsAny(s.Cron, "=@#") {
		return c, errors.New(form)
	}
	parser, parserErr := cron.NewDefaultParser(cron.StandardOptions)
	if c.zone, err = loadZone(s.TimeZone); err != nil || parserErr != nil {
		return c, cmp.Or(err, parserErr)
	}
	if c.cron, err = parser.Parse(withSundayAsZero(s.Cron)); err != nil {
		return c, errors.New(form + ": " + err.Error())
	}
	c.cron = c.cron.WithLocation(time.UTC)
	return c, nil
}

// startAfter returns the first start after t, or zero. The library searches in the readings of the
// zone's clocks, written as UTC, so that daylight saving is defined here and not there.
func (c *calendar) startAfter(t time.Time) time.Time {
	for clock := c.cron.Next(t.UTC().Add(c.offset(t))); !clock.IsZero(); clock = c.cron.Next(clock) {
		if start := c.firstReached(clock); start.After(t) {
			return start.In(c.zone)
		}
	}
	return time.Time{}
}

// firstReached returns when the zone's clocks first show a reading, or jump over it.
func (c *calendar) firstReached(clock time.Time) time.Time {
	before, after := c.offset(clock.Add(-24*time.Hour)), c.offset(clock.Add(24*time.Hour))
	for _, offset := range []time.Duration{before, after} {
		if t := clock.Add(-offset); c.offset(t) == offset {
			return t
		}
	}
	jump, _ := clock.Add(-before).In(c.zone).ZoneBounds()
	return jump
}

func (c *calendar) offset(t time.Time) time.Duration {
	_, seconds := t.In(c.zone).Zone()
	return time.Duration(seconds) * time.Second
}
