//go:build linux

package e2e_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// deferringHandler defers the request "order". Any other names the kind of turn that responds to the order.
const deferringHandler = `
def handle(turn):
    kind, body, values = turn["kind"], turn["body"], turn["values"]
    if turn["method"] == "GET":
        return {"body": values.get("orders")}
    if body == "order":
        return {"values": {"client": turn["id"], "orders": values.get("orders", 0) + 1}, "defer": True}
    if body == "alarm":
        return {"alarm": 0}
    if body == "message":
        return {"send": [{"to": turn["key"]}]}
    return {"values": {"client": None}, "respond": [{"to": values["client"], "status": 201, "text": kind}]}
`

// order sends a request that is deferred through a node. The result has the status and the body of its response.
func (g gated) order(entry *node, key, idempotencyKey string) <-chan string {
	req, err := http.NewRequestWithContext(g.t.Context(), "POST", "http://"+entry.traffic()+"/keys/"+key, strings.NewReader(`"order"`))
	must(g.t, err)
	req.Header.Set("Content-Type", "application/json")
	if idempotencyKey != "" {
		req.Header.Set("Idempotency-Key", idempotencyKey)
	}

	result := make(chan string, 1)
	go func() {
		resp, err := (&http.Client{Timeout: 4 * settleDeadline}).Do(req)
		if err != nil {
			result <- err.Error()
			return
		}
		body, _ := readAll(resp.Body, nil)
		result <- fmt.Sprint(resp.StatusCode, " ", string(body))
	}()
	return result
}

// awaitWaiter returns the running node at which one request waits for its response.
func (g gated) awaitWaiter(among []*node) (leader *node) {
	g.t.Helper()
	eventually(g.t, settleDeadline, "a deferred request", func() error {
		n := slices.IndexFunc(among, func(n *node) bool {
			got, _ := n.metric(`paceline_turns_deferred{group="app"}`)
			return got == 1
		})
		if n < 0 {
			return fmt.Errorf("none of %d nodes has one", len(among))
		}
		leader = among[n]
		return nil
	})
	return leader
}

func startDeferring(t *testing.T, nodes int, timeout string) gated {
	tier.RequireProgram(t, python)
	s := install(t, nodes)
	s.reachesNewestLevel()

	s.write("programs/handler.py", deferringHandler)
	program := s.write("programs/main.py", "#!"+python+"\n"+starterServer(t))
	s.deploy("app", "turns: true, command: "+program+", "+patientCheck, nodes, durableRoute+", timeouts: {request: "+timeout+"}")
	s.settled("app-data", nodes)
	return gated{s}
}

func TestALaterTurnResponds(t *testing.T) {
	t.Parallel()
	inCI(t)
	g := startDeferring(t, 1, "5s")

	for _, kind := range []string{"request", "message", "alarm"} {
		result := g.order(g.nodes[0], kind, "")
		g.awaitWaiter(g.nodes)
		g.post(kind, `"`+kind+`"`)
		if got := <-result; got != "201 "+kind {
			t.Errorf("the %s has responded with %q", kind, got)
		}
	}

	if got := <-g.order(g.nodes[0], "slow", "1"); !strings.HasPrefix(got, "504 ") || !strings.Contains(got, `"code":"accepted"`) {
		t.Errorf("without a response in time, the client has got %q", got)
	}
	g.post("slow", `"request"`)
	if got := <-g.order(g.nodes[0], "slow", "1"); got != "201 request" {
		t.Errorf("its repeat has got %q", got)
	}
}

func TestADeferredRequestOutlastsAnotherMachine(t *testing.T) {
	t.Parallel()
	full(t)
	g := startDeferring(t, 3, "2m")

	for n := range 20 {
		key := fmt.Sprint(n)
		result := g.order(g.nodes[0], key, "")
		leader := g.awaitWaiter(g.nodes)
		isLost := leader != g.nodes[0]
		if isLost {
			leader.kill()
			leader.endInstances()
			g.awaitWaiter(slices.DeleteFunc(slices.Clone(g.nodes), func(n *node) bool { return n == leader }))
		}

		g.post(key, `"message"`)
		got := <-result
		if _, orders, err := askApp(g.installation, "GET", "/keys/"+key, ""); got != "201 message" || orders != "1" {
			t.Fatalf("the client has got %q, and the key has %s orders: %v", got, orders, err)
		}
		if isLost {
			return
		}
	}
	t.Fatal("one node leads all keys")
}
