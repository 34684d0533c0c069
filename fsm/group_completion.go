package fsm

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// An instance of a group with mayComplete that exits with status 0 has done its work, and is not replaced (ADR 113).
// The rows of instances are forgotten, so the group keeps the count. The count belongs to one release: a new release
// starts at 0, which is how a completed group runs again.

// Completion counts the instances of one release that have exited with status 0, and are not replaced.
type Completion struct {
	// Release is the release of these instances. The count applies only while the group has this release.
	Release Release `json:"release"`
	// Count is the number of instances that have completed.
	Count int `json:"count"`
	// At is when the last of them completed.
	At time.Time `json:"at"`
}

// RanToCompletion is the outcome of a rollout that has succeeded because its instances, or its job's run, have completed.
const RanToCompletion = "it has completed"

// completedPrefix begins the reason of an instance that has completed.
const completedPrefix = "completed: "

// HasCompleted reports whether the instance has stopped because it has done its work.
func (i *Instance) HasCompleted() bool {
	return i.State == Stopped && strings.HasPrefix(i.Reason, completedPrefix)
}

// NumCompleted returns how many instances of the group's release have completed. It may exceed Desired.
func (g *Group) NumCompleted() int {
	if g.Completed.Release != g.Release() {
		return 0
	}
	return g.Completed.Count
}

// Wanted returns how many instances should be running: the desired size, less those that have completed.
func (g *Group) Wanted() int { return max(0, g.Desired-g.NumCompleted()) }

// HasCompleted reports whether a group with mayComplete has no work left. A job has none once the run of its newest
// version is done. A version that failed and was rolled back still counts as the newest, because its dependents wait for it.
func (s *State) HasCompleted(g *Group) bool {
	if !g.MayComplete {
		return false
	}
	if !s.isJob(g.Release()) {
		return g.NumCompleted() > 0 && g.Wanted() == 0
	}
	return s.ActiveRollout(g.Name) == nil && s.failedRunOf(Dependency{Group: g.Name, Until: UntilCompleted}, &Rollout{}) == ""
}

// Completions returns the count that users see: the group's completed instances, or 1 for a job that has completed.
func (s *State) Completions(g *Group) int {
	if s.HasCompleted(g) && s.isJob(g.Release()) {
		return 1
	}
	return g.NumCompleted()
}

func (s *State) isJob(r Release) bool {
	t, err := s.TemplateAt(r.Template, r.Version)
	return err == nil && t.IsJob()
}

// countsCompletions reports whether the group's settings let instances complete. A group that scales must start an
// instance when it grows, and a member of a set must run for the other members' sake.
func (g *Group) countsCompletions() bool {
	return g.MayComplete && g.MinSize == g.MaxSize && g.Set == ""
}

// CanComplete reports whether an instance would complete if it exited with status 0 now.
func (s *State) CanComplete(i *Instance) bool {
	g, err := s.livingGroup(i.Group)
	if err != nil || !g.countsCompletions() {
		return false
	}

	hasStarted := i.State == Starting || i.State == Running
	if !hasStarted || i.IsControl() || i.Loading { // the command that loads a dump may shut the server down
		return false
	}

	if r := s.ActiveRollout(g.Name); r != nil && len(r.Shares) > 0 {
		return false
	}

	// A site's new version that only prints its usage has failed, and must not take the place of the one that serves.
	return g.Service == nil || g.NumCompleted() > 0 || !s.replacesServer(g)
}

// replacesServer reports whether a group is moving to a new version from one that has not wholly completed.
func (s *State) replacesServer(g *Group) bool {
	r := s.forwardRollout(g.Name)
	if r == nil || r.From.IsZero() {
		return false
	}
	return r.From != g.Completed.Release || g.Completed.Count < g.Desired
}

// complete stops an instance for which [State.CanComplete] holds, and counts it. fill copies the rest of its report.
func (tx *Tx) complete(i *Instance, reason string, fill func(*Instance)) {
	cause := completedPrefix + reason
	cause = cause[:min(len(cause), maxReason)]

	if i.State == Running {
		i, _ = tx.step(i, Stopping, cause, nil) // the transition table allows both steps
	}
	i, _ = tx.step(i, Stopped, cause, fill)
	tx.record(i.Group, Activity{Type: ActivityCompleted, Count: 1, Instances: []string{i.ID}, Cause: reason})
	tx.markStarted(i.Group, i.Release()) // the node may have merged the report of its start into this one
	tx.endWatch(i.Group, "an instance has completed", Release{})

	g, _ := tx.Groups.Get(i.Group)
	next := Completion{Release: i.Release(), Count: 1, At: tx.Meta.Time}
	switch {
	case g.Completed.Release == next.Release:
		next.Count += g.Completed.Count
	case g.NumCompleted() > 0: // an old instance must not erase the count of the group's release
		return
	}
	tx.edit(&tx.State.Groups, g, func(g *Group) { g.Completed = next })
}

// dropOldCompletion forgets the count of a release that another has replaced for good. A later rollback returns to that
// very release, and would otherwise stop the group's instances and start none.
func (tx *Tx) dropOldCompletion(g *Group) {
	if g.Completed.Count > 0 && g.NumCompleted() == 0 {
		tx.edit(&tx.State.Groups, g, func(g *Group) { g.Completed = Completion{} })
	}
}

// runAgain begins a rollout of the version that a completed group has. Like a group's first rollout it has no release
// to roll back to, so it waits for startAfter, and no old release runs beside it.
func (tx *Tx) runAgain(g *Group, reason string) *Rollout {
	previous := tx.previous(g.Name, g.Release())
	r := tx.beginRollout(g, Rollout{To: g.Release(), Reason: reason})

	run := 0
	if t, err := tx.TemplateAt(g.Template, g.Version); err == nil && t.IsJob() {
		run = tx.addRun(Run{Group: g.Name, Release: r.To, RunSpec: *t.RunFirst, First: true}).ID
	}

	r = tx.edit(&tx.State.Rollouts, r, func(r *Rollout) { r.Previous, r.Run = previous, run })
	tx.giveRelease(g, r.To)
	return r
}

// completionOf says how far its completion meets a dependency on a group. If isDecided is false, the group's running
// instances decide. Otherwise lack is what the group has yet to do, or "".
func (s *State) completionOf(g *Group, until string) (lack string, isDecided bool) {
	if until != UntilCompleted {
		return "", g.NumCompleted() > 0
	}

	t, err := s.TemplateAt(g.Template, g.Version)
	switch {
	case !g.MayComplete || err != nil || t.RunFirst != nil:
		return "", false
	case s.HasCompleted(g):
		return "", true
	}
	return fmt.Sprintf("group %s has not completed yet", g.Name), true
}

// lackBeforeRepeat says what a group that repeats completed work still waits for, or returns "". Such a group waits for
// its indirect dependencies too, and no old version of them will do: it would fill the database that is being replaced.
func (s *State) lackBeforeRepeat(g *Group) string {
	r := s.ActiveRollout(g.Name)
	isRepeat := !r.IsFirst() && (r.From.IsZero() || r.From == g.Completed.Release)
	if !g.MayComplete || !isRepeat {
		return ""
	}

	dependencies := slices.Clone(g.StartAfter)
	for _, name := range s.allDependencies(g) {
		other, _ := s.Groups.Get(name)
		dependencies = append(dependencies, other.StartAfter...)
	}

	for _, d := range dependencies {
		if lack := s.lackOfVersion(d, false); lack != "" {
			return lack
		}
	}
	return ""
}
