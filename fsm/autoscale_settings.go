package fsm

import "time"

// MaxWindow is the longest window of a [Restraint].
const MaxWindow = time.Hour

// Scaling limits how policies resize a group.
type Scaling struct {
	// Grow limits scaling out.
	Grow Restraint `json:"grow,omitzero"`
	// Shrink limits scaling in.
	Shrink Restraint `json:"shrink,omitzero"`
	// MaxHourlyCost caps the group's size at this cost per hour, based on the template's pricePerHour; 0 means no
	// limit.
	MaxHourlyCost float64 `json:"maxHourlyCost,omitempty"`
}

// Restraint limits scaling in one direction. Omitted fields use their defaults.
type Restraint struct {
	// Window is the stabilization window: how long a change must be needed continuously before it is made. For
	// scaling in, the default follows the instances' startup time, from 1m to 10m30s.
	Window *Duration `json:"window,omitempty"`
	// Cooldown is the minimum time before the next change. For scaling out, it starts at the last scale-out by a
	// policy; for scaling in, at the last size change of any kind.
	Cooldown *Duration `json:"cooldown,omitempty"`
	// Rate is the maximum change per minute, in instances. The larger of Rate and RatePercent applies; if neither is
	// set, there is no limit.
	Rate int `json:"rate,omitempty"`
	// RatePercent is the maximum change per minute, as a percentage of the group's size.
	RatePercent int `json:"ratePercent,omitempty"`
	// Tolerance is the percentage by which the load must cross the boundary to another size before the group is
	// resized.
	Tolerance *float64 `json:"tolerance,omitempty"`
}

// HasRate reports whether the rate is limited.
func (r *Restraint) HasRate() bool { return r.Rate > 0 || r.RatePercent > 0 }

func (s *Scaling) validate(f *fieldErrors) {
	s.Grow.validate(f, "scaling.grow.")
	s.Shrink.validate(f, "scaling.shrink.")
	f.check(finite(s.MaxHourlyCost) && s.MaxHourlyCost >= 0, "scaling.maxHourlyCost", "must be above 0, or 0 for no limit")
}

func (r *Restraint) validate(f *fieldErrors, prefix string) {
	f.span(prefix+"window", valueOr(r.Window, 0), MaxWindow)
	f.span(prefix+"cooldown", valueOr(r.Cooldown, 0), 24*time.Hour)
	f.check(r.Rate >= 0 && r.Rate <= maxGroupSize, prefix+"rate", "must be between 0 and %d", maxGroupSize)
	f.check(r.RatePercent >= 0 && r.RatePercent <= maxGroupSize, prefix+"ratePercent", "must be between 0 and %d", maxGroupSize)
	tolerance := valueOr(r.Tolerance, 0)
	f.check(tolerance >= 0 && tolerance <= 100, prefix+"tolerance", "must be between 0 and 100 percent")
}

// Affords is how many instances MaxHourlyCost pays for at a price.
func (s *Scaling) Affords(price float64) int {
	if s.MaxHourlyCost == 0 || price == 0 {
		return maxGroupSize
	}
	return int(min(s.MaxHourlyCost/price+1e-9, maxGroupSize)) // 0.3/0.1 is a little less than 3
}

// PriceOf is what one instance of a group costs in an hour; 0 if its template does not say.
func (s *State) PriceOf(g *Group) float64 {
	t, err := s.TemplateAt(g.Template, g.Version)
	if err != nil {
		return 0
	}
	return t.PricePerHour
}

// checkCost refuses a limit of cost that cannot be computed or kept.
func (tx *Tx) checkCost(g *Group) error {
	if g.Scaling.MaxHourlyCost == 0 {
		return nil
	}
	var f fieldErrors
	price, least := tx.PriceOf(g), max(g.MinSize, 1)
	f.check(price > 0, "scaling.maxHourlyCost", "needs a pricePerHour (--price), which template %s v%d does not have", g.Template, g.Version)
	f.check(g.Scaling.Affords(price) >= least, "scaling.maxHourlyCost", "does not pay for a size of %d at %v an hour for each instance", least, price)
	return f.err("group", g.Name)
}

// putPolicySet gives a group policies on one metric, unless they could never scale it.
func (tx *Tx) putPolicySet(g *Group, set []Policy) error {
	switch metric := set[0].Metric; {
	case g.EveryNode:
		return g.checkScalable()
	case g.MinSize == g.MaxSize:
		return Errorf(Invalid, "group", g.Name, "cannot scale: minSize and maxSize are both %d", g.MinSize).WithHint("name a larger maximum with --max")
	case g.Service != nil || !IsBuiltin(metric):
	case metric != "cpu" && metric != "memory":
		return Errorf(Invalid, "group", g.Name, "has no route, so nobody measures %s", metric).WithHint("add --route")
	case g.MinSize == 0:
		return Errorf(Invalid, "group", g.Name, "could not leave size 0, where it has no %s", metric).WithHint("add --min 1, or --route, so that a request wakes it")
	}
	created := tx.created
	for _, p := range set {
		if old, ok := tx.Policies.Get(p.Group + "/" + p.Name); ok && old.Type == p.Type && old.Metric == p.Metric {
			target := p.Target
			p = *old
			p.Target = target
		}
		if _, err := (PutPolicy{Policy: p}).Apply(tx); err != nil {
			return err
		}
	}
	tx.created = created
	return nil
}
