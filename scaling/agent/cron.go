package agent

import (
	"maps"
	"time"

	"github.com/pacelinehq/paceline/scaling/driver"
)

// withCron tells the run of a cron which start it is, so that the command can name or deduplicate its work.
func (w *worker) withCron(s driver.Spec) driver.Spec {
	if w.once == nil || w.once.Cron == "" {
		return s
	}

	env := map[string]string{}
	maps.Copy(env, s.Environment)
	env["PACELINE_CRON"] = w.once.Cron
	if w.once.IsScheduled() {
		env["PACELINE_SCHEDULED_AT"] = w.once.ScheduledAt.UTC().Format(time.RFC3339)
	}

	s.Environment = env
	return s
}
