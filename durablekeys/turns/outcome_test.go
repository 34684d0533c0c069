package turns_test

import (
	"context"
	"encoding/json"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
	"weak"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/durablekeys/turns"
)

func (w *world) observe(o *turns.Outcome) {
	var sent turnjson.Cause
	err := json.Unmarshal([]byte("{"+string(o.Fields)+"}"), &sent)
	if (err != nil || o.Cause != sent) && utf8.ValidString(o.Cause.From+o.Cause.Path) {
		w.t.Errorf("the outcome has the cause %+v, but the program got %+v (%v)", o.Cause, sent, err)
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.outcomes = append(w.outcomes, *o)
}

// takeOutcomes describes the outcomes since its last call, sorted.
func (w *world) takeOutcomes() string {
	w.mu.Lock()
	defer w.mu.Unlock()

	var lines []string
	for _, o := range w.outcomes {
		lines = append(lines, fmt.Sprintf("%s %s %d values=%d failed=%t", o.Key, o.Kind, o.Status, len(o.Effects.Values), o.Err != nil))
	}
	w.outcomes = nil

	slices.Sort(lines)
	return strings.Join(lines, "; ")
}

func TestOutcomesAreReportedAfterTheirCommit(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.post("a", `{"alarm": 1, "send": [{"to": "b", "body": "hello"}]}`, withID)
		pass(3 * time.Second)
		w.want(w.takeOutcomes(), "a alarm 200 values=3 failed=false; a request 200 values=3 failed=false; b message 200 values=3 failed=false")

		w.post("a", `{"alarm": 1, "send": [{"to": "b", "body": "hello"}]}`, withID)
		w.post("a", `{"status": 500}`)
		w.post("a", `{"misspelt": 1}`)
		w.want(w.takeOutcomes(), "a request 0 values=0 failed=false; a request 0 values=0 failed=true; a request 500 values=0 failed=false")

		w.delayCalls(w.leader("a"), 300*time.Millisecond)
		result := w.begin("POST", "a", "")
		pass(250 * time.Millisecond)
		w.want(w.takeOutcomes(), "")

		w.want(<-result, "200 2")
		w.want(w.takeOutcomes(), "a request 200 values=3 failed=false")
	})
}

// outcomesOf returns the outcomes of a key's turns of a kind.
func (w *world) outcomesOf(key, kind string) []turns.Outcome {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.outcomes), func(o turns.Outcome) bool { return o.Key != key || o.Kind != kind })
}

func TestAnOutcomeSaysWhereTheTimeHasGone(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.beforeRuns(func(context.Context, turn) error {
			pass(time.Second)
			return nil
		})
		first, second := w.begin("POST", "a", `{"status": 500}`), w.begin("POST", "a", "")
		<-first
		w.delayCalls(w.leader("a"), 100*time.Millisecond)
		<-second

		list := w.outcomesOf("a", "request")
		failed, waited := list[0], list[1]
		w.want(fmt.Sprintln(failed.Result, failed.InQueue, failed.InProgram, failed.Version, failed.JSON != nil), "failed 0s 1s 1 true\n")
		w.want(fmt.Sprintln(waited.Result, waited.InQueue, waited.InProgram, waited.InCommit >= 100*time.Millisecond, waited.JSON != nil), "committed 1s 1s true false\n")
	})
}

func TestAnOutcomeHasTheIDsOfTheTurnsThatItCauses(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.post("a", `{"send": [{"to": "c", "body": 1}, {"to": "b", "body": 2}], "tasks": [{"body": {}}]}`)
		pass(3 * time.Second)

		request := w.outcomesOf("a", "request")[0]
		w.want(request.Effects.Send[0].ID, w.outcomesOf("c", "message")[0].ID)
		w.want(request.Effects.Send[1].ID, w.outcomesOf("b", "message")[0].ID)
		w.want(request.Effects.Tasks[0].ID, w.outcomesOf("a", "task")[0].ID)

		stored, _ := w.State().DurableData(group)
		for _, kind := range []string{"request", "task", "result"} {
			w.want(fmt.Sprint(w.outcomesOf("a", kind)[0].Keyspace), fmt.Sprint(stored.ID))
		}
	})
}

func TestAValueThatIsOnlySentBackHasNotChanged(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.post("a", `{"values": {"same": 1, "other": 1, "deleted": 1}}`)
		w.post("a", `{"values": {"same": 1, "other": 2, "deleted": null, "missing": null, "folder/a": 1}}`)

		var names []string
		for _, v := range w.outcomesOf("a", "request")[1].Changed {
			names = append(names, v.Name)
		}
		w.want(strings.Join(slices.Sorted(slices.Values(names)), " "), "deleted folder/a other")
	})
}

func TestATurnWhoseCommitIsNotConfirmedKeepsItsEffects(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		leader := w.leader("a")
		w.delayCalls(leader, 300*time.Millisecond)
		result := w.begin("POST", "a", send("b", "hello"))
		pass(100 * time.Millisecond)
		w.kill(leader)
		<-result

		first := w.outcomesOf("a", "request")[0]
		w.want(fmt.Sprintln(first.Result, len(first.Effects.Send)), "unknown 1\n")
	})
}

func TestADeferredRequestDoesNotKeepItsTurn(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		var sent weak.Pointer[durablekeys.Run]
		var program durablekeys.TurnSender = senderFunc(func(run *durablekeys.Run) string {
			sent = weak.Make(run)
			return `{"defer": true}`
		})
		w.program.Store(&program)
		result := w.begin("POST", "a", "")
		pass(time.Second)

		runtime.GC()
		w.want(fmt.Sprint(len(w.outcomesOf("a", "request")), sent.Value() == nil), "1 true")
		<-result
	})
}
