package turns_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// boundTurns restarts the nodes' runners with a limit.
func (w *world) boundTurns(bytes int64) {
	w.memoryBytes = bytes
	for name, n := range w.nodes {
		n.stop()
		w.start(name, w.Kill(name))
		w.awaitAllReplicas()
	}
	pass(time.Minute)
}

// tally counts the results by their first word.
func tally(results []<-chan string) map[string]int {
	counts := map[string]int{}
	for _, result := range results {
		counts[strings.Fields(<-result)[0]]++
	}
	return counts
}

func TestWhatTurnsHaveReadIsBoundedByTheNodesMemory(t *testing.T) {
	large := `"` + strings.Repeat("x", 200_000) + `"`
	for name, c := range map[string]struct{ values, read string }{
		"pages":           {`"items/1": ` + large, allItems},
		"answers":         {`"n": 1`, `{"key": "large"}`},
		"the key's state": {`"n": ` + large, toB},
	} {
		t.Run(name, func(t *testing.T) {
			withQuestions(t, func(t *testing.T, w *world, _ *scripted) {
				w.post("large", replying(`{"values": {"n": `+large+`}}`))
				w.post("a", replying(`{"values": {`+c.values+`}}`))
				w.boundTurns(8 << 20) // a group's turns may have read 3 MiB, and each counts twice

				for range 2 { // the second round finds all memory free again
					var results []<-chan string
					for range 30 {
						results = append(results, w.begin("GET", "a", `{"seconds": 5, "reads": [`+c.read+`], "reply": {}}`))
					}
					pass(6 * time.Second)
					small := w.ask("n1", "GET", "a", asking())
					if name != "the key's state" {
						small = w.ask("n1", "GET", "a", asking(valueN))
					}

					if got := tally(results); got["200"] != 8 || got[string(fsm.Exhausted)] != 22 || small[:3] != "200" {
						t.Fatalf("the large reads have ended with %v, and a small one beside them with %s", got, small)
					}
				}
			})
		})
	}
}

func TestWaitingRequestsLeaveMemoryForReadsAndForOtherGroups(t *testing.T) {
	withQuestions(t, func(t *testing.T, w *world, _ *scripted) {
		w.putBilling(handlesQuestions, group)
		w.post("a", replying(`{"values": {"items/1": "`+strings.Repeat("x", 20_000)+`"}}`))
		w.boundTurns(1 << 20)

		var results []<-chan string
		for range 60 {
			results = append(results, w.begin("POST", "a", `{"seconds": 0.1, "reads": [`+allItems+`], "reply": {}}`))
		}
		for _, key := range numbers(12) {
			if _, err := w.entry("a").TakeTurn(t.Context(), "billing", key, []byte("GET / HTTP/1.1\r\n\r\n"), nil, nil); err != nil {
				t.Errorf("another group's request has failed: %v", err)
			}
		}
		w.want(fmt.Sprint(tally(results)), "map[200:48 exhausted:12]")
	})
}

func TestAnswersTakeMemoryWhileTheirReadWaitsForAnother(t *testing.T) {
	withQuestions(t, func(t *testing.T, w *world, _ *scripted) {
		w.post("large", replying(`{"values": {"n": "`+strings.Repeat("x", 200_000)+`"}}`))
		w.boundTurns(8 << 20)

		var results []<-chan string
		for range 30 {
			results = append(results, w.begin("GET", "a", asking(questionList(`{"key": "large"}`, questionTo("b", `{"seconds": 20}`)))))
		}
		pass(5 * time.Second)
		if waiting := slices.DeleteFunc(slices.Clone(results), func(r <-chan string) bool { return len(r) > 0 }); len(waiting) != 8 {
			t.Errorf("%d turns are waiting with a large answer", len(waiting))
		}
		tally(results)
	})
}

func TestATurnThatIsAloneFitsAnyMemory(t *testing.T) {
	withQuestions(t, func(_ *testing.T, w *world, _ *scripted) {
		large := `"` + strings.Repeat("x", 400_000) + `"`
		w.post("a", replying(`{"values": {"n": `+large+`, "items/1": `+large+`}}`))
		w.boundTurns(1 << 20)
		w.want(w.ask("n1", "GET", "a", `{"reads": [`+allItems+`,`+allItems+`], "reply": {}}`), "200 ")
	})
}
