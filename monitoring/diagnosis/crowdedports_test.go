package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func TestCrowdedPortsAreNamed(t *testing.T) {
	for _, tt := range []struct {
		isFull              bool
		code, message, hint string
	}{
		{false, "port_crowded", "node n2 is closing idle connections without a token", "names the address"},
		{true, "port_full", "node n2 cannot accept more connections", "LimitNOFILE"},
	} {
		c := newCluster(t)
		since := c.in.Now.Add(-time.Minute)
		r := c.in.Reports["n2"]
		r.CrowdedPorts = []diagnosis.CrowdedPort{{Name: "API", Limit: 150, Since: since, IsFull: tt.isFull}, {Name: "Redis", Limit: 900, Since: since, IsFull: tt.isFull}}
		c.in.Reports["n2"] = r

		p := c.expect(tt.code + " n2")[0]
		contains(t, p.Message, tt.message+": its API port has reached its limit of 150, and its Redis port")
		contains(t, p.Hint, tt.hint)

		delete(c.in.Reports, "n2")
		c.expect()
		if !c.diagnose().Unknown(tt.code, "n2") {
			t.Errorf("%s counts as resolved although the node is silent", tt.code)
		}
	}
}
