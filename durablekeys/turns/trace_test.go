package turns_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

const (
	trace       durablekeys.Trace = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	traceHeader                   = "Traceparent: " + string(trace)
)

// wantTraces checks the traces of the runs of a key's turns of a kind.
func (w *world) wantTraces(key, kind string, want ...durablekeys.Trace) {
	w.t.Helper()
	var got []durablekeys.Trace
	for _, run := range w.runsOf(key, kind) {
		got = append(got, run.Trace)
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("the runs of %s of the kind %s have the traces %q, want %q", key, kind, got, want)
	}
}

func TestATraceReachesAllThatFollowsWithoutADelay(t *testing.T) {
	withBilling(t, func(t *testing.T, w *world) {
		var hasFailed atomic.Bool
		w.beforeRuns(func(_ context.Context, run turn) error {
			if isTask(run) && !hasFailed.Swap(true) {
				return fsm.Errorf(durablekeys.BadReply, "", "", "the first attempt fails")
			}
			return nil
		})

		w.want(w.post("order", `{
			"tasks": [{"body": {"then": {"send": [{"group": "billing", "to": "anna", "body": "paid"}]}}}],
			"send": [{"to": "now", "body": 1}, {"to": "later", "body": 1, "delay": 1}, {"to": "past", "body": 1, "at": "1999-01-01T00:00:00Z"}],
			"alarm": 1
		}`, traceHeader), "200 1")
		pass(10 * time.Second)

		w.wantTraces("order", "request", trace)
		w.wantTraces("order", "task", trace, trace)
		w.wantTraces("order", "result", trace)
		w.wantTraces("anna", "message", trace)
		w.wantTraces("now", "message", trace)
		w.wantTraces("later", "message", "")
		w.wantTraces("past", "message", "")
		w.wantTraces("order", "alarm", "")
		w.wantNoTasks()

		w.mu.Lock()
		defer w.mu.Unlock()
		for _, o := range w.outcomes {
			isTraced := o.Kind != "alarm" && o.Key != "later" && o.Key != "past"
			if (o.TraceID == trace.ID()) != isTraced {
				t.Errorf("the outcome of the %s of %s has the trace %q", o.Kind, o.Key, o.TraceID)
			}
		}
	})
}

// The messages wait, and so travel in one batch after their leader has died.
func TestEachMessageKeepsItsOwnTrace(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = true })
		other := strings.Replace(trace.ID(), "4", "1", 1)
		otherTrace := durablekeys.ParseTrace("00-" + other + "-00f067aa0ba902b7-00")
		w.post("a", send("b", "1"), traceHeader)
		w.post("a", send("b", "2"))
		w.post("a", send("b", "3"), "traceparent: "+string(otherTrace))
		w.post("a", send("b", "4"), traceHeader, traceHeader)
		w.post("a", send("b", "5"), "Traceparent: 00-x-y-01")

		w.kill(w.leader("a"))
		pass(30 * time.Second)
		w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = false })
		pass(30 * time.Second)

		w.wantMessages("b", "1", "2", "3", "4", "5")
		w.wantTraces("b", "message", trace, "", otherTrace, "", "")
	})
}

// loggedClient keeps the ID of its turn.
type loggedClient struct{ turnID string }

func (*loggedClient) HasLeft() bool { return false }

func (c *loggedClient) NoteTurn(id string) { c.turnID = id }

func TestTheEntryLearnsTheIDThatTheProgramGets(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		var client loggedClient
		if _, err := w.nodes["n1"].client.TakeTurn(t.Context(), group, "a", []byte("POST /a HTTP/1.1\r\n\r\n"), nil, &client); err != nil {
			t.Fatal(err)
		}
		w.want(client.turnID, w.runsOf("a", "request")[0].ID)
	})
}

func TestAFullStoreDrainsTracedMessages(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		var answers, traced atomic.Int64
		w.replyWith(func(run turn) string {
			if run.Key == "printer" {
				return send(run.From, "done")
			}

			answers.Add(1)
			if run.Trace != "" {
				traced.Add(1)
			}
			return "{}"
		})

		w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = true })
		const senders = 40
		for _, key := range numbers(senders) {
			w.want(w.post(key, send("printer", strings.Repeat("x", 50_000)), traceHeader), "200 ")
		}
		w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB = 1 })
		pass(5 * time.Second)
		w.want(w.post("shop", `{"values": {"n": 1}}`), string(fsm.OutOfMemory))

		w.changeData(func(k *fsm.Keyspace) { k.AlarmsPaused = false })
		pass(30 * time.Second)
		if left := w.stored("m"); left > 0 || answers.Load() != senders || traced.Load() == senders {
			t.Errorf("%d messages are left; %d were answered, %d of them with a trace", left, answers.Load(), traced.Load())
		}
	})
}

func TestATraceStateReachesOnlyItsClientsTurn(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.post("a", send("b", "1"), traceHeader, "TraceState: a=1", "tracestate: b=2")
		w.post("untraced", "{}", "tracestate: a=1")
		head := "GET /room HTTP/1.1\r\n" + traceHeader + "\r\ntracestate: c=3\r\n\r\n"
		_, _, _ = w.nodes[w.follower("room")].client.Open(t.Context(), group, "room", []byte(head), nil)
		pass(5 * time.Second)

		w.want(string(w.runsOf("a", "request")[0].TraceState), "a=1,b=2")
		w.want(string(w.runsOf("b", "message")[0].TraceState), "")
		w.want(string(w.runsOf("untraced", "request")[0].TraceState), "")

		w.mu.Lock()
		defer w.mu.Unlock()
		if !slices.ContainsFunc(w.runs, func(run turn) bool { return run.Kind == "open" && run.TraceState == "c=3" }) {
			t.Error("the opening has lost its state")
		}
	})
}
