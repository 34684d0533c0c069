package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

func TestDurableKeysAreDownWithTooFewReplicas(t *testing.T) {
	c := newDurableCluster(t)
	c.planShardsOf("lots-data", "n1", "n2", "n3")
	c.pass(time.Minute)

	c.setConditions("n3", fsm.ConditionStoreClosed)
	if p, found := c.findingsOfLots()["durable_keys_down"]; found {
		t.Errorf("two replicas are enough, but there is %+v", p)
	}

	c.setConditions("n2", fsm.ConditionStoreClosed)
	p := c.findingsOfLots()["durable_keys_down"]
	contains(t, p.Summary, "the service of group lots is down for the durable keys in 256 of 256 shards")
	contains(t, p.Hint, "paceline durable list lots")

	c.setConditions("n1", fsm.ConditionStoreClosed)
	contains(t, c.findingsOfLots()["durable_keys_down"].Hint, "repair keyspace lots-data")

	c.Group("lots", &fsm.Service{Hosts: []string{"lots.test"}})
	if p, found := c.findingsOfLots()["durable_keys_down"]; found {
		t.Errorf("the group no longer uses the data, but there is %+v", p)
	}
}
