package diagnosis_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func TestLostChanges(t *testing.T) {
	for code, isCommitted := range map[string]bool{"changes_lost": true, "changes_in_doubt": false} {
		c := newCluster(t)
		r := c.in.Reports["n2"]
		r.Losses = []diagnosis.Loss{
			{At: c.in.Now, Dir: "/d/1", IsCommitted: isCommitted, Revocations: diagnosis.FirstNames([]string{"token ci"})},
			{At: c.in.Now, Dir: "/d/2", IsCommitted: isCommitted, IsPartial: true, Changes: diagnosis.FirstNames(strings.Split("abcdefghij", ""))},
		}
		c.in.Reports["n2"] = r

		p := c.expect(code + " n2")[0]
		contains(t, p.Message, "revocations that are undone: 1; changes that are undone: 10; further changes and revocations may be lost")
		contains(t, p.Hint, "paceline node acknowledge n2; they are saved in /d/1, /d/2")

		c.in.IsForAdmin = true
		contains(t, c.expect(code + " n2")[0].Message, "undone: token ci; changes that are undone: a, b, c, d, e, f, g, h and 2 more")

		delete(c.in.Reports, "n2")
		c.expect()
		if !c.diagnose().Unknown(code, "n2") {
			t.Errorf("%s counts as resolved although the node is silent", code)
		}
	}
}
