package whatif

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/units"
	"github.com/pacelinehq/paceline/internal/text/spell"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// changed returns a copy of the study's settings with changes such as "load.target=80".
func (s *study) changed(with []string) (fsm.Basis, error) {
	b := s.Basis
	b.Policies = nil
	for _, p := range s.Basis.Policies {
		own := *p
		own.Mode, own.Enabled = p.ModeInForce(), nil
		if p.Schedule != nil {
			own.Schedule = new(*p.Schedule)
		}
		b.Policies = append(b.Policies, &own)
	}
	for _, change := range with {
		if err := s.apply(&b, change); err != nil {
			return b, invalid("invalid override %.80q: %v", change, err)
		}
	}
	slices.SortFunc(b.Policies, func(p, q *fsm.Policy) int { return cmp.Compare(p.Name, q.Name) })
	return b, s.validate(&b)
}

func (s *study) apply(b *fsm.Basis, change string) error {
	key, value, ok := strings.Cut(change, "=")
	if !ok || value == "" || len(change) > maxChangeBytes {
		return errors.New("expected POLICY=on, POLICY.SETTING=VALUE or SETTING=VALUE, such as shrink.window=10m")
	}
	name, setting, _ := strings.Cut(key, ".")
	if setting == "type" && policyNamed(b, name) == nil {
		b.Policies = append(b.Policies, s.newPolicy(name, fsm.PolicyType(value)))
		return nil
	}
	all := settingsOf(b)
	if field, ok := all[key]; ok {
		return parseInto(field, value)
	}
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(k string) bool { return strings.Count(k, ".") != strings.Count(key, ".") })
	if near := spell.Nearest(key, keys); near != "" {
		return fmt.Errorf("unknown policy or setting; did you mean %s?", near)
	}
	return errors.New("unknown policy or setting; see `paceline backtest --help` for a list")
}

func policyNamed(b *fsm.Basis, name string) *fsm.Policy {
	if at := slices.IndexFunc(b.Policies, func(p *fsm.Policy) bool { return p.Name == name }); at >= 0 {
		return b.Policies[at]
	}
	return nil
}

func (s *study) newPolicy(name string, kind fsm.PolicyType) *fsm.Policy {
	p := &fsm.Policy{Group: s.Group, Name: name, Type: kind, Metric: s.Metric}
	switch {
	case p.TracksLoad():
		p.Target = s.model.Capacity
	case p.IsStep():
		p.Cooldown, p.EvaluationPeriods = fsm.UsualCooldown, fsm.UsualPeriods
	default:
		p.Metric, p.Schedule = "", &fsm.Schedule{}
	}
	return p
}

// settingsOf returns pointers to the settings, under the names of their flags. A policy
// named grow or shrink hides the group's cooldown, which "scaling." in front still reaches.
func settingsOf(b *fsm.Basis) map[string]any {
	all := map[string]any{"min": &b.MinSize, "max": &b.MaxSize, "max-hourly-cost": &b.Scaling.MaxHourlyCost}
	add := func(prefix string, fields map[string]any) {
		for name, field := range fields {
			all[prefix+"."+name] = field
		}
	}
	for name, r := range map[string]*fsm.Restraint{"grow": &b.Scaling.Grow, "shrink": &b.Scaling.Shrink} {
		fields := map[string]any{"window": &r.Window, "cooldown": &r.Cooldown, "rate": r, "tolerance": &r.Tolerance}
		add(name, fields)
		add("scaling."+name, fields)
	}
	for _, p := range b.Policies {
		all[p.Name] = (*string)(&p.Mode)
		add(p.Name, map[string]any{
			"mode": (*string)(&p.Mode), "type": (*string)(&p.Type), "metric": &p.Metric, "target": &p.Target, "above": &p.Above,
			"operator": (*string)(&p.Operator), "threshold": &p.Threshold, "periods": &p.EvaluationPeriods, "direction": &p.Direction,
			"adjustment": &p.Adjustment, "adjustment-type": &p.AdjustmentType, "cooldown": &p.Cooldown,
		})
		if c := p.Schedule; c != nil {
			add(p.Name, map[string]any{"cron": &c.Cron, "time-zone": &c.TimeZone, "duration": &c.Duration, "floor": &c.Floor, "ceiling": &c.Ceiling})
		}
	}
	return all
}

// parseInto sets a field from a text. It replaces pointers, because the state shares their values.
func parseInto(field any, text string) (err error) {
	number, isPercent := strings.CutSuffix(text, "%")
	var want string
	switch f := field.(type) {
	case *string:
		*f = text
	case *int:
		*f, err = strconv.Atoi(text)
		want = "a whole number"
	case *float64:
		*f, err = strconv.ParseFloat(number, 64)
		want = "a number"
	case *fsm.Duration:
		*(*time.Duration)(f), err = units.ParseDuration(text)
		want = "a duration such as 10m"
	case **int:
		return parseNew(f, text)
	case **float64:
		return parseNew(f, text)
	case **fsm.Duration:
		return parseNew(f, text)
	case *fsm.Restraint:
		if f.Rate, f.RatePercent = 0, 0; isPercent {
			return parseInto(&f.RatePercent, number)
		}
		return parseInto(&f.Rate, number)
	}
	if err != nil {
		return errors.New("the value must be " + want)
	}
	return nil
}

func parseNew[T any](field **T, text string) error {
	*field = new(T)
	return parseInto(*field, text)
}

// validate holds settings to the rules for a single group or policy.
func (s *study) validate(b *fsm.Basis) error {
	g := fsm.Group{Name: s.Group, Template: s.Group, MinSize: b.MinSize, MaxSize: b.MaxSize, Desired: b.MinSize, Scaling: b.Scaling}
	if err := g.Validate(); err != nil {
		return err
	}
	if b.Scaling.MaxHourlyCost > 0 && b.Price == 0 {
		return invalid("an hourly cost limit requires a price").WithHint("set one with --price")
	}
	for _, p := range b.Policies {
		if err := p.Validate(); err != nil {
			return err
		}
		if p.Schedule == nil {
			continue
		}
		if problems := policy.CheckSchedule(p.Schedule, s.report.From); len(problems) > 0 {
			return &fsm.Error{Kind: fsm.Invalid, Noun: "policy", Key: p.Name, Message: "is not valid", Fields: problems}
		}
	}
	return nil
}

func invalid(format string, args ...any) *fsm.Error {
	return fsm.Errorf(fsm.Invalid, "", "", format, args...)
}
