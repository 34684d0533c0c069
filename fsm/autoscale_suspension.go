package fsm

import "time"

// Suspension keeps a policy, all policies of a group, or the whole autoscaler from changing sizes.
type Suspension struct {
	// Group is empty for all groups, Policy for all policies.
	Group  string `json:"group,omitempty"`
	Policy string `json:"policy,omitempty"`
	Reason string `json:"reason"`
	Actor  string `json:"actor,omitempty"`
	// Since is when the suspension began. Until is when it expires; omitted if it lasts until it is removed.
	Since    time.Time `json:"since"`
	Until    time.Time `json:"until,omitzero"`
	Revision uint64    `json:"revision"`
}

var suspensionTable = tableSpec[Suspension]{
	Name: TableSuspensions, Noun: "suspension",
	Key: func(s *Suspension) string { return s.Group + "/" + s.Policy },
}

func (s *Suspension) revision() *uint64 { return &s.Revision }

// InForce reports whether the suspension has not ended at a time.
func (s *Suspension) InForce(now time.Time) bool { return s.Until.IsZero() || now.Before(s.Until) }

// SuspendScaling begins or replaces a [Suspension].
type SuspendScaling struct {
	Group  string `json:"group,omitempty"`
	Policy string `json:"policy,omitempty"`
	Reason string `json:"reason"`
	// For is how long it lasts; 0 for no end.
	For Duration `json:"for,omitzero"`
}

// Name implements [Command].
func (SuspendScaling) Name() string { return "SuspendScaling" }

// Apply implements [Command]; its value is the [*Suspension].
func (c SuspendScaling) Apply(tx *Tx) (any, error) {
	var f fieldErrors
	f.check(c.Reason != "" && len(c.Reason) <= maxReason, "reason", "must tell others why, in at most %d bytes", maxReason)
	f.span("for", c.For, maxPeriod)
	if err := f.err("suspension", ""); err != nil {
		return nil, err
	}
	if err := tx.checkScope(c.Group, c.Policy); err != nil {
		return nil, err
	}
	s := &Suspension{Group: c.Group, Policy: c.Policy, Reason: c.Reason, Actor: tx.Actor, Since: tx.Meta.Time}
	if c.For > 0 {
		s.Until = s.Since.Add(c.For.Std())
	}
	return tx.put(&tx.State.Suspensions, s), nil
}

// checkScope refuses a group or policy that is named and does not exist.
func (tx *Tx) checkScope(group, policy string) (err error) {
	if group != "" {
		_, err = tx.Groups.Lookup(group)
	}
	if policy != "" && err == nil {
		_, err = tx.Policies.Lookup(group + "/" + policy)
	}
	return err
}

// ResumeScaling ends a [Suspension]. The row stays, so that [RecordRound] sees the change.
type ResumeScaling struct {
	Group  string `json:"group,omitempty"`
	Policy string `json:"policy,omitempty"`
}

// Name implements [Command].
func (ResumeScaling) Name() string { return "ResumeScaling" }

// Apply implements [Command]; its value is the [*Suspension].
func (c ResumeScaling) Apply(tx *Tx) (any, error) {
	if err := tx.checkScope(c.Group, c.Policy); err != nil {
		return nil, err
	}
	s, ok := tx.Suspensions.Get(c.Group + "/" + c.Policy)
	if !ok || !s.InForce(tx.Meta.Time) {
		return nil, Errorf(NotFound, "suspension", "", "of exactly this scope does not exist").WithHint("a wider one may be in force: paceline autoscaler suspensions")
	}
	return tx.edit(&tx.State.Suspensions, s, func(s *Suspension) { s.Until = tx.Meta.Time }), nil
}
