package fsm

import "time"

// DockerChecks gives the health checks of a group's containers Docker's timing, and waives a check that the template
// does not name before it causes a loop of replacements.
type DockerChecks struct {
	// StartPeriod is for how long a new container is checked every startInterval; by default the start period of the
	// image's HEALTHCHECK. After it, checks follow their own interval.
	StartPeriod Duration `json:"startPeriod,omitzero"`
	// StartInterval is the time between checks during the start period; by default the image's, or else 5s.
	StartInterval Duration `json:"startInterval,omitzero"`
}

// HealthWaived is the health reason of an instance that counts as healthy although it fails its check. It is used from
// [LevelApplications] on.
const HealthWaived = "waived"

func (c *DockerChecks) validate(f *fieldErrors) {
	if c == nil {
		return
	}

	f.span("dockerChecks.startPeriod", c.StartPeriod, time.Hour)
	f.span("dockerChecks.startInterval", c.StartInterval, time.Hour)
	f.check(c.StartInterval <= 0 || c.StartInterval.Std() >= 100*time.Millisecond, "dockerChecks.startInterval", "must be at least 100ms")
}

// IsWaived reports whether the instance counts as healthy only because its check is waived.
func (i *Instance) IsWaived() bool { return i.HealthReason == HealthWaived }

// MayWaiveCheck reports whether an instance that fails its check may count as healthy. That needs a check which the
// user did not write, and no evidence that a working instance passes it (ADR 113).
func (s *State) MayWaiveCheck(i *Instance) bool {
	g, exists := s.Groups.Get(i.Group)
	if !exists || g.DockerChecks == nil || g.Set != "" { // a healthy member of a set lets the next one stop
		return false
	}

	t, err := s.TemplateAt(i.Template, i.Version)
	if err != nil || t.HealthCheck != nil {
		return false
	}

	// The old version may have stopped already, so only the group remembers that it passed.
	if s.replacesServer(g) && !g.CheckWaived {
		return false
	}

	for _, other := range s.InstancesOf(g.Name) {
		if other.ID != i.ID && other.Serves() && !other.IsWaived() {
			return false
		}
	}
	return true
}

// judgeWaiver returns a report as it counts. The state of the reporting node may be old, so a waiver that the present
// state does not allow is an ordinary failed check.
func (s *State) judgeWaiver(i *Instance, r InstanceReport) InstanceReport {
	if s.Level() >= LevelApplications && r.HealthReason == HealthWaived && !i.IsWaived() && !s.MayWaiveCheck(i) {
		r.Health, r.HealthReason = Unhealthy, ""
	}
	return r
}

// noteWaiver updates [Group.CheckWaived] after a report on an instance has counted.
func (tx *Tx) noteWaiver(i *Instance, r InstanceReport) {
	g, exists := tx.Groups.Get(i.Group)
	isWaived := r.HealthReason == HealthWaived
	if exists && g.DockerChecks != nil && r.Health == Healthy && g.CheckWaived != isWaived {
		tx.edit(&tx.State.Groups, g, func(g *Group) { g.CheckWaived = isWaived })
	}
}
