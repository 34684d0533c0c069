package fsm

import "time"

// Why explains a group's desired size. It is computed on request and not stored.
type Why struct {
	Group string `json:"group"`
	// Desired is the current desired size.
	Desired int `json:"desired"`
	// Healthy is the number of healthy instances.
	Healthy *int `json:"healthy,omitempty"`
	// At is the time of the newest evaluation; absent before the first.
	At time.Time `json:"at,omitzero"`
	// Summary is the outcome in a few words.
	Summary string `json:"summary"`
	// Policies lists each policy's result in the latest evaluation.
	Policies []PolicyStatus `json:"policies"`
	// Blocked lists what keeps the group below its desired size: instances that fit on no node, failing launches and
	// failing health checks.
	Blocked []string `json:"blocked,omitempty"`
	// Overload says what is being done about requests that keep waiting or timing out.
	Overload string `json:"overload,omitempty"`
	// NotCounted names the requests that are no load, because the service's limits refuse them at any size.
	NotCounted string `json:"notCounted,omitempty"`
	// Learned lists what the policies remember from earlier load, and how it raises the size.
	Learned []string `json:"learned,omitempty"`
	// Held lists the scaling limits that keep the group from its required size.
	Held []string `json:"held,omitempty"`
	// Next lists what would change the size.
	Next []string `json:"next,omitempty"`
}

// PolicyStatus is one policy's result in the latest evaluation.
type PolicyStatus struct {
	Policy string `json:"policy"`
	// Mode is "on", "off" or "shadow".
	Mode    PolicyMode `json:"mode"`
	Verdict Verdict    `json:"verdict,omitempty"`
	// Size is the size that the policy proposes, or would propose if it were not in shadow mode.
	Size *int `json:"size,omitempty"`
	// Reason is a human-readable explanation.
	Reason string `json:"reason"`
	// CooldownLeft is the remaining cooldown, in either direction.
	CooldownLeft Duration `json:"cooldownLeft,omitzero"`
}
