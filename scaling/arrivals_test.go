package scaling_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/scaling"
)

// unsteadyCollector is a collector for which one node stops responding at some time.
type unsteadyCollector struct {
	collectorOf
	failsFrom time.Time
}

func (c unsteadyCollector) Collect(ctx context.Context, within time.Duration) ([]scaling.MetricSample, error) {
	samples, _ := c.collectorOf.Collect(ctx, within)
	if time.Now().After(c.failsFrom) {
		return samples, errors.New("node n2 does not respond")
	}
	return samples, nil
}

func TestAMissingMetricNamesWhatArrives(t *testing.T) {
	for name, k := range map[string]struct {
		// before and after are pushed every 2 s, as GROUP/METRIC/INSTANCE. The policies of web use jobs and tasks.
		before, after string
		losesNode     bool
		want          string
	}{
		"nothing":            {"web/jobs/", "", false, "its source has stopped pushing"},
		"a misspelt name":    {"web/jobs/", "web/job/ web/apples/", false, "job arrives instead, which no policy uses"},
		"from the start":     {"", "web/job/", false, "job arrives instead, which no policy uses"},
		"from instances":     {"web/jobs/i1", "web/Jobs/i1", false, "Jobs arrives instead, which no policy uses"},
		"another name":       {"web/jobs/", "web/backlog/", false, "it is no longer pushed, but the group gets backlog, which no policy uses"},
		"only another name":  {"", "web/backlog/", false, "the group gets backlog, which no policy uses"},
		"another group":      {"web/jobs/", "api/jobs/", false, "it is no longer pushed, but group api gets a metric of that name, which no policy uses"},
		"its other metrics":  {"web/jobs/ web/tasks/", "web/tasks/", false, "it is no longer pushed, although the group still gets tasks"},
		"a silent node":      {"web/jobs/", "", true, "its samples are overdue, and a node that may have them does not respond"},
		"a name that ended":  {"web/jobs/ web/job/", "", false, "its source has stopped pushing"},
		"never anything":     {"", "", false, ""},
		"the metric, and on": {"web/jobs/", "web/jobs/ web/job/", false, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := threeInstances(t)
			c.must(t, policyOn("jobs", "", ""), policyOn("tasks", "", ""))

			store := scaling.NewStore("n1", scaling.StoreLimits{})
			collector := unsteadyCollector{collectorOf{store}, time.Now().Add(time.Hour)}
			if k.losesNode {
				collector.failsFrom = time.Now().Add(30 * time.Second)
			}
			loops(t, c.autoscaler(t, scaling.AutoscalerConfig{}, collector, 1))
			elapse(time.Second / 2)

			for _, phase := range []string{k.before, k.after} {
				for range 15 {
					for series := range strings.FieldsSeq(phase) {
						parts := strings.Split(series, "/")
						if err := store.Push(parts[0], parts[1], parts[2], 3, time.Now()); err != nil {
							t.Fatal(err)
						}
					}
					elapse(2 * time.Second)
				}
			}

			last := c.memory().Last
			if r, _ := last.Reading("jobs"); r.Problem != k.want {
				t.Errorf("%s: got %q, want %q", name, r.Problem, k.want)
			}
		})
	}
}
