package fsm

import (
	"slices"
	"time"
)

// Web servers compare a file's modification time with that of a browser's copy. So whenever a group's traffic turns to an
// artifact, also in a rollback, the artifact gets a later date than those that it replaces. Nodes give that date to its files.

// dateArtifacts dates the artifacts that release to has and release from lacks. before is the state before the change.
// An artifact that some group runs keeps its date if that is late enough, so that a second group does not touch its files.
func (tx *Tx) dateArtifacts(before *State, from, to Release) {
	if tx.Level() < LevelDefaults {
		return
	}

	old, next := before.artifactsOf(from), tx.artifactsOf(to)
	earliest := tx.dateAfter(without(old, next))
	for _, digest := range without(next, old) {
		a, exists := tx.Artifacts.Get(digest)
		if !exists {
			continue
		}

		isLateEnough := !a.DatedAt.IsZero() && !a.DatedAt.Before(earliest) && before.runsArtifact(digest)
		date := slices.MaxFunc([]time.Time{tx.wholeSecond(), earliest, a.DatedAt}, time.Time.Compare)
		if !isLateEnough && !date.Equal(a.DatedAt) {
			tx.edit(&tx.State.Artifacts, a, func(a *Artifact) { a.DatedAt = date })
		}
	}
}

// wholeSecond returns the entry's time as precisely as an HTTP date has it.
func (tx *Tx) wholeSecond() time.Time { return tx.Meta.Time.Truncate(time.Second) }

// dateAfter returns the earliest date that is later than the files of some artifacts; zero for none.
// Files without a date have the time of their unpacking, which may be now.
func (tx *Tx) dateAfter(digests []string) (earliest time.Time) {
	for _, digest := range digests {
		date := tx.wholeSecond()
		if a, exists := tx.Artifacts.Get(digest); exists && !a.DatedAt.IsZero() {
			date = a.DatedAt
		}
		if !earliest.After(date) {
			earliest = date.Add(time.Second)
		}
	}
	return earliest
}

// dateRolloutEnd dates the version that has all traffic when a rollout ends. The other one may have got a later date
// meanwhile, from this rollout or from another group.
func (tx *Tx) dateRolloutEnd(r *Rollout, to RolloutState) {
	switch to {
	case RolloutSucceeded:
		tx.dateArtifacts(tx.State, r.From, r.To)
	case RolloutFailed, RolloutRolledBack:
		tx.dateArtifacts(tx.State, r.To, r.From)
	}
}

// dateRestoredArtifacts dates what the restored groups run, after what their namesakes have run.
func (tx *Tx) dateRestoredArtifacts(live *State) {
	for _, g := range collect(tx.Groups.All()) {
		var from Release
		if old, exists := live.Groups.Get(g.Name); exists {
			from = old.Release()
		}
		tx.dateArtifacts(live, from, g.Release())
	}
}

// artifactsOf returns the launch artifacts of a release; none if its version does not exist.
func (s *State) artifactsOf(r Release) []string {
	t, err := s.TemplateAt(r.Template, r.Version)
	if err != nil {
		return nil
	}
	return t.LaunchArtifacts()
}

// runsArtifact reports whether the release of some group has an artifact.
func (s *State) runsArtifact(digest string) bool {
	for _, g := range s.Groups.All() {
		if slices.Contains(s.artifactsOf(g.Release()), digest) {
			return true
		}
	}
	return false
}

// without returns the digests that are not among others.
func without(digests, others []string) []string {
	return slices.DeleteFunc(slices.Clone(digests), func(digest string) bool { return slices.Contains(others, digest) })
}
