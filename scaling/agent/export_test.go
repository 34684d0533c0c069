package agent

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// Damper is the pure machine that damps flapping.
type Damper struct{ d damper }

// NewDamper makes the damper of an instance that is checked each interval.
func NewDamper(before fsm.Health, held bool, interval time.Duration) *Damper {
	return &Damper{newDamper(before, held, interval)}
}

// See is damper.see; it also says what others see, and the hold at present.
func (d *Damper) See(now time.Time, raw fsm.Health) (changed bool, shown fsm.Health, held time.Duration) {
	changed = d.d.see(now, raw)
	if d.d.held {
		held = d.d.hold
	}
	return changed, d.d.shown, held
}

// NewOverload returns overload.explainsTimeout for an instance with a check, of which the proxies always say the same.
func NewOverload(check func(context.Context) (int, error), seen Activity) func(context.Context, time.Time) bool {
	o := &overload{check: check, slots: make(chan struct{}, maxLateChecks), workedAt: time.Now()}
	o.activity = func(context.Context) Activity { return seen }
	return o.explainsTimeout
}

// NewRecoveringOverload is like NewOverload for an instance in use. passInTime judges a check that has passed.
func NewRecoveringOverload(check func(context.Context) (int, error)) (explainsTimeout func(context.Context, time.Time) bool, passInTime func(context.Context)) {
	o := &overload{check: check, slots: make(chan struct{}, maxLateChecks), workedAt: time.Now()}
	o.activity = func(context.Context) Activity { return Activity{InUse: true} }
	return o.explainsTimeout, func(ctx context.Context) { (&checker{overload: o}).judge(ctx, result{}) }
}

// RedialIfLate is how checks connect.
var RedialIfLate = redialIfLate

// NewTCPCheck returns the tcp check of an instance. It returns when its connection is closed, as that is by the next check.
func NewTCPCheck(st driver.Status, c fsm.HealthCheck, proxied bool) func(context.Context) (int, error) {
	p := newProber()
	check := p.tcpCheck(st, c, proxied)
	return func(ctx context.Context) (int, error) {
		defer p.mysql.Wait()
		return check(ctx)
	}
}

// CheckedPorts returns the ports that the default check of a group with dockerChecks tries.
var CheckedPorts = checkedPorts

// AnyOf returns a check that passes if one of two does.
func AnyOf(a, b func(context.Context) (int, error)) func(context.Context) (int, error) {
	return anyOf([]probeFunc{a, b})
}

// PortReports limits how often an instance's ports are reported.
type PortReports = portReports

// PortsSlowEvery is the pause between two reports once the prompt ones are spent.
const PortsSlowEvery = portsSlowEvery

func (r *portReports) Record(found fsm.Listening, now time.Time) bool { return r.record(found, now) }

func (r *portReports) IsRepeat(found fsm.Listening, now time.Time) bool {
	return r.isRepeat(found, now)
}

// Clip cuts a text to a number of bytes.
var Clip = clip
