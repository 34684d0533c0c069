package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func TestTroubledTasks(t *testing.T) {
	for _, k := range []struct {
		tasks      diagnosis.Tasks
		code, want string
	}{
		{diagnosis.Tasks{Failing: 2}, "tasks_failing", "group lots has 2 failing tasks"},
		{diagnosis.Tasks{Failing: 2, Unhandled: 1}, "tasks_failing", "1 task waiting, because its version does not handle tasks"},
		{diagnosis.Tasks{Late: time.Minute}, "tasks_late", "have waited up to 1m for a slot"},
	} {
		c := newDurableCluster(t)
		r := c.in.Reports["n2"]
		r.Tasks = map[string]diagnosis.Tasks{"lots": k.tasks}
		c.in.Reports["n2"] = r
		contains(t, c.findingsOfLots()[k.code].Message, k.want)
	}
}
