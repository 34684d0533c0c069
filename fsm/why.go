package fsm

import "time"

// Why explains the desired size of a group. It is worked out for a reader, and is no row of the state.
type Why struct {
	Group string `json:"group"`
	// Desired is the size now.
	Desired int `json:"desired"`
	// At is the time of the newest evaluation; absent before the first.
	At time.Time `json:"at,omitzero"`
	// Summary is the outcome in a few words.
	Summary string `json:"summary"`
	// Policies has what each policy made of that evaluation.
	Policies []PolicyStatus `json:"policies"`
	// Held lists the restraints and limits that keep the size from the need.
	Held []string `json:"held,omitempty"`
	// Next lists what would change the size.
	Next []string `json:"next,omitempty"`
}

// PolicyStatus is one policy's part of a [Why].
type PolicyStatus struct {
	Policy string `json:"policy"`
	// Mode is "on", "off" or "shadow".
	Mode    PolicyMode `json:"mode"`
	Verdict Verdict    `json:"verdict,omitempty"`
	// Size is what it proposes, or would propose if it were not in shadow.
	Size *int `json:"size,omitempty"`
	// Reason is a sentence for a human.
	Reason string `json:"reason"`
	// CooldownLeft is how long a cooldown still keeps it from acting, in either direction.
	CooldownLeft Duration `json:"cooldownLeft,omitzero"`
}
