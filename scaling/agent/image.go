package agent

import (
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// startupTime is how long after its start the exit of an instance counts as a failure to start.
const startupTime = time.Minute

// imageStartInterval is Docker's wait before each check of a container that starts. An earlier check can do harm: that
// of RabbitMQ would create the server's cookie file as root.
const imageStartInterval = 5 * time.Second

// withUsers tells the driver what the instance's group and volumes say about its user.
func (a *Agent) withUsers(spec driver.Spec) driver.Spec {
	s := a.cfg.Cluster.State()
	vs, hasVolumes := s.VolumeSets.Get(spec.Group)
	spec.ImageUser = s.KeepsImageUser(spec.Group)
	spec.KeepsOwners = (hasVolumes && vs.KeepsOwners) || slices.ContainsFunc(spec.Mounts.Volumes, func(v driver.Volume) bool { return v.Guest })
	return spec
}

// keepsImageVolumes reports whether a group's instances of a template need a mount at each VOLUME of their image.
func (a *Agent) keepsImageVolumes(group string, t *fsm.Template) bool {
	g, exists := a.cfg.Cluster.State().Groups.Get(group)
	return exists && g.KeepsImageVolumes && !t.IsJob()
}

// checkOf returns the health check of a running instance: its template's, or else its image's, or else its group's default.
func (w *worker) checkOf(st driver.Status) fsm.HealthCheck {
	t := w.template()
	check := reachableCheck(w.group().Check(t), t)
	if st.Check != nil && t.HealthCheck == nil {
		check = *st.Check
	}
	return w.timingOf(st).withGrace(check, t.HealthCheck != nil)
}

// withUserNote adds to the reason of a failed start that the node has replaced the image's user, which is the usual cause.
func (w *worker) withUserNote(reason string, st driver.Status) string {
	hasStarted := w.rowOrEmpty().Health == fsm.Healthy && time.Since(st.StartedAt) > startupTime
	if reason == "" || st.UserNote == "" || w.nodeFault || hasStarted || strings.Contains(reason, "(out of memory)") {
		return reason
	}

	note := "; " + st.UserNote
	return clip(reason, maxReason-len(note)) + note
}
