package turns_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
)

const withID = "Idempotency-Key: 1"

func TestAKeysTurnsRunInOrderAndShareCommits(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		const commit = 20 * time.Millisecond
		w.delayCalls(w.leader("a"), commit)

		began := time.Now()
		var results []<-chan string
		for range 50 {
			results = append(results, w.begin("POST", "a", ""))
		}
		for n, result := range results {
			w.want(<-result, fmt.Sprint("200 ", n+1))
		}
		if took, runs := time.Since(began), len(w.runsOf("a", "request")); took > 5*commit || runs != 50 {
			t.Errorf("%d runs have taken %v of virtual time", runs, took)
		}
	})
}

func TestNoResponseRestsOnAnUncommittedTurn(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.want(w.post("a", ""), "200 1")
		w.delayCalls(w.leader("a"), 300*time.Millisecond)

		requests := []struct {
			result <-chan string
			want   string
		}{
			{w.begin("POST", "a", "", withID), "200 2"},
			{w.begin("POST", "a", "", withID), "200 2"},
			{w.begin("PUT", "a", "", withID), string(fsm.KeyReused)},
			{w.begin("POST", "a", `{"status": 500}`), "500 3"},
			{w.begin("POST", "a", `{"misspelt": 1}`), string(durablekeys.BadReply)},
			{w.begin("GET", "a", ""), `200 {"requests":2,"alarms":0,"messages":null}`},
		}
		pass(250 * time.Millisecond)
		for _, r := range requests {
			if len(r.result) > 0 {
				t.Errorf("%q has come before the commit", r.want)
			}
		}
		for _, r := range requests {
			w.want(<-r.result, r.want)
		}
	})
}

func TestAWaitForACommitIsBounded(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.changeData(func(k *fsm.Keyspace) { k.MinInSync = 3 })
		pass(time.Second)
		w.kill(w.follower("a"))

		began := time.Now()
		result := make(chan string, 1)
		go func() { result <- w.ask(w.leader("a"), "POST", "a", "") }()
		pass(turns.StoreTimeout + time.Second)

		first := w.outcomesOf("a", "request")[0]
		w.want(fmt.Sprintln(first.Result, first.InCommit, first.Arrived.Sub(began)), "unknown 30s 0s\n")
		w.want(<-result, string(fsm.UnknownOutcome))
	})
}

func TestASlowTurnDelaysNeitherAGETNorOtherKeys(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		release := w.holdRuns(func(t turn) bool { return t.Key == "a" && isPost(t) })
		slow, next := w.begin("POST", "a", ""), w.begin("POST", "a", "")

		for _, key := range numbers(20) {
			w.want(w.post(key, ""), "200 1")
		}
		if s := w.state("a"); s.Requests != 0 || len(slow) > 0 || len(w.runsOf("a", "request")) != 1 {
			t.Errorf("beside the slow turn, the key has %+v", s)
		}

		release()
		w.want(<-slow+", "+<-next, "200 1, 200 2")
	})
}

func TestAKeysQueueHasALimit(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		release := w.holdRuns(func(t turn) bool { return t.Key == "a" && isPost(t) })
		var results []<-chan string
		for range 1100 {
			results = append(results, w.begin("POST", "a", ""))
		}
		w.want(w.post("a", ""), string(fsm.Exhausted))
		w.want(w.post("b", ""), "200 1")

		release()
		accepted := 0
		for _, result := range results {
			if <-result != string(fsm.Exhausted) {
				accepted++
			}
		}
		if got := w.state("a").Requests; got != accepted || got < 1000 {
			t.Errorf("%d requests were accepted, and %d have taken effect", accepted, got)
		}
		w.want(w.post("a", ""), fmt.Sprint("200 ", accepted+1))
	})
}

func TestARepeatGetsTheFirstResponseUntilItsReceiptExpires(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		const refuses = `{"status": 409}`
		w.setTTL(durablekeys.DefaultIdempotencyTTL)
		w.want(w.post("a", `{"status": 500}`, withID), "500 1") // which leaves no receipt
		w.want(w.ask("n1", "POST", "a", refuses, withID), "409 1")
		w.want(w.post("a", ""), "200 2")
		w.want(w.post("b", "", withID), "200 1")

		w.serve(durablekeys.DefaultIdempotencyTTL)
		w.want(w.ask("n2", "POST", "a", refuses, withID), "409 1")
		w.want(w.post("a", "", withID), string(fsm.KeyReused))
		w.want(w.post("a", refuses, withID, "Authorization: other"), string(fsm.KeyReused))
		if runs := w.runsOf("a", "request"); len(runs) != 3 || runs[0].ID != runs[1].ID || runs[0].ID == w.runsOf("b", "request")[0].ID {
			t.Errorf("the runs are %+v", runs)
		}

		w.serve(durablekeys.DefaultIdempotencyTTL + 5*time.Minute)
		if left := w.stored("r"); left != 0 {
			t.Errorf("%d receipts are left", left)
		}
		w.want(w.post("a", refuses, withID), "409 3")
	})
}

func TestRequestsInARowShareOneReceipt(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		for n := range 20 {
			w.want(w.post("a", ""), fmt.Sprint("200 ", n+1))
		}
		if got := w.stored("r"); got != 1 {
			t.Errorf("the key has %d receipts", got)
		}
	})
}

func TestARequestTakesEffectOnceWhateverBecomesOfItsLeader(t *testing.T) {
	events := map[string]func(w *world, leader string){
		"killed": func(w *world, leader string) { w.kill(leader) },
		"cut off": func(w *world, leader string) {
			w.Nodes()[leader].Cut.Store(w.State())
			pass(5 * time.Second)
			w.kill(leader)
		},
		"split": func(w *world, leader string) {
			if _, err := w.Nodes()[leader].Store.Split(w.t.Context(), data, 64); err != nil {
				w.t.Fatal(err)
			}
		},
		"resharded": func(w *world, _ string) { w.Reshard(data, fsm.Layout{Shards: 7}) },
	}
	moments := map[string]func(w *world) (resume func()){
		"during the run": func(w *world) func() { return w.holdRuns(isPost) },
		"before the commit": func(w *world) func() {
			leader := w.Nodes()[w.leader("a")]
			w.delayCalls(w.leader("a"), 200*time.Millisecond)
			return func() { leader.Transfer.Store(nil) }
		},
		"before the response": func(w *world) func() {
			w.loseAnswers(func(string) bool { return true })
			return func() { w.loses.Store(nil) }
		},
	}

	for eventName, event := range events {
		for momentName, stall := range moments {
			t.Run(eventName+" "+momentName, func(t *testing.T) {
				withWorld(t, func(t *testing.T, w *world) {
					resume := stall(w)
					results := []<-chan string{w.begin("POST", "a", ""), w.begin("POST", "a", "", withID), w.begin("POST", "a", "")}
					pass(50 * time.Millisecond)
					event(w, w.leader("a"))
					resume()

					got := map[string]bool{}
					for _, result := range results {
						got[<-result] = true
					}
					ids := map[string]bool{}
					for _, run := range w.runsOf("a", "request") {
						ids[run.ID] = true
					}
					if s := w.state("a"); !got["200 1"] || !got["200 2"] || !got["200 3"] || s.Requests != 3 || len(ids) != 3 {
						t.Errorf("after the responses %v and runs with %d IDs, the key has %+v", got, len(ids), s)
					}
				})
			})
		}
	}
}

func TestAStepNeedsTheLeadAndTheKeyspaceThatItNames(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		apply := func(node string, step turns.Step) (turns.Pending, error) {
			step.Group, step.Key = group, "a"
			step.Run = func(entries.Shard, time.Time) (entries.Result, error) { return entries.Result{}, nil }
			return w.Nodes()[node].Store.Turns().Apply(t.Context(), &step)
		}
		pending, err := apply(w.leader("a"), turns.Step{})
		if err != nil {
			t.Fatal(err)
		}

		lead, reopened, later := pending.Lead(), pending.Lead(), pending.Lead()
		reopened.Opening++
		later.Epoch++
		for n, step := range []turns.Step{{Lead: reopened}, {Lead: later}, {Keyspace: lead.Shard.Keyspace + 1}} {
			if _, err := apply(w.leader("a"), step); fsm.KindOf(err) != durablekeys.NotLeader {
				t.Errorf("step %d: %v", n, err)
			}
		}
		if _, err := apply(w.follower("a"), turns.Step{}); fsm.KindOf(err) != durablekeys.NotLeader {
			t.Errorf("at a follower: %v", err)
		}
	})
}

func TestAFailureChangesNothingAndIsUnknownAfterALostAnswer(t *testing.T) {
	for _, c := range []struct {
		body string
		kind fsm.Kind // of the run's error
		want string
		runs int
	}{
		{`{"status": 503}`, "", "503 1", 1},
		{`{"alarm": "9999-01-01T00:00:00Z"}`, "", string(durablekeys.BadReply), 1},
		{`{"send": [{"to": "b"}, {"to": "c", "at": "9999-01-01T00:00:00Z"}]}`, "", string(durablekeys.BadReply), 1},
		{"", durablekeys.TimedOut, string(durablekeys.TimedOut), 1},
		{"", durablekeys.NoTurns, string(durablekeys.NoTurns), 1},
		{"", durablekeys.OwnerLost, string(durablekeys.OwnerLost), 3},
	} {
		withWorld(t, func(t *testing.T, w *world) {
			if c.kind != "" {
				w.beforeRuns(func(context.Context, turn) error { return fsm.Errorf(c.kind, "", "", "why") })
			}
			w.want(w.post("a", c.body), c.want)
			if runs, stored := len(w.runsOf("a", "request")), w.stored("kvrm"); runs != c.runs || stored != 0 {
				t.Errorf("%+v: %d runs have left %d entries", c, runs, stored)
			}

			w.loseOneAnswer()
			w.want(w.post("a", c.body), string(fsm.UnknownOutcome))
		})
	}
}

// The receipt of the other request may expire before a delayed copy arrives.
func TestARefusedRepeatIsUnknownAfterALostAnswer(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.want(w.post("a", "", withID), "200 1")
		w.loseOneAnswer()
		w.want(w.post("a", "{}", withID), string(fsm.UnknownOutcome))
	})
}

func (w *world) loseOneAnswer() {
	var calls atomic.Int64
	w.loseAnswers(func(string) bool { return calls.Add(1) == 1 })
}

func TestATurnRunsAgainAfterAWriteThroughTheStorage(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		release := w.holdRuns(isPost)
		result := w.begin("POST", "a", "")

		shard, _ := entries.ShardOf(w.State(), group, "a")
		owner := durablekeys.Caller{Group: group, Instance: "i1", Key: "a", Epoch: shard.Epoch}
		change := durablekeys.Change{Values: []durablekeys.Value{{Name: "requests", JSON: json.RawMessage("7")}}}
		if _, err := w.Nodes()["n1"].Store.DurableKeys().Write(t.Context(), owner, change); err != nil {
			t.Fatal(err)
		}

		release()
		w.want(<-result, "200 8")
	})
}

func TestNoReplyIsCommittedForAnOwnerWithoutTurns(t *testing.T) {
	withVersion(t, false, func(_ *testing.T, w *world) { w.want(w.post("a", ""), string(durablekeys.NoTurns)) })
}

func TestAnOPTIONSRequestMayWrite(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.want(w.ask("n1", "OPTIONS", "a", ""), "200 1")
		w.want(w.post("a", ""), "200 2")
	})
}

func TestATurnReadsAFolderOnDemand(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.want(w.post("a", `{"values": {"f/1": 1, "f/2": 2, "f/3": 3}}`), "200 1")
		w.want(w.post("a", `{"read": {"prefix": "f/", "after": "f/1", "limit": 1}}`), `200 {"values":{"f/2":2},"more":true}`)
		w.want(w.post("a", `{"read": {"names": []}}`), `200 {"values":{},"more":false}`)
	})
}

func TestAnAlarmRingsOnceOnABusyKey(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.beforeRuns(func(context.Context, turn) error {
			pass(10 * time.Millisecond)
			return nil
		})

		// The queue is never empty, and each request sets an alarm unless the key has one.
		var results []<-chan string
		for range 250 {
			results = append(results, w.begin("POST", "a", `{"alarm": 1, "unlessSet": true}`))
		}
		for n, result := range results {
			w.want(<-result, fmt.Sprint("200 ", n+1))
		}

		pass(time.Minute)
		s, rung, requests := w.state("a"), w.runsOf("a", "alarm"), w.runsOf("a", "request")
		if s.Alarms != 1 || len(rung) != 1 || rung[0].Alarm != nil || len(requests) != 250 || w.stored("a") != 0 {
			t.Errorf("after %d runs of the alarm and %d of requests, the key has %+v", len(rung), len(requests), s)
		}
	})
}

func TestAFailedAlarmRunsAgainWithItsID(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.beforeRuns(func(_ context.Context, t turn) error {
			if t.Kind == "alarm" && len(w.runsOf("a", "alarm")) < 3 {
				return fsm.Errorf(durablekeys.BadReply, "", "", "why")
			}
			return nil
		})
		for range 2 {
			w.post("a", `{"alarm": 0}`)
			pass(10 * time.Second)
		}

		runs := w.runsOf("a", "alarm")
		if s := w.state("a"); s.Alarms != 2 || len(runs) != 4 || runs[0].ID != runs[2].ID || runs[2].ID == runs[3].ID {
			t.Errorf("after the runs %+v, the key has %+v", runs, s)
		}
	})
}

func TestAFullStoreReplaysDeletesAndDeliversMessages(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.want(w.post("a", `{"send": [{"to": "b", "body": "late", "delay": 30}]}`, withID), "200 1")
		w.want(w.post("b", ""), "200 1")
		w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB = 1 })
		for n := range 4 {
			w.post("a", fmt.Sprintf(`{"values": {"f/%d": %q}}`, n, strings.Repeat("x", 500_000)))
		}
		pass(5 * time.Second)

		w.want(w.post("c", ""), string(fsm.OutOfMemory))
		w.want(w.post("a", `{"send": [{"to": "b", "body": "late", "delay": 30}]}`, withID), "200 1")
		pass(30 * time.Second)
		w.wantMessages("b", "late")

		w.want(w.post("a", `{"values": {"f/0": null, "f/1": null, "f/2": null, "f/3": null}}`, "Idempotency-Key: 2"), "200 2")
		pass(5 * time.Second)
		w.want(w.post("c", ""), "200 1")
	})
}
