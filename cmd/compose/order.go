package compose

import (
	"cmp"
	"maps"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/pacelinehq/paceline/fsm"
)

// orderServices finds the tasks, and sorts the services so that each follows those that it depends on. The first one
// that mounts a volume owns it, so servers come before tasks, and writers before readers.
func (t *translation) orderServices() {
	for _, s := range t.services {
		s.isTask = t.isTask(s)
	}

	rank := func(s *service) int {
		isReadOnly := func(v types.ServiceVolumeConfig) bool { return v.ReadOnly && v.Type == types.VolumeTypeVolume }
		switch {
		case s.isTask || s.GetScale() == 0 || len(s.Profiles) > 0:
			return 3
		case slices.ContainsFunc(s.Volumes, isReadOnly):
			return 2
		case s.Build == nil: // the project's own image is more likely to have the files
			return 1
		}
		return 0
	}
	preferred := slices.SortedStableFunc(slices.Values(t.services), func(a, b *service) int { return cmp.Compare(rank(a), rank(b)) })

	var ordered []*service
	isVisited := map[*service]bool{}
	var visit func(s *service)
	visit = func(s *service) {
		if isVisited[s] {
			return
		}
		isVisited[s] = true

		for _, other := range preferred {
			if _, isNeeded := s.DependsOn[other.Name]; isNeeded {
				visit(other)
			}
		}
		ordered = append(ordered, s)
	}

	for _, s := range preferred {
		visit(s)
	}
	t.services = ordered
}

// isTask reports whether a service is known to end, and gets the guarantees of a run.
func (t *translation) isTask(s *service) bool {
	if s.extension.Once != nil {
		return *s.extension.Once
	}

	for _, other := range t.services {
		if other.DependsOn[s.Name].Condition == types.ServiceConditionCompletedSuccessfully {
			return true
		}
	}
	if deployOf(s).Mode == "replicated-job" {
		return true
	}

	// A new service is none: it can complete, so its exit decides.
	if t.facts.Groups[s.group.Name] == nil {
		return false
	}

	// A guess must neither stop a server, nor repeat a task whose dependents are gone.
	policy := cmp.Or(deployOf(s).RestartPolicy, &types.RestartPolicy{})
	first := t.runningTemplate(s).RunFirst
	staysUp := s.Restart == types.RestartPolicyAlways || s.Restart == types.RestartPolicyUnlessStopped || policy.Condition == "any"
	return first != nil && first.OwnCommand && !staysUp && !s.hasPort()
}

func (s *service) hasPort() bool { return len(s.Ports)+len(s.Expose)+len(s.extension.Hosts) > 0 }

func (t *translation) setDependencies(s *service) {
	for _, name := range slices.Sorted(maps.Keys(s.DependsOn)) {
		other := t.service(name)
		if other == nil { // it is not required, and its profile is off
			continue
		}

		until := fsm.UntilStarted
		switch {
		case other.isTask:
			until = fsm.UntilCompleted
		case s.DependsOn[name].Condition == types.ServiceConditionHealthy:
			until = fsm.UntilHealthy
		}
		if other.isTask && s.DependsOn[name].Condition != types.ServiceConditionCompletedSuccessfully {
			t.note(t.at(s, "depends_on", name), "service %s starts only after %s has completed, because that is a one-off service", s.Name, name)
		}
		if !s.DependsOn[name].Required {
			t.note(t.at(s, "depends_on", name, "required"), "service %s waits for %s also if that fails, although it is not required", s.Name, name)
		}
		s.group.StartAfter = append(s.group.StartAfter, fsm.Dependency{Group: other.group.Name, Until: until})
	}

	// A server between them that has not changed would not hold this one back. Its own list is complete already.
	for _, between := range t.services {
		if _, isNeeded := s.DependsOn[between.Name]; !isNeeded {
			continue
		}
		for _, d := range between.group.StartAfter {
			if d.Until == fsm.UntilCompleted && !slices.Contains(s.group.StartAfter, d) {
				s.group.StartAfter = append(s.group.StartAfter, d)
			}
		}
	}
}
