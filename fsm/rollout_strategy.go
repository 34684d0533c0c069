package fsm

import (
	"slices"
	"time"
)

// Update is a group's rollout strategy.
type Update struct {
	// MaxSurge is the number of instances that may run above the desired size, even beyond maxSize, in a rollout
	// or a node drain. The default is a quarter of the size, and at least 1. With 0, an instance counts until it has
	// terminated, so a group of one stops before it starts; that is the default for a group that runs on every node.
	MaxSurge *int `json:"maxSurge,omitempty"`
	// MaxUnavailable is how many old instances may stop before their replacements serve.
	MaxUnavailable int `json:"maxUnavailable,omitempty"`
	// Bake is how long a new instance must be healthy before an old one stops; 10s by default, and then later bakes may overlap.
	Bake *Duration `json:"bake,omitempty"`
	// Deadline is how long a rollout may make no progress, in addition to Bake, before it is marked stalled; 10m by
	// default.
	Deadline Duration `json:"deadline,omitzero"`
	// AutoRollback rolls back a failed version automatically; true by default. If it is false, the old version
	// does not start on a volume on which the new one has been launched, unless both allow an overlap.
	AutoRollback *bool `json:"autoRollback,omitempty"`
	// Canary lists increasing traffic percentages, up to 50, at which the new version is compared with the old one
	// before replacing it. A final step of 100 is optional.
	Canary []int `json:"canary,omitempty"`
	// CanaryTime is the minimum duration of each canary step; 2m by default.
	CanaryTime Duration `json:"canaryTime,omitzero"`
	// BlueGreen starts all new instances, and then switches all traffic at once.
	BlueGreen bool `json:"blueGreen,omitempty"`
	// Keep is how long the old instances keep running after a blue/green switch; 5m by default.
	Keep *Duration `json:"keep,omitempty"`
	// Watch is how long a new version's traffic is watched after its rollout has succeeded; 5m by default, 0 for no
	// watch.
	Watch *Duration `json:"watch,omitempty"`
}

// UsesStages reports whether a field is set that needs [LevelCanaries].
func (u Update) UsesStages() bool {
	return len(u.Canary) > 0 || u.CanaryTime != 0 || u.BlueGreen || u.Keep != nil
}

// shares returns the stages of a rollout to another version.
func (u Update) shares() (list []int) {
	list = append(list, u.canarySteps()...)
	if u.BlueGreen {
		list = append(list, AllTraffic)
	}
	return list
}

func (u Update) canarySteps() []int {
	if n := len(u.Canary); n > 1 && u.Canary[n-1] == AllTraffic {
		return u.Canary[:n-1]
	}
	return u.Canary
}

// StageTime is how long the stage with a share lasts at least.
func (u Update) StageTime(share int) time.Duration {
	if share == AllTraffic {
		return valueOr(u.Keep, Duration(5*time.Minute)).Std()
	}
	return u.CanaryTime.Or(2 * time.Minute).Std()
}

// Surge is how many instances may run above a size.
func (u Update) Surge(size int) int { return valueOr(u.MaxSurge, max(1, size/4)) }

// BakeOrDefault is how long a new instance must be healthy.
func (u Update) BakeOrDefault() time.Duration { return valueOr(u.Bake, Duration(10*time.Second)).Std() }

// DeadlineOrDefault is how long a rollout may make no progress.
func (u Update) DeadlineOrDefault() time.Duration { return u.Deadline.Or(10 * time.Minute).Std() }

// WatchOrDefault is how long a version is watched after its rollout has succeeded.
func (u Update) WatchOrDefault() time.Duration {
	return valueOr(u.Watch, Duration(5*time.Minute)).Std()
}

// RollsBack reports whether a failed version is taken back automatically.
func (u Update) RollsBack() bool { return valueOr(u.AutoRollback, true) }

func (u Update) validate(f *fieldErrors) {
	surge := u.Surge(0)
	f.check(surge >= 0 && surge <= maxGroupSize, "update.maxSurge", "must be between 0 and %d", maxGroupSize)
	f.check(u.MaxUnavailable >= 0 && u.MaxUnavailable <= maxGroupSize, "update.maxUnavailable", "must be between 0 and %d", maxGroupSize)
	f.check(surge != 0 || u.MaxUnavailable != 0, "update.maxSurge", "cannot be 0 with maxUnavailable 0: no instance could be replaced")
	f.span("update.bake", Duration(u.BakeOrDefault()), time.Hour)
	f.span("update.deadline", u.Deadline, 24*time.Hour)
	f.span("update.canaryTime", u.CanaryTime, 24*time.Hour)
	f.span("update.watch", valueOr(u.Watch, 0), 24*time.Hour)
	f.span("update.keep", valueOr(u.Keep, 0), 7*24*time.Hour)
	if steps := u.canarySteps(); len(steps) > 0 {
		f.check(len(steps) <= maxCanarySteps, "update.canary", "has %d steps, at most %d are allowed", len(steps), maxCanarySteps)
		f.check(slices.IsSorted(steps) && len(slices.Compact(slices.Clone(steps))) == len(steps), "update.canary", "must rise from step to step")
		f.check(slices.Min(steps) >= 1 && slices.Max(steps) <= maxCanaryShare, "update.canary",
			"must have steps from 1 to %d percent: the old instances to compare with get the same share", maxCanaryShare)
	}
}

func valueOr[T any](p *T, def T) T {
	if p == nil {
		return def
	}
	return *p
}
