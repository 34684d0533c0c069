package diagnosis_test

import "testing"

func TestPausedKeys(t *testing.T) {
	c := newDurableCluster(t)
	for n, node := range []string{"n2", "n3"} {
		r := c.in.Reports[node]
		r.PausedKeys = map[string]int{"lots": n + 1}
		c.in.Reports[node] = r
	}

	p := c.findingsOfLots()["keys_paused"]
	contains(t, p.Message, "group lots has 3 paused keys")
	contains(t, p.Hint, "paceline durable list lots --paused")
}
