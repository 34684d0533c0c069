package diagnosis_test

import "testing"

func TestRefusedLoginsAreNamed(t *testing.T) {
	c := newCluster(t)
	r := c.in.Reports["n2"]
	r.RefusingLogins = []string{"shop", "wiki"}
	c.in.Reports["n2"] = r

	p := c.expect("logins_refused n2")[0]
	contains(t, p.Message, "node n2 is refusing first logins to shop, wiki")
	contains(t, p.Hint, "guessing passwords")

	delete(c.in.Reports, "n2")
	c.expect()
	if !c.diagnose().Unknown("logins_refused", "n2") {
		t.Error("the finding counts as resolved although the node is silent")
	}
}
