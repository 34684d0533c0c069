package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func TestSheddingIsNamed(t *testing.T) {
	for _, tt := range []struct {
		shedding            diagnosis.Shedding
		code, message, hint string
	}{
		{
			diagnosis.Shedding{IsRefusing: true, Group: "chat"},
			"traffic_refused", "node n2 is refusing traffic for lack of file descriptors; the largest share goes to group chat", "LimitNOFILE",
		},
		{
			diagnosis.Shedding{IsRefusing: true, IsMemory: true, Group: "chat", IsOneClient: true},
			"traffic_refused", "lack of memory; the largest share goes to group chat, mostly from one address", "--trusted-proxies",
		},
		{
			diagnosis.Shedding{IsMemory: true},
			"traffic_budget_low", "is closing idle connections for lack of memory; the largest share goes to connections that have sent no request", "more memory",
		},
	} {
		c := newCluster(t)
		tt.shedding.Since = c.in.Now.Add(-time.Minute)
		r := c.in.Reports["n2"]
		r.Shedding = &tt.shedding
		c.in.Reports["n2"] = r

		p := c.expect(tt.code + " n2")[0]
		contains(t, p.Message, tt.message)
		contains(t, p.Hint, tt.hint)

		delete(c.in.Reports, "n2")
		c.expect()
		if !c.diagnose().Unknown(tt.code, "n2") {
			t.Errorf("%s counts as resolved although the node is silent", tt.code)
		}
	}
}
