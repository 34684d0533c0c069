package diagnosis_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
)

// findingWith returns the first finding with a code, or an empty one.
func (c *cluster) findingWith(code string) client.StatusProblem {
	r := c.diagnose()
	for _, p := range slices.Concat(r.Problems, r.Warnings) {
		if p.Code == code {
			return p
		}
	}
	return client.StatusProblem{}
}

func TestBadValues(t *testing.T) {
	c := newDurableCluster(t)
	report := func(node string, lostKeys ...string) {
		r := c.in.Reports[node]
		r.BadValues.Add("lots-data", lostKeys)
		c.in.Reports[node] = r
	}

	report("n2")
	contains(t, c.findingWith("value_damaged").Message, "node n2")
	if p := c.findingWith("value_lost"); p.Code != "" {
		t.Errorf("a repaired value is reported as %+v", p)
	}

	report("n2", "anna", "\xff\n")
	report("n3", "anna")
	c.in.IsForAdmin = true // as for a notifier
	p := c.findingWith("value_lost")
	contains(t, p.Message, "2 durable keys")
	contains(t, p.Hint, "paceline durable delete lots KEY")
	if strings.Contains(p.Message+p.Hint, "anna") {
		t.Errorf("a notifier gets the key: %+v", p)
	}

	c.in.MayNameKeys = true
	contains(t, c.findingWith("value_lost").Detail, `; "anna", "\xff\n"`)

	delete(c.in.Reports, "n2")
	delete(c.in.Reports, "n3")
	if !c.diagnose().Unknown("value_lost", "lots-data") {
		t.Error("the finding counts as resolved although the nodes are silent")
	}
}
