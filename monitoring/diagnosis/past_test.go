package diagnosis_test

import (
	"testing"
	"time"
)

func TestUsualShareOfErrorsOutlastsARiseOfTheLoad(t *testing.T) {
	w := newCluster(t).workload(1, allOfWeb(stream{perSecond: 10, takes: 20 * ms, errors: 0.04})...)
	w.run(20 * time.Minute)
	w.streams = allOfWeb(stream{perSecond: 100, takes: 20 * ms, errors: 0.04})
	w.run(3 * time.Minute)

	for node, r := range w.in.Reports {
		u := r.Usual["web"]
		if share := u.Errors / u.Requests; u.FrozenAt != 0 || share < 0.03 || share > 0.05 {
			t.Errorf("at %s, the usual share of errors is %.3f, and the past %+v", node, share, u)
		}
	}
}
