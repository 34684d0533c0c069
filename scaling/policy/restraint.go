package policy

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/phrase"
)

// restraint is a [fsm.Restraint] with its defaults. The tolerance is a share, not a percentage.
type restraint struct {
	window, cooldown  time.Duration
	rate, ratePercent int
	tolerance         float64
}

// restraintsOf returns a group's restraints. One with step policies alone has no defaults:
// these have their own periods and cooldowns.
func restraintsOf(b *fsm.Basis) (grow, shrink restraint) {
	if tracksLoad(b) {
		grow, shrink = defaultGrow, defaultShrink
	}
	return grow.with(&b.Scaling.Grow), shrink.with(&b.Scaling.Shrink)
}

func tracksLoad(b *fsm.Basis) bool {
	return slices.ContainsFunc(b.Policies, func(p *fsm.Policy) bool { return p.TracksLoad() && p.On() })
}

func (r restraint) with(named *fsm.Restraint) restraint {
	if named.Window != nil {
		r.window = named.Window.Std()
	}
	if named.Cooldown != nil {
		r.cooldown = named.Cooldown.Std()
	}
	if named.Tolerance != nil {
		r.tolerance = *named.Tolerance / 100
	}
	r.rate, r.ratePercent = named.Rate, named.RatePercent
	return r
}

// clamp sets the size, and notes the limit if that changes it.
func (d *decider) clamp(limit string, size int) (changed bool) {
	if size == d.To {
		return false
	}
	d.Clamps, d.To = append(d.Clamps, fsm.Clamp{Limit: limit, From: d.To, To: size}), size
	return true
}

// hold lets the change go no further than a size. It never reverses it.
func (d *decider) hold(limit string, size int) {
	d.clamp(limit, min(max(size, min(d.From, d.To)), max(d.From, d.To)))
}

// restrain slows the change that has won.
func (d *decider) restrain() {
	if d.To == d.From {
		return
	}
	switch least, most := d.bounds(); {
	case d.To < d.From && d.From <= least, d.To > d.From && d.From >= most:
		return // a limit holds it, whenever the restraints end
	case d.To > d.From:
	case d.Blind:
		d.hold(phrase.LimitData, d.From)
	case d.CatchingUp:
		d.hold(phrase.LimitHistory, d.From)
	case d.breachedPolicy() != "":
		d.hold(phrase.LimitBreach, d.From)
		d.Need = d.From // so that the window holds it when the breach pauses
	}
	if mark, ok := d.windowMark(); ok {
		d.hold(phrase.LimitWindow, mark.Size)
	}
	if d.At.Before(d.cooldownEnd()) {
		d.hold(phrase.LimitCooldown, d.From)
	}
	if r := d.restraint(); r.rate > 0 || r.ratePercent > 0 {
		d.hold(phrase.LimitRate, d.sizeWithinRate(r))
	}
	d.doubtZero()
}

func (d *decider) grows() bool { return d.Need > d.From }

// restraint is that of the direction in which the need lies.
func (d *decider) restraint() *restraint {
	if d.grows() {
		return &d.grow
	}
	return &d.shrink
}

// breachedPolicy names a step policy that waits to grow a group which tracks its load; "" for none.
func (d *decider) breachedPolicy() string {
	for _, p := range d.basis.Policies {
		if p.Direction == fsm.Up && d.Finding(p.Name).Breaches > 0 && tracksLoad(d.basis) {
			return p.Name
		}
	}
	return ""
}

// windowMark returns the need within the window that allows the least change. Of those
// that allow none it is the newest, whose end the group waits for.
func (d *decider) windowMark() (mark fsm.Mark, found bool) {
	window := d.restraint().window
	for _, next := range d.basis.Memory.Needs(d.grows(), window, &d.Evaluation) {
		age := time.Duration(d.At.Unix()-next.At) * time.Second
		if age < window && (!found || next.Size == d.From || next.Size < d.From == d.grows()) {
			mark, found = next, true
		}
	}
	return mark, found
}

// cooldownEnd is when the group may next change in the direction of its need.
func (d *decider) cooldownEnd() time.Time {
	switch {
	case d.restraint().cooldown == 0:
		return time.Time{}
	case d.grows():
		return d.basis.Memory.GrewAt.Add(d.grow.cooldown)
	}
	return d.basis.ScaledAt.Add(d.shrink.cooldown)
}

// sizeWithinRate is as far as the group may go after the changes of the last minute.
func (d *decider) sizeWithinRate(r *restraint) int {
	start := d.From
	for _, c := range d.basis.Memory.Changes {
		if d.At.Unix()-c.At < 60 && c.Size > 0 == d.grows() {
			start -= c.Size
		}
	}
	most := max(1, r.rate, percentOf(start, r.ratePercent))
	if d.grows() {
		return start + most
	}
	return start - most
}

// bounds returns the sizes between which limit keeps the group.
func (d *decider) bounds() (least, most int) {
	b := d.basis
	most = max(b.MinSize, min(b.MaxSize, max(1, b.Scaling.Affords(b.Price))))
	least = b.MinSize
	floor, ceiling := d.schedulesInForce()
	if floor != nil {
		least = min(most, max(least, floor.Schedule.Floor))
	}
	if ceiling != nil {
		most = max(least, min(most, *ceiling.Schedule.Ceiling))
	}
	return least, most
}

// limit keeps the size within its bounds. A later one overrules an earlier one.
func (d *decider) limit() {
	b := d.basis
	if !slices.ContainsFunc(b.Policies, d.applies) && !d.isReturning() {
		return
	}
	floor, ceiling := d.schedulesInForce()
	if ceiling != nil && d.clamp(phrase.LimitCeiling, min(d.To, *ceiling.Schedule.Ceiling)) && d.To < d.From {
		d.Winner = ceiling.Name
	}
	if floor != nil && d.clamp(phrase.LimitFloor, max(d.To, floor.Schedule.Floor)) && d.To > d.From {
		d.Winner = floor.Name
	}
	// A rollback may bring a price that the limit does not pay even once.
	if affords := max(1, b.Scaling.Affords(b.Price)); affords < b.MaxSize && d.clamp(phrase.LimitCost, min(d.To, affords)) && d.To < d.From {
		d.Winner = ""
	}
	d.clamp(phrase.LimitMax, min(d.To, b.MaxSize))
	d.clamp(phrase.LimitMin, max(d.To, b.MinSize))
	d.keepWoken()
	if b.Suspension("", d.At) != nil {
		d.clamp(phrase.LimitSuspended, d.From)
	}
}
