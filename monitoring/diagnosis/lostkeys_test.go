package diagnosis_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/aside"
)

func (c *cluster) reportLostKeys(node string, l aside.LostKeys) {
	r := c.in.Reports[node]
	l.Since = c.in.Now
	r.LostKeys = map[string]aside.LostKeys{"orders": l}
	c.in.Reports[node] = r
}

func TestLostKeys(t *testing.T) {
	c := newCluster(t)
	c.reportLostKeys("n2", aside.LostKeys{Differing: 5})
	contains(t, c.expect("keys_lost orders")[0].Message, "writes may be lost, because the cluster has lost a part of its history; the keyspace no longer exists")

	c.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: 1}})
	c.reportLostKeys("n3", aside.LostKeys{IsProven: true, Differing: 3})
	p := c.expect("keys_lost orders")[0]
	contains(t, p.Message, "keyspace orders: committed writes are lost, probably because disks were reverted; at least 5 keys differed from the copies that were set aside on n2, n3")
	contains(t, p.Hint, "paceline set-aside acknowledge orders")

	delete(c.in.Reports, "n2")
	delete(c.in.Reports, "n3")
	if c.diagnose().Unknown("keys_lost", "orders") {
		t.Error("a silent node without copies keeps the problem open")
	}
	c.setConditions("n2", fsm.ConditionReplicaSetAside)
	if !c.diagnose().Unknown("keys_lost", "orders") {
		t.Error("the loss counts as resolved although its node is silent")
	}
}

func TestLostDurableKeysAreNotToBeAcknowledgedFirst(t *testing.T) {
	c := newCluster(t)
	r := c.in.Reports["n2"]
	r.LostKeys = map[string]aside.LostKeys{"bank-data": {Since: c.in.Now, IsProven: true}}
	c.in.Reports["n2"] = r

	hint := c.expect("keys_lost bank-data")[0].Hint
	contains(t, hint, "keep the copies")
	if strings.Contains(hint, "acknowledge") {
		t.Errorf("the hint is %q", hint)
	}

	c.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "bank-data", Shards: 1}}) // an ordinary one
	contains(t, c.expect("keys_lost bank-data")[0].Hint, "paceline set-aside acknowledge bank-data")
}
