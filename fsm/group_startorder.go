package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Dependency is a group that another one waits for before it starts a new version.
type Dependency struct {
	// Group is the group to wait for.
	Group string `json:"group"`
	// Until is what its current version must have reached: "started" (an instance runs), "healthy" (one passes its
	// check; the default) or "completed" (its runFirst is done, or else its instances have completed).
	Until string `json:"until,omitempty"`
}

// The values of [Dependency].Until.
const (
	UntilStarted   = "started"
	UntilHealthy   = "healthy"
	UntilCompleted = "completed"
)

const maxDependencies = 64

func (g *Group) validateStartAfter(f *fieldErrors) {
	if len(g.StartAfter) > maxDependencies {
		f.add("startAfter", "has %d entries, at most %d are allowed", len(g.StartAfter), maxDependencies)
		return
	}

	for k, d := range g.StartAfter {
		field := fmt.Sprintf("startAfter.%d", k)
		f.check(ValidName(d.Group), field+".group", "must be the name of a group")
		f.check(d.Group != g.Name, field+".group", "is the group itself")
		f.check(!hasDependency(g.StartAfter[:k], d.Group), field+".group", "is named twice")
		f.check(slices.Contains([]string{"", UntilStarted, UntilHealthy, UntilCompleted}, d.Until), field+".until", "must be started, healthy or completed")
	}
}

func hasDependency(list []Dependency, group string) bool {
	return slices.ContainsFunc(list, func(d Dependency) bool { return d.Group == group })
}

// IsJob reports whether the template only runs its own command, once for each version.
func (t *Template) IsJob() bool { return t.RunFirst != nil && t.RunFirst.OwnCommand }

// checkJob refuses instances of a job: its run is the same program, and could not share their volumes.
func checkJob(g *Group, t *Template) error {
	if !t.IsJob() || (g.MaxSize == 0 && !g.EveryNode) {
		return nil
	}
	return Errorf(Invalid, "group", g.Name, "must have maxSize 0, because %s v%d has runFirst.ownCommand", t.Name, t.Version).
		WithHint("for a group with instances, name the command in runFirst.command")
}

// checkStartAfter refuses a cycle, and a new dependency that does not exist or that the caller's token does not cover.
// old is nil for a new group.
func (tx *Tx) checkStartAfter(g, old *Group) error {
	for _, d := range g.StartAfter {
		if old != nil && hasDependency(old.StartAfter, d.Group) {
			continue
		}
		if err := tx.mayTouch("group", d.Group); err != nil {
			return err
		}
		if _, err := tx.livingGroup(d.Group); err != nil && !tx.pending[Ref{KindGroup, d.Group}] {
			return Errorf(NotFound, "group", d.Group, "does not exist; group %q cannot start after it", g.Name).
				WithHint("create it first, or remove it from startAfter")
		}
	}

	return tx.checkNoCycle(g)
}

// checkNoCycle refuses a group that would wait for itself, or make the owner of its volumes do so: a guest starts after that.
func (tx *Tx) checkNoCycle(g *Group) error {
	written := func(name string) *Group {
		other, err := tx.livingGroup(name)
		switch {
		case name == g.Name:
			return g
		case err != nil || tx.pending[Ref{KindGroup, name}]: // an apply checks it when it writes it
			return &Group{}
		}
		return other
	}
	owners := func(name string) []string { return tx.volumeOwnersOf(written(name).Release()) }

	for _, first := range reachable([]string{g.Name}, owners) {
		cycle := findPath(first, first, func(name string) []string {
			if name == first { // volumes alone may be shared both ways
				return written(name).dependencies()
			}
			return append(written(name).dependencies(), owners(name)...)
		})
		if cycle != nil {
			return Errorf(Conflict, "group", first, "would wait for itself: %s", strings.Join(cycle, " → ")).
				WithHint("remove one of them from startAfter; a group also waits for the owners of its volumes")
		}
	}
	return nil
}

// volumeOwnersOf lists the groups whose volumes a release mounts.
func (s *State) volumeOwnersOf(r Release) []string {
	t, err := s.TemplateAt(r.Template, r.Version)
	if err != nil {
		return nil
	}
	return t.VolumeOwners()
}

func (g *Group) dependencies() (names []string) {
	for _, d := range g.StartAfter {
		names = append(names, d.Group)
	}
	return names
}

// findPath returns a way of at least one step between two groups, with both ends, or nil.
func findPath(from, to string, next func(group string) []string) []string {
	seen := map[string]bool{}

	var walk func(path []string) []string
	walk = func(path []string) []string {
		for _, name := range next(path[len(path)-1]) {
			if name == to {
				return append(path, name)
			}
			if seen[name] {
				continue
			}

			seen[name] = true
			if found := walk(append(path, name)); found != nil {
				return found
			}
		}
		return nil
	}
	return walk([]string{from})
}

// AwaitedGroup says which group of its startAfter keeps a group from beginning a new version, or returns "". Once the
// version has an instance, nothing does: repairs must not depend on other groups.
func (s *State) AwaitedGroup(g *Group) string {
	if len(g.StartAfter) == 0 || !s.awaitsFirstLaunch(g) {
		return ""
	}

	for _, d := range g.StartAfter {
		if lack := cmp.Or(s.lackOf(d), s.failedRunOf(d, s.ActiveRollout(g.Name))); lack != "" {
			return lack
		}
	}

	// A group between this one and a migration may have no new version, and so not wait for it.
	for _, name := range s.allDependencies(g) {
		if lack := cmp.Or(s.pendingRunOf(name), s.failedRunOf(Dependency{Group: name}, s.ActiveRollout(g.Name))); lack != "" {
			return lack
		}
	}
	return s.lackBeforeRepeat(g)
}

// allDependencies lists the living groups that a group starts after, directly or through others.
func (s *State) allDependencies(g *Group) []string {
	isGone := func(name string) bool { _, err := s.livingGroup(name); return err != nil }
	return reachable(slices.DeleteFunc(g.dependencies(), isGone), func(name string) []string {
		other, _ := s.Groups.Get(name)
		return slices.DeleteFunc(other.dependencies(), isGone)
	})
}

// pendingRunOf names the runFirst that a group's rollout waits for, or returns "".
func (s *State) pendingRunOf(group string) string {
	if r := s.AwaitedRun(group); r != nil {
		return fmt.Sprintf("%s of group %s is not done", r.Title(), group)
	}
	return ""
}

// AwaitedLink says which linked group a group's runFirst should wait for, or returns "". Groups that wait for this one,
// however indirectly, do not count.
func (s *State) AwaitedLink(g *Group) string {
	for _, linked := range s.linksOf(g.Release()) {
		lack := s.lackOf(Dependency{Group: linked})
		if lack != "" && linked != g.Name && findPath(linked, g.Name, s.mayWaitFor) == nil {
			return lack
		}
	}
	return ""
}

// linksOf lists the groups that a release links.
func (s *State) linksOf(r Release) (names []string) {
	t, err := s.TemplateAt(r.Template, r.Version)
	if err != nil {
		return nil
	}

	for _, l := range t.Links {
		names = append(names, l.Group)
	}
	return names
}

// mayWaitFor lists the groups that the start of a group can still depend on.
func (s *State) mayWaitFor(group string) []string {
	g, err := s.livingGroup(group)
	if err != nil || !s.awaitsFirstLaunch(g) {
		return nil
	}

	awaited := append(s.allDependencies(g), s.volumeOwnersOf(g.Release())...)
	if s.AwaitedRun(group) == nil {
		return awaited
	}
	return append(awaited, s.linksOf(g.Release())...)
}

// awaitsFirstLaunch reports whether a group is moving to a version that has had no instance yet.
func (s *State) awaitsFirstLaunch(g *Group) bool {
	r := s.forwardRollout(g.Name)
	if r == nil || r.Replaced > 0 {
		return false
	}
	if r.State == RolloutFailed && s.AwaitedRun(g.Name) == nil { // by its instances, which may be forgotten
		return false
	}

	for _, i := range s.InstancesOf(g.Name) {
		if i.Release() == r.To {
			return false
		}
	}
	return true
}

// lackOf says what a dependency has yet to do, or returns "". A group that was deleted lacks nothing.
func (s *State) lackOf(d Dependency) string { return s.lackOfVersion(d, true) }

// lackOfVersion is [State.lackOf]. acceptsOld lets an old version stand in for a new one that has failed.
func (s *State) lackOfVersion(d Dependency, acceptsOld bool) string {
	g, err := s.livingGroup(d.Group)
	if err != nil {
		return ""
	}
	if lack := s.pendingRunOf(g.Name); lack != "" {
		return lack
	}

	until := cmp.Or(d.Until, UntilHealthy)
	if lack, isDecided := s.completionOf(g, until); isDecided {
		return lack
	}
	if t, err := s.TemplateAt(g.Template, g.Version); err == nil && until == UntilCompleted && t.RunFirst == nil {
		return fmt.Sprintf("group %s cannot complete: it has no runFirst; make it a job with runFirst.ownCommand, or wait until it is healthy", g.Name)
	}
	if until == UntilCompleted || g.Desired == 0 {
		return ""
	}

	// A set works without any one of its members.
	if s.otherMemberServes(g) {
		return ""
	}

	// An old version that serves will do if the new one has failed: it must not hold up a fix of its dependents.
	rollout := s.ActiveRollout(g.Name)
	hasFailed := acceptsOld && rollout != nil && rollout.State == RolloutFailed
	for _, i := range s.InstancesOf(g.Name) {
		isUp := i.State == Running && !i.Loading && (hasFailed || i.Release().SameVersion(g.Release()))
		if isUp && (until == UntilStarted || (i.Serves() && !i.IsWaived())) {
			return ""
		}
	}
	return fmt.Sprintf("group %s has no %s instance of %s yet", g.Name, until, g.Release())
}

// failedRunOf names the runFirst of a dependency's newest version, if that was rolled back before the run was done. Unless
// the dependency is on completion, a version that was given up before the waiting rollout began does not count.
func (s *State) failedRunOf(d Dependency, waiting *Rollout) string {
	if _, err := s.livingGroup(d.Group); err != nil {
		return ""
	}

	for _, rollout := range s.Rollouts.Backward(d.Group + "/") {
		if rollout.From.SameVersion(rollout.To) {
			continue
		}

		isOld := rollout.State.Terminal() && rollout.EndedAt.Before(waiting.StartedAt) && d.Until != UntilCompleted
		if r, err := s.LookupRun(d.Group, rollout.Run); err == nil && !r.IsDone() && !isOld {
			return fmt.Sprintf("%s of group %s has not succeeded; deploy a working version of it, or remove it from startAfter", r.Title(), d.Group)
		}
		break
	}
	return ""
}
