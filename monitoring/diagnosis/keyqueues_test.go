package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/internal/elapsed"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func TestLongQueuesOfKeys(t *testing.T) {
	c := newDurableCluster(t)
	for node, delay := range map[string]time.Duration{"n2": 8 * time.Second, "n3": time.Second} {
		r := c.in.Reports[node]
		r.LongQueues = map[string]durablekeys.LongQueues{"lots": {Keys: 1, Requests: 40, Delay: delay}}
		c.in.Reports[node] = r
	}

	p := c.findingsOfLots()["key_queue_long"]
	contains(t, p.Message, "group lots has 2 durable keys with a long queue: 80 requests waiting, for up to 8s")
	contains(t, p.Hint, "paceline durable list lots --busiest=waiting")

	var slow elapsed.Meter
	slow.Observe(time.Second)
	r := c.in.Reports["n2"]
	asking := map[string]diagnosis.Flow{diagnosis.StageRow("lots", "request", "asking:web"): {Requests: 1, Times: slow.Take()}}
	r.Samples = append(r.Samples, diagnosis.Sample{End: c.in.Now.Unix(), Parts: asking})
	c.in.Reports["n2"] = r

	p = c.findingsOfLots()["key_queue_long"]
	contains(t, p.Message, "for up to 8s; its turns wait 1s for the answers of group web")
	contains(t, p.Hint, "paceline durable list web --busiest")

	delete(c.in.Reports, "n2")
	delete(c.in.Reports, "n3")
	if !c.diagnose().Unknown("key_queue_long", "lots") {
		t.Error("without the reports, the finding has ended")
	}
}
