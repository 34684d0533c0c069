package diagnosis_test

import (
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func web(f diagnosis.Flow) diagnosis.Sample {
	return diagnosis.Sample{Groups: map[string]diagnosis.Flow{"web": f}}
}

func failing(requests, errors uint64, cause string) diagnosis.Sample {
	return web(diagnosis.Flow{Requests: requests, Errors: errors, Causes: map[string]uint64{cause: errors}})
}

// onlyIf returns a sample, or one with successful requests.
func onlyIf(is bool, s diagnosis.Sample, otherwise uint64) diagnosis.Sample {
	if is {
		return s
	}
	return web(diagnosis.Flow{Requests: otherwise})
}

// trafficAt returns what a node counts in a step; the first step is 0.
type trafficAt func(node string, step int) diagnosis.Sample

func (c *cluster) send(traffic trafficAt) {
	start := c.in.Now.Add(diagnosis.Step)
	c.traffic = func(node string) diagnosis.Sample { return traffic(node, int(c.in.Now.Sub(start)/diagnosis.Step)) }
}

func withFailingInstance(s diagnosis.Sample, requests uint64) diagnosis.Sample {
	s.Instances = map[string]diagnosis.Flow{"web-1": {Requests: requests, Errors: requests}}
	return s
}

func TestTrafficFaults(t *testing.T) {
	for name, tt := range map[string]struct {
		traffic    trafficAt
		code, text string
	}{
		"all fail": {
			func(string, int) diagnosis.Sample { return failing(50, 50, "instance_5xx") },
			"requests_failing", "100% of requests to group web are failing (750 of 750 in 25s): its instances respond with 5xx",
		},
		"two thirds time out": {
			func(string, int) diagnosis.Sample { return failing(30, 20, "timeout") }, "requests_failing", "they time out",
		},
		"clients give up": {
			func(string, int) diagnosis.Sample { return failing(5, 5, "unanswered") }, "requests_failing", "without a response",
		},
		"2% fail": {
			func(string, int) diagnosis.Sample { return failing(5000, 100, "broken") }, "requests_failing", "2% of",
		},
		"a tenth of one request per second fails": {
			func(node string, step int) diagnosis.Sample {
				return onlyIf(node == "n1", failing(5, uint64(1-step%2), "instance_5xx"), 0)
			},
			"requests_failing", "(3 of 25 in 25s)",
		},
		"one quiet proxy fails": {
			func(node string, _ int) diagnosis.Sample {
				return onlyIf(node == "n3", failing(5, 5, "no_connection"), 5000)
			},
			"requests_failing", "through node n3",
		},
		"errors without a cause": {
			func(string, int) diagnosis.Sample { return web(diagnosis.Flow{Requests: 5, Errors: 5}) }, "requests_failing", "(75 of 75 in 25s)",
		},
		"requests wait": {
			func(string, int) diagnosis.Sample { return web(diagnosis.Flow{Requests: 30, Waiting: 200}) },
			"requests_waiting", "600 requests are waiting for 3 healthy instances",
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.send(func(string, int) diagnosis.Sample { return web(diagnosis.Flow{Requests: 5000}) })
			c.pass(time.Minute)

			c.send(tt.traffic)
			c.pass(25 * time.Second)
			first := c.expect(tt.code + " web")[0]
			contains(t, first.Message, tt.text)

			for range 60 {
				c.pass(diagnosis.Step)
				if p := c.expect(tt.code + " web")[0]; !p.Since.Equal(first.Since) {
					t.Fatalf("its start moved from %s to %s", first.Since, p.Since)
				}
			}

			c.traffic = nil
			c.pass(40 * time.Second)
			c.expect()
		})
	}
}

func TestRequestsHang(t *testing.T) {
	c := newCluster(t)
	c.send(func(node string, step int) diagnosis.Sample {
		return onlyIf(node == "n1", web(diagnosis.Flow{Pending: uint64(5 + 5*step)}), 0)
	})
	c.expectQuiet(15 * time.Second)

	c.pass(diagnosis.Step)
	contains(t, c.expect("requests_hanging web")[0].Message, "20 requests are pending")
	if problems := c.diagnose().Problems; len(problems) > 0 {
		t.Errorf("the first long polls of a healthy service look the same, and would fail the check: %+v", problems)
	}

	c.traffic = nil
	c.pass(20 * time.Second)
	c.expect()
}

func TestOneOfManyInstancesFails(t *testing.T) {
	c := newCluster(t)
	c.Must(fsm.SetDesired{Group: "web", To: 200})
	for range 197 {
		c.launch("n1")
	}

	c.send(func(string, int) diagnosis.Sample { return withFailingInstance(failing(1000, 5, "instance_5xx"), 5) })
	c.pass(15 * time.Second)
	contains(t, c.expect("requests_failing web")[0].Message, "at instance web-1 on node n1")
}

func TestHarmlessTraffic(t *testing.T) {
	for name, traffic := range map[string]trafficAt{
		"one failed request on an idle service": func(node string, step int) diagnosis.Sample {
			return onlyIf(node == "n1" && step == 0, failing(1, 1, "instance_5xx"), 0)
		},
		"a burst across two steps": func(_ string, step int) diagnosis.Sample { return onlyIf(step < 2, failing(100, 10, "broken"), 100) },
		"rare errors": func(string, int) diagnosis.Sample {
			s := failing(1000, 1, "instance_5xx")
			s.Instances = map[string]diagnosis.Flow{"web-1": {Requests: 3, Errors: 1}}
			return s
		},
		"some clients disconnect": func(string, int) diagnosis.Sample { return failing(100, 5, "unanswered") },
		"a short queue":           func(string, int) diagnosis.Sample { return web(diagnosis.Flow{Requests: 5000, Waiting: 20}) },
		"steady long polls":       func(string, int) diagnosis.Sample { return web(diagnosis.Flow{Pending: 100}) },
		"more long polls while others end": func(node string, step int) diagnosis.Sample {
			return onlyIf(node == "n1", web(diagnosis.Flow{Pending: uint64(10 * step)}), 1)
		},
		"a brief queue": func(_ string, step int) diagnosis.Sample {
			return onlyIf(step < 3, web(diagnosis.Flow{Requests: 30, Waiting: 200}), 30)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.send(traffic)
			c.expectQuiet(2 * time.Minute)
		})
	}
}

func TestRequestsWaitForAScaleFromZero(t *testing.T) {
	c := newCluster(t)
	c.Must(fsm.SetDesired{Group: "web", To: 0}, fsm.StopInstances{Instances: []string{"web-1", "web-2", "web-3"}})
	c.send(func(string, int) diagnosis.Sample { return web(diagnosis.Flow{Waiting: 50}) })
	c.expectQuiet(25 * time.Second)

	c.Must(fsm.SetDesired{Group: "web", To: 1})
	c.launch("n1")
	c.traffic = nil
	c.expectQuiet(time.Minute)
}

func TestMissingSamplesAreUnknown(t *testing.T) {
	c := newCluster(t)
	if c.diagnose().Unknown("requests_failing", "web") {
		t.Error("unknown although all nodes report")
	}

	delete(c.in.Reports, "n3")
	r := c.diagnose()
	if !r.Unknown("requests_failing", "web") || !r.Unknown("requests_waiting", "web") || !slices.Equal(r.Unreported, []string{"n3"}) {
		t.Errorf("known without n3: %+v", r)
	}
	if r.Unknown("requests_failing", "deleted") || r.Unknown("crash_loop", "web") {
		t.Error("unknown although it needs no samples")
	}

	c.send(func(string, int) diagnosis.Sample { return failing(5, 5, "timeout") })
	c.pass(15 * time.Second)
	c.expect("requests_failing web")
	if c.diagnose().Unknown("requests_failing", "web") {
		t.Error("found, but unknown")
	}
}
