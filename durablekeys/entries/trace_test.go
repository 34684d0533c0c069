package entries_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
)

// traceOf returns a trace that sorts as its digit does.
func traceOf(digit int) durablekeys.Trace {
	return durablekeys.ParseTrace(fmt.Sprintf("00-%d%031d-00f067aa0ba902b7-01", digit, 0))
}

// sendTraced runs a turn that sends one message to the key b.
func (s *shard) sendTraced(from, json string, trace durablekeys.Trace) {
	s.t.Helper()
	s.mustTake(entries.Turn{Key: from, StoredTrace: trace}, entries.Effects{Send: []durablekeys.Message{{To: "b", JSON: []byte(json)}}})
}

func TestMessagesKeepTheirOrderAndTheirTraces(t *testing.T) {
	s, longest := newShard(t), strings.Repeat("\xff", durablekeys.MaxKey)
	traces := []durablekeys.Trace{traceOf(9), "", traceOf(1), traceOf(5), ""}
	for n, trace := range traces {
		s.sendTraced(longest, fmt.Sprint(n), trace)
	}

	batch := s.firstBatch()
	if len(batch.Messages) != len(traces) {
		t.Fatalf("the batch has %+v", batch.Messages)
	}
	for n, m := range batch.Messages {
		if m.JSON != fmt.Sprint(n) || m.Trace != traces[n] || !m.Due.Equal(s.now) {
			t.Errorf("message %d is %+v", n, m)
		}
	}

	if _, err := entries.SettleBatch(s, batch, entries.BatchOutcome{Delivered: 2}, s.now); err != nil {
		t.Fatal(err)
	}
	s.mustRepair(durablekeys.Repair{Key: longest, Action: durablekeys.DiscardMessages, Message: string(batch.Messages[2].ID)})
	if left := s.firstBatch().Messages; !slices.Equal(left, batch.Messages[3:]) {
		t.Errorf("after two deliveries and a discard, %+v are left", left)
	}
}

// Release 0.7.0 reads a message's value as its ID and its JSON, and counts that JSON in the outbox.
func TestATraceIsOnlyInTheNameOfAMessage(t *testing.T) {
	plain, traced := newShard(t), newShard(t)
	plain.sendTraced("a", `"x"`, "")
	traced.sendTraced("a", `"x"`, traceOf(1))

	for _, name := range plain.names() {
		want, _ := plain.Get(name)
		switch name[0] {
		case 'm':
			got, _ := traced.Get(name + "~" + string(traceOf(1)))
			if len(got) != len(want) || !strings.HasSuffix(got, `"x"`) {
				t.Errorf("the message is %q; the names are %q", got, traced.names())
			}
		case 'o':
			if got, _ := traced.Get(name); got != want {
				t.Errorf("the outbox is %q, want %q", got, want)
			}
		}
	}

	var g entries.Gatherer
	traced.Scan("", "", func(name, value string) bool {
		g.Add(name, value)
		return true
	})
	var gathered []durablekeys.Waiting
	err := g.Flush(func(w *durablekeys.Whole) error {
		gathered = w.Messages
		return nil
	})
	listed := traced.messages("a")
	if err != nil || len(listed) != 1 || listed[0].JSON != `"x"` || listed[0].To != "b" || !slices.Equal(gathered, listed) {
		t.Errorf("an operator lists %+v, and a backup has %+v: %v", listed, gathered, err)
	}
}

func TestAFullStoreStoresNoTrace(t *testing.T) {
	for _, isFull := range []bool{false, true} {
		s := newShard(t)
		s.isFull = isFull
		s.mustTake(entries.Turn{Key: "a", StoredTrace: traceOf(1), Process: &entries.Process{}}, entries.Effects{
			Send: []durablekeys.Message{{To: "b", JSON: []byte("1")}}, Tasks: []durablekeys.Task{{JSON: []byte("1")}},
		})

		var kinds string
		s.Scan("", "", func(name, value string) bool {
			if strings.Contains(name+value, string(traceOf(1))) {
				kinds += name[:1]
			}
			return true
		})
		if want := map[bool]string{false: "jmp"}[isFull]; kinds != want {
			t.Errorf("full %t: the entries %q have the trace, want %q", isFull, kinds, want)
		}
	}
}
