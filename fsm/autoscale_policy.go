package fsm

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"time"
)

// PolicyType is the kind of a policy.
type PolicyType string

// The types of policies.
const (
	// PolicyStep changes the size by an adjustment when a metric is beyond a threshold.
	PolicyStep PolicyType = "step"
	// PolicyTarget needs as many instances as carry the present load.
	PolicyTarget PolicyType = "target"
	// PolicyPredictive needs as many as carry the load that it expects.
	PolicyPredictive PolicyType = "predictive"
	// PolicySchedule sets a floor or a ceiling at certain times.
	PolicySchedule PolicyType = "schedule"
)

// PolicyMode says whether a policy is applied.
type PolicyMode string

// The modes of a policy. One in shadow is never applied, but tells what it would do.
const (
	ModeOn     PolicyMode = "on"
	ModeOff    PolicyMode = "off"
	ModeShadow PolicyMode = "shadow"
)

// Operator compares a metric with a threshold.
type Operator string

// The operators.
const (
	Greater      Operator = "greater"
	Less         Operator = "less"
	GreaterEqual Operator = "greater_equal"
	LessEqual    Operator = "less_equal"
)

// Holds reports whether value stands in the relation to threshold.
func (o Operator) Holds(value, threshold float64) bool {
	switch o {
	case Greater:
		return value > threshold
	case Less:
		return value < threshold
	case GreaterEqual:
		return value >= threshold
	case LessEqual:
		return value <= threshold
	}
	return false
}

// Directions and adjustment types of a step policy.
const (
	Up         = "up"
	Down       = "down"
	Absolute   = "absolute"
	Percentage = "percentage"
)

// Metric is a metric that the cluster measures itself.
type Metric struct{ Name, Unit string }

// BuiltinMetrics are recorded for every group that has a policy, whether or
// not a policy uses them.
func BuiltinMetrics() []Metric {
	return []Metric{
		{"cpu", "% of the template's CPU"}, {"memory", "% of the template's memory"},
		{"requests", "a second"}, {"inflight", "requests being answered"}, {"responseTime", "ms"},
		{"waiting", "requests that wait"},
	}
}

// IsBuiltin reports whether the cluster measures a metric itself.
func IsBuiltin(metric string) bool {
	return slices.ContainsFunc(BuiltinMetrics(), func(m Metric) bool { return m.Name == metric })
}

// Policy proposes a desired size for a group. A step policy proposes its adjustment once the metric has breached
// the threshold for EvaluationPeriods consecutive evaluations and the cooldown has elapsed.
type Policy struct {
	Group string `json:"group"`
	Name  string `json:"name"`
	// Type is "step" (the default), "target", "predictive" or "schedule".
	Type PolicyType `json:"type,omitempty"`
	// Mode is "on" (the default), "off" or "shadow".
	Mode PolicyMode `json:"mode,omitempty"`
	// Metric is the name of a built-in or pushed metric, or a name for the result of Query or Formula. Policies of
	// type step use the mean across healthy instances; the others use the sum.
	Metric string `json:"metric,omitempty"`
	// Query is a Prometheus query that returns the metric, as a single value for the group.
	Query string `json:"query,omitempty"`
	// QueryInterval is the time between two runs of Query, at most 10m. By default it runs for every evaluation.
	QueryInterval Duration `json:"queryInterval,omitzero"`
	// QueryTimeout is how long Query may take, at most 1m; 1s by default.
	QueryTimeout Duration `json:"queryTimeout,omitzero"`
	// Formula is an expression that computes the metric from other metrics, as a single value for the group.
	Formula string `json:"formula,omitempty"`
	// Fallback is the size to propose while the metric is missing.
	Fallback *Fallback `json:"fallback,omitempty"`

	// Target is the target value of the metric per instance.
	Target float64 `json:"target,omitempty"`
	// Above is the percentage of the time that a predictive policy lets the load be above capacity; 1 by default.
	Above float64 `json:"above,omitempty"`
	// Schedule is the recurring period and size limits of a schedule policy.
	Schedule *Schedule `json:"schedule,omitempty"`

	// Operator is the comparison between the metric and Threshold.
	Operator Operator `json:"operator,omitempty"`
	// Threshold is the value that the metric is compared with.
	Threshold float64 `json:"threshold"`
	// EvaluationPeriods is the number of consecutive evaluations that must breach the threshold, or of samples if
	// a custom metric arrives less often. If omitted, a new policy gets 2 and an existing one keeps its value.
	EvaluationPeriods int `json:"evaluationPeriods,omitempty"`
	// Direction is "up" or "down".
	Direction string `json:"direction,omitempty"`
	// Adjustment is a number of instances, or a percentage of the desired size (rounded away from the current size,
	// and at least one instance).
	Adjustment int `json:"adjustment,omitempty"`
	// Steps are larger adjustments for values further beyond the threshold.
	Steps []Step `json:"steps,omitempty"`
	// AdjustmentType is "absolute" (the default) or "percentage".
	AdjustmentType string `json:"adjustmentType,omitempty"`
	// Cooldown is how long the policy waits before resizing the group again; 5m by default. For scaling out, it starts
	// at the policy's own last change; for scaling in, at the group's last size change from any source.
	Cooldown Duration `json:"cooldown,omitzero"`
	// Enabled disables the policy if false, regardless of Mode.
	Enabled *bool `json:"enabled,omitempty"`

	// LastTriggeredAt is when the policy last resized the group, or proposed scaling out together with the policy that
	// did. It persists across leader changes.
	LastTriggeredAt time.Time `json:"lastTriggeredAt,omitzero"`
	Revision        uint64    `json:"revision"`
}

// Step is a further threshold of a step policy, with its own adjustment.
type Step struct {
	// Threshold is the metric value beyond which this step applies.
	Threshold float64 `json:"threshold"`
	// Adjustment replaces the policy's adjustment when this step applies.
	Adjustment int `json:"adjustment"`
}

// Fallback is the size to propose while a metric is missing.
type Fallback struct {
	// Size is the number of instances to propose.
	Size int `json:"size"`
	// After is how long the metric must be missing before the fallback applies; 5m by default.
	After Duration `json:"after,omitzero"`
}

// AfterOrDefault is how long a metric must be missing.
func (f *Fallback) AfterOrDefault() time.Duration { return f.After.Or(5 * time.Minute).Std() }

// Schedule limits a group's size during a recurring period.
type Schedule struct {
	// Cron is a cron expression for the start of each period: minute, hour, day of month, month, day of week. A name
	// such as "@daily" is stored as its five fields.
	Cron string `json:"cron"`
	// TimeZone is the time zone of Cron, such as "Europe/Berlin"; UTC by default.
	TimeZone string `json:"timeZone,omitempty"`
	// Duration is how long a period lasts.
	Duration Duration `json:"duration"`
	// Floor is the minimum size during a period.
	Floor int `json:"floor,omitempty"`
	// Ceiling is the maximum size during a period.
	Ceiling *int `json:"ceiling,omitempty"`
}

var policyTable = tableSpec[Policy]{
	Name: TablePolicies, Noun: "policy",
	Key: func(p *Policy) string { return p.Group + "/" + p.Name },
}

var policyKind = declare(kindSpec[Policy]{
	name: KindPolicy, path: "/v1/groups/{group}/policies/{policy}", role: RoleOperator, level: LevelCanaries,
	status:   []string{"lastTriggeredAt", "revision"},
	volatile: []string{"lastTriggeredAt"},
	table:    &policyTable,
	rows:     func(s *State) *Table[Policy] { return &s.Policies },
	commands: []commandEntry{entry[PutPolicy](), entry[DeletePolicy]()},
	restore:  restoreRule{order: 11, merge: func(tx *Tx, _ *State) { tx.renewMemories() }},

	puts: func(c *ApplyDescriptions) []applyStep {
		return putsOf(c.Policies, func(p PutPolicy) string { return p.Policy.Group + "/" + p.Policy.Name })
	},
	deletion: func(key string) Command {
		group, name, _ := strings.Cut(key, "/")
		return DeletePolicy{Group: group, Policy: name}
	},
	export: exportPolicy,
})

func (p *Policy) revision() *uint64 { return &p.Revision }

// ModeInForce is the policy's mode, with Enabled taken into account.
func (p *Policy) ModeInForce() PolicyMode {
	if !valueOr(p.Enabled, true) {
		return ModeOff
	}
	return cmp.Or(p.Mode, ModeOn)
}

// On reports whether the policy is applied.
func (p *Policy) On() bool { return p.ModeInForce() == ModeOn }

// IsStep reports whether it is a step policy.
func (p *Policy) IsStep() bool { return p.Type == PolicyStep || p.Type == "" }

// TracksLoad reports whether the policy can tell how many instances are needed.
func (p *Policy) TracksLoad() bool { return p.Type == PolicyTarget || p.Type == PolicyPredictive }

// AboveOrDefault is the share of the time, from 0 to 1, that the load may be above capacity.
func (p *Policy) AboveOrDefault() float64 { return cmp.Or(p.Above, 1) / 100 }

// Level is the feature level that a valid policy needs.
func (p *Policy) Level() int {
	if p.QueryInterval != 0 || p.QueryTimeout != 0 {
		return LevelApplications
	}
	if p.IsStep() && p.Mode == "" && p.Query == "" && p.Formula == "" && p.Fallback == nil && len(p.Steps) == 0 {
		return LevelFirst
	}
	return LevelAutoscaling
}

// withDefaults fills in what the user left out.
func (p Policy) withDefaults() Policy {
	if p.IsStep() {
		p.Type, p.EvaluationPeriods, p.AdjustmentType = PolicyStep, cmp.Or(p.EvaluationPeriods, 1), cmp.Or(p.AdjustmentType, Absolute)
	}
	p.Enabled = new(valueOr(p.Enabled, true))
	return p
}

// PutPolicy creates or replaces a policy of a group.
type PutPolicy struct {
	Policy     Policy  `json:"policy"`
	IfRevision *uint64 `json:"ifRevision,omitempty"`
	// UsualCooldown is for a description that does not name a cooldown: it gets
	// [UsualCooldown]. A policy that has none keeps none, because its row, read
	// and put back, does not name one either. It counts from [LevelTruth] on.
	UsualCooldown bool `json:"usualCooldown,omitempty"`
}

// What a policy gets whose description does not say it. With less, one spike
// would change the size every few seconds.
const (
	UsualCooldown = Duration(5 * time.Minute)
	UsualPeriods  = 2
)

// Name implements [Command].
func (PutPolicy) Name() string { return "PutPolicy" }

// Apply implements [Command]; its value is the [*Policy].
func (c PutPolicy) Apply(tx *Tx) (any, error) {
	p := c.Policy.withDefaults()
	if err := p.Validate(); err != nil {
		return nil, err
	}
	if err := tx.checkPolicy(&p); err != nil {
		return nil, err
	}
	key := p.Group + "/" + p.Name
	old, exists := tx.Policies.Get(key)
	truth := tx.Level() >= LevelTruth
	var have uint64
	p.LastTriggeredAt = time.Time{}
	if exists {
		have, p.LastTriggeredAt = old.Revision, old.LastTriggeredAt
	} else if truth {
		p.LastTriggeredAt = tx.lastScaledBy(p.Group, p.Name)
	}
	wasStep := exists && old.IsStep()
	if truth && p.IsStep() && c.UsualCooldown && (!wasStep || old.Cooldown != 0) {
		p.Cooldown = UsualCooldown
	}
	if truth && p.IsStep() && c.Policy.EvaluationPeriods == 0 {
		p.EvaluationPeriods = UsualPeriods
		if wasStep {
			p.EvaluationPeriods = old.EvaluationPeriods
		}
	}
	if err := tx.checkRevision("policy", key, c.IfRevision, have); err != nil {
		return nil, err
	}
	if !exists && len(tx.Policies.Keys(p.Group+"/")) >= maxPolicies {
		return nil, Errorf(Exhausted, "group", p.Group, "has %d policies, the most that are allowed", maxPolicies)
	}
	if p.Revision = have; !reflect.DeepEqual(&p, old) {
		tx.endPeriod(old)
		tx.forgetFinding(&p)
	}
	tx.created = !exists
	return tx.put(&tx.State.Policies, &p), nil
}

// lastScaledBy is when a policy of this name last changed the group's size, so
// that one which is deleted and created again does not lose its cooldown.
func (tx *Tx) lastScaledBy(group, policy string) time.Time {
	for _, a := range tx.Activities.Backward(group + "/") {
		if a.Type == ActivityScaled && a.Policy == policy {
			return a.At
		}
	}
	return time.Time{}
}

// DeletePolicy removes a policy.
type DeletePolicy struct {
	Group      string  `json:"group"`
	Policy     string  `json:"policy"`
	IfRevision *uint64 `json:"ifRevision,omitempty"`
}

// Name implements [Command].
func (DeletePolicy) Name() string { return "DeletePolicy" }

// Apply implements [Command]; its value is the removed [*Policy].
func (c DeletePolicy) Apply(tx *Tx) (any, error) {
	key := c.Group + "/" + c.Policy
	p, err := tx.Policies.Lookup(key)
	if err != nil {
		return nil, err
	}
	if err := tx.checkRevision("policy", key, c.IfRevision, p.Revision); err != nil {
		return nil, err
	}
	tx.del(&tx.State.Policies, key)
	tx.del(&tx.State.Suspensions, key)
	tx.endPeriod(p)
	tx.forgetFinding(p)
	return p, nil
}
