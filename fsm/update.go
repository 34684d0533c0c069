package fsm

import "time"

// Update says how a group's rollouts replace its instances.
type Update struct {
	// MaxSurge is how many instances may run above the desired size, also above
	// maxSize. The default is a quarter of the size, and at least 1.
	MaxSurge *int `json:"maxSurge,omitempty"`
	// MaxUnavailable is how many old instances may stop before their replacements serve.
	MaxUnavailable int `json:"maxUnavailable,omitempty"`
	// Bake is how long a new instance must be healthy before an old one stops; 10s by default.
	Bake *Duration `json:"bake,omitempty"`
	// Deadline is how long a rollout may make no progress, on top of bake, before it is
	// called stalled; 10m by default.
	Deadline Duration `json:"deadline,omitzero"`
	// AutoRollback takes a failed version back without being asked; true by default.
	AutoRollback *bool `json:"autoRollback,omitempty"`
}

// Surge is how many instances may run above a size.
func (u Update) Surge(size int) int { return valueOr(u.MaxSurge, max(1, size/4)) }

// BakeOrDefault is how long a new instance must be healthy.
func (u Update) BakeOrDefault() time.Duration { return valueOr(u.Bake, Duration(10*time.Second)).Std() }

// DeadlineOrDefault is how long a rollout may make no progress.
func (u Update) DeadlineOrDefault() time.Duration { return u.Deadline.or(10 * time.Minute).Std() }

// RollsBack reports whether a failed version is taken back automatically.
func (u Update) RollsBack() bool { return valueOr(u.AutoRollback, true) }

func (u Update) validate(f *fieldErrors) {
	surge := u.Surge(0)
	f.check(surge >= 0 && surge <= maxGroupSize, "update.maxSurge", "must be between 0 and %d", maxGroupSize)
	f.check(u.MaxUnavailable >= 0 && u.MaxUnavailable <= maxGroupSize, "update.maxUnavailable", "must be between 0 and %d", maxGroupSize)
	f.check(surge != 0 || u.MaxUnavailable != 0, "update.maxSurge", "cannot be 0 with maxUnavailable 0: no instance could be replaced")
	f.span("update.bake", Duration(u.BakeOrDefault()), time.Hour)
	f.span("update.deadline", u.Deadline, 24*time.Hour)
}

func valueOr[T any](p *T, def T) T {
	if p == nil {
		return def
	}
	return *p
}
