package policy

import (
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/phrase"
	"github.com/pacelinehq/paceline/scaling/cron/calendar"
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

// sizeBeforeSchedules is the size that the group had before the present periods, or that a user has set since.
func (d *decider) sizeBeforeSchedules() int {
	b := d.basis
	carried, isCarried := d.carriedSize()
	size := min(max(carried, b.MinSize), b.MaxSize)

	// A request may wake the group between the end of a ceiling of zero and this evaluation.
	wasWoken := d.Rules >= rulesOfPinnedLoad && b.Memory.Last.To == 0 && !b.WokenAt.IsZero() && b.WokenAt.Equal(b.ScaledAt)
	switch {
	case !isCarried:
		return d.From
	case wasWoken:
		return max(size, d.From)
	case d.wasResized():
		return d.From
	}
	return size
}

// carriedSize returns the size from before the periods that the last evaluation has. Findings carry it plus one.
func (d *decider) carriedSize() (size int, isCarried bool) {
	last := &d.basis.Memory.Last
	if last.EndedPeriod.Policy != "" {
		return last.EndedPeriod.Size, true
	}

	for _, p := range d.basis.Policies {
		if carried := int(last.Finding(p.Name).Carry[0]); p.Schedule != nil && d.applies(p) && carried > 0 {
			return carried - 1, true
		}
	}
	return 0, false
}

// wasResized reports whether a user or a request has changed the size since the last evaluation.
func (d *decider) wasResized() bool { return d.From != d.basis.Memory.Last.To }

// mustRestore reports whether a schedule has moved the group from a size to which no other policy can bring it back.
func (d *decider) mustRestore(s *fsm.Schedule, size int) bool {
	return s.HasMoved(size, d.From) && d.isStrandedFrom(size)
}

// isStrandedFrom reports whether the group has another size, and no policy can change it in that direction.
func (d *decider) isStrandedFrom(size int) bool {
	way := fsm.Down
	if size > d.From {
		way = fsm.Up
	}

	movesThatWay := func(p *fsm.Policy) bool { return p.On() && (p.TracksLoad() || p.Direction == way) }
	return size != d.From && (d.From == 0 || !slices.ContainsFunc(d.basis.Policies, movesThatWay))
}

// returnFromPeriod proposes the size from before a schedule that was changed or deleted, until the group has reached it.
// A larger proposal wins, and restraints, limits and suspensions apply, as at the regular end of a period.
func (d *decider) returnFromPeriod() {
	ended := d.basis.Memory.Last.EndedPeriod
	if ended.Policy == "" {
		return
	}
	size := d.sizeBeforeSchedules()
	if !d.isStrandedFrom(size) || d.isScheduledAwayFrom(size) {
		return
	}

	d.EndedPeriod = ended
	if d.Winner == "" || size > d.To {
		d.clamp(phrase.LimitPeriod, size)
		d.Need = size
	}
}

// isScheduledAwayFrom reports whether an active schedule lets the group come no closer to a size. That schedule's finding
// carries the size, and restores it when its own period ends.
func (d *decider) isScheduledAwayFrom(size int) bool {
	floor, ceiling := d.schedulesInForce()
	if size < d.From {
		return floor != nil && d.From <= floor.Schedule.Floor
	}
	return ceiling != nil && d.From >= *ceiling.Schedule.Ceiling
}

func (d *decider) isReturning() bool { return d.EndedPeriod.Policy != "" }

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
	cronErr, zoneErr := calendar.Check(s.Cron, s.TimeZone, now)
	if zoneErr != nil {
		problems = append(problems, fsm.FieldError{Field: "schedule.timeZone", Message: zoneErr.Error()})
	}
	if cronErr != nil {
		problems = append(problems, fsm.FieldError{Field: "schedule.cron", Message: cronErr.Error()})
	}
	return problems
}

// cachedCalendar is a parsed schedule with its last answer: next is the first start after any time in [asked, next).
type cachedCalendar struct {
	times       *calendar.Calendar
	asked, next time.Time
}

// calendars saves parsing and searching at each evaluation. It changes no answer.
var calendars = struct {
	sync.Mutex
	known map[fsm.Schedule]cachedCalendar
}{known: map[fsm.Schedule]cachedCalendar{}}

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
		c.times, err = calendar.Parse(s.Cron, s.TimeZone)
		if err != nil {
			return time.Time{}, err
		}
	}
	c.asked, c.next = after, c.times.Next(after)
	if c.next.IsZero() {
		return time.Time{}, calendar.ErrNever
	}

	calendars.Lock()
	defer calendars.Unlock()
	if len(calendars.known) >= maxCalendars {
		clear(calendars.known)
	}
	calendars.known[key] = c
	return c.next, nil
}
