package diagnosis_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestTurnsExposed(t *testing.T) {
	c := newCluster(t)
	c.GroupWithTurns("lots")
	c.Run("lots", "new", "n1", "127.0.0.1:20001", fsm.Healthy)
	if p, isFound := c.findingsOfLots()["turns_exposed"]; isFound {
		t.Errorf("an instance on loopback has the finding %+v", p)
	}

	c.Run("lots", "old", "n2", "10.0.0.2:20001", fsm.Healthy)
	p := c.findingsOfLots()["turns_exposed"]
	contains(t, p.Message, "group lots has 1 instance with turns that other machines can reach")
	contains(t, p.Hint, "not on 0.0.0.0")
	contains(t, p.Hint, "paceline group restart lots")
}
