//go:build linux

package e2e_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// gatedHandler notes each run in the file "runs". A run whose body is "wait" then waits for the file "open". A request's
// body with a "reply" is its reply.
const gatedHandler = `
import os, time
HERE = os.path.dirname(__file__)

def handle(turn):
    body = turn["body"]
    if turn["method"] == "GET":
        return {"body": turn["values"]}
    with open(HERE + "/runs", "a") as runs:
        runs.write("%s %s\n" % (turn["kind"], turn["key"]))
    while (body == "wait" or turn["kind"] == "alarm") and not os.path.exists(HERE + "/open"):
        time.sleep(0.1)
    if turn["kind"] == "task":
        return {"result": "paid"}
    if turn["kind"] == "result":
        return {"values": {"turns": turn["values"].get("turns", 0) + 1, "result": turn["result"]}}
    if isinstance(body, dict) and "reply" in body:
        return body["reply"]
    return {"values": {"turns": turn["values"].get("turns", 0) + 1, "delay": time.time() - body if isinstance(body, float) else 0}}
`

// gated is a cluster whose group "app" runs gatedHandler.
type gated struct{ *installation }

func startGated(t *testing.T, nodes, size int, template, alarms string) gated {
	tier.RequireProgram(t, python)
	s := install(t, nodes)
	s.reachesNewestLevel()

	s.write("programs/handler.py", gatedHandler)
	must(t, os.Chmod(s.write("programs/runs", ""), 0o666))
	program := s.write("programs/main.py", "#!"+python+"\n"+starterServer(t))
	s.deploy("app", "turns: true, command: "+program+", "+template+patientCheck, size, "routeByShard: {key: 'path:2', durable: true, alarms: {"+alarms+"}}")
	s.settled("app-data", nodes)
	return gated{s}
}

func (g gated) post(key, body string) {
	g.t.Helper()
	if status, text, err := askApp(g.installation, "POST", "/keys/"+key, body); status != http.StatusOK {
		g.t.Fatalf("status %d: %s, %v", status, text, err)
	}
}

func (g gated) runs() []string {
	return strings.FieldsFunc(g.read(g.files+"/programs/runs"), func(r rune) bool { return r == '\n' })
}

func (g gated) awaitRuns(want int) {
	g.t.Helper()
	eventually(g.t, settleDeadline, "the program's runs", func() error {
		if got := g.runs(); len(got) < want {
			return fmt.Errorf("they are %q", got)
		}
		return nil
	})
}

// awaitTurn waits until a key has had one turn, and returns the delay of its message.
func (g gated) awaitTurn(key string) time.Duration {
	g.t.Helper()
	var values struct{ Turns, Delay float64 }
	eventually(g.t, settleDeadline, "one turn of "+key, func() error {
		_, text, err := askApp(g.installation, "GET", "/keys/"+key, "")
		_ = json.Unmarshal([]byte(text), &values)
		if values.Turns != 1 {
			return fmt.Errorf("it has %s, %v", text, err)
		}
		return nil
	})
	return time.Duration(values.Delay * float64(time.Second))
}

func TestRequestsWhoseClientsHaveLeftDoNotBegin(t *testing.T) {
	t.Parallel()
	inCI(t)
	g := startGated(t, 1, 1, "", "")
	awaitMetric := func(name string, want float64) {
		t.Helper()
		eventually(t, settleDeadline, name, func() error {
			if got, err := g.nodes[0].metric(name); got != want || err != nil {
				return fmt.Errorf("it is %v, want %v: %v", got, want, err)
			}
			return nil
		})
	}

	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	for n := range 6 {
		req, err := http.NewRequestWithContext(ctx, "POST", "http://"+g.nodes[0].traffic()+"/keys/hot", strings.NewReader(`"wait"`))
		must(t, err)
		req.Header.Set("Content-Type", "application/json")
		go func() {
			if resp, err := http.DefaultClient.Do(req); err == nil {
				_ = resp.Body.Close()
			}
		}()
		if n == 0 {
			g.awaitRuns(1)
		}
	}
	awaitMetric(`paceline_turns_waiting{group="app"}`, 5)

	leave()
	awaitMetric(`paceline_turns_waiting{group="app"}`, 0)
	awaitMetric(`paceline_proxy_events_total{event="client_gone",group="app"}`, 5)
	g.write("programs/open", "")
	g.awaitTurn("hot") // the one that had begun
	if runs := g.runs(); len(runs) != 1 {
		t.Errorf("the runs are %q", runs)
	}
}

// The handlers outlast the drain of their instances, and the time after which a stored shard's leader follows its owner.
func TestADeployLetsMessagesAndAlarmsFinish(t *testing.T) {
	t.Parallel()
	full(t)
	g := startGated(t, 3, 2, "stop: {drain: 1s, timeout: 1s}, ", "timeout: 5m, concurrency: 16")
	const keys = 12
	for n := range keys {
		g.post(fmt.Sprint(n), []string{`{"reply": {"alarm": 0}}`, fmt.Sprintf(`{"reply": {"send": [{"to": "%d", "body": "wait"}]}}`, n)}[n%2])
	}
	g.awaitRuns(2 * keys)

	old := g.ids("app")
	g.run("group", "restart", "app", "--detach")
	eventually(t, 4*settleDeadline, "the drain of an old instance", func() error {
		status, err := g.any().GroupStatus(t.Context(), "app")
		if err != nil {
			return err
		}
		for _, i := range status.Instances {
			if slices.Contains(old, i.ID) && i.State == fsm.Draining && time.Since(i.Since) > 15*time.Second {
				return nil
			}
		}
		return fmt.Errorf("none of %v has drained for 15 s", old)
	})

	g.write("programs/open", "")
	for n := range keys {
		g.awaitTurn(fmt.Sprint(n))
	}
	if runs := g.runs(); len(runs) != 2*keys {
		t.Errorf("the runs are %q", runs)
	}
	g.settled("app-data", 3)
}

// TestMeasureCreditsBesideHangingMessages has default settings. Its credits go on until the hanging messages have timed out
// and are sent again.
func TestMeasureCreditsBesideHangingMessages(t *testing.T) {
	full(t)
	g := startGated(t, 3, 3, "", "")
	var mails []string
	for n := range 60 {
		mails = append(mails, fmt.Sprintf(`{"to": "mail-%d", "body": "wait"}`, n))
	}
	g.post("newsletter", `{"reply": {"send": [`+strings.Join(mails, ",")+`]}}`)

	const credits = 800
	pace := time.NewTicker(100 * time.Millisecond)
	defer pace.Stop()
	for n := range credits {
		<-pace.C
		g.post(fmt.Sprint("payer-", n), fmt.Sprintf(`{"reply": {"send": [{"to": "payee-%d", "body": %.6f}]}}`, n, float64(time.Now().UnixMicro())/1e6))
	}

	var delays []time.Duration
	for n := range credits {
		delays = append(delays, g.awaitTurn(fmt.Sprint("payee-", n)))
	}
	slices.Sort(delays)
	t.Logf("of %d credits, 99 %% have arrived within %s, and all within %s", credits, delays[credits*99/100], delays[credits-1])
}
