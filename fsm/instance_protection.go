package fsm

import "time"

// Protection prevents scale-in and rollouts from stopping an instance.
type Protection struct {
	// Until is when the protection expires; omitted if it lasts until it is removed.
	Until time.Time `json:"until,omitzero"`
}

// InForce reports whether there is a protection that has not ended at a time.
func (p *Protection) InForce(now time.Time) bool {
	return p != nil && (p.Until.IsZero() || now.Before(p.Until))
}

// ProtectInstance begins, replaces or ends the [Protection] of an instance. It is used from [LevelAutoscaling] on.
type ProtectInstance struct {
	Instance string `json:"instance"`
	Protect  bool   `json:"protect,omitempty"`
	// For is how long it lasts; 0 for no end.
	For Duration `json:"for,omitzero"`
}

// Name implements [Command].
func (ProtectInstance) Name() string { return "ProtectInstance" }

// Apply implements [Command]; its value is the [*Instance].
func (c ProtectInstance) Apply(tx *Tx) (any, error) {
	var f fieldErrors
	f.span("for", c.For, maxPeriod)
	if err := f.err("protection", c.Instance); err != nil {
		return nil, err
	}
	i, err := tx.Instances.Lookup(c.Instance)
	if err != nil {
		return nil, err
	}
	var p *Protection
	if c.Protect {
		if !i.State.Active() {
			return nil, Errorf(Conflict, "instance", i.ID, "is %s; it is too late to protect it", i.State)
		}
		if p = new(Protection); c.For > 0 {
			p.Until = tx.Meta.Time.Add(c.For.Std())
		}
	}
	return tx.edit(&tx.State.Instances, i, func(i *Instance) { i.Protection = p }), nil
}
