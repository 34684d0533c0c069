package history_test

import (
	"testing"

	"github.com/pacelinehq/paceline/routing/history"
	"github.com/pacelinehq/paceline/routing/proxy"
)

func TestReduce(t *testing.T) {
	const cause = proxy.Cause(1)
	var h history.History
	for step := range uint64(4) {
		c := count(10*step, 2*step, 4)
		c.Failures[cause] = 2 * step
		h.Record(int64(step), reading{{"web", ""}: c, {"api", ""}: c}.visit, nil)
	}
	for group, services := range map[string]uint64{"": 2, "web": 1, "none": 0} {
		r := history.Reduce(h.Since(0), group, 2)
		if f := r.Steps[2]; len(r.Steps) != 2 || f.Requests != 10*services || f.Failures[cause.String()] != 2*services || r.Groups == nil {
			t.Errorf("group %q: %+v", group, r)
		}
	}
	if r := history.Reduce(h.Since(0), "", 4); r.Groups != nil {
		t.Errorf("a step that was not recorded has %+v", r.Groups)
	}
}
