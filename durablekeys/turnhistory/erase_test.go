package turnhistory_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/durablekeys/turns"
)

func (f *fixture) erase(keys ...string) {
	erased := durablekeys.ErasedKeys{Group: "shop"}
	for _, key := range keys {
		erased.Keys = append(erased.Keys, []byte(key))
	}
	f.Erase(erased)
}

// message returns the outcome of a failed message to a key of the shop.
func (f *fixture) message(from, to, body string) turns.Outcome {
	o := f.failed(to, 0)
	o.Cause.From = from
	o.JSON = turnjson.Encode(o.ID, to, time.Time{}, turnjson.MessageFields(from, body), &entries.View{})
	return o
}

func inBilling(o turns.Outcome, fromGroup string) turns.Outcome {
	o.Group, o.Keyspace, o.Cause.FromGroup = "billing", 2, fromGroup
	return o
}

func (f *fixture) recordsOf(o turns.Outcome) []durablekeys.TurnRecord {
	return f.Turns(durablekeys.TurnQuery{Keyspace: o.Keyspace, Key: []byte(o.Key)}).Records
}

// all returns everything that the history serves of an outcome's key.
func (f *fixture) all(o turns.Outcome) string {
	var text strings.Builder
	for _, r := range f.recordsOf(o) {
		for _, l := range r.Started {
			text.Write(l.Key)
		}
		if r.CausedBy != nil {
			text.Write(r.CausedBy.Key)
		}
		encoded, _ := json.Marshal(r)
		text.Write(encoded)
	}
	return text.String() + f.saved(o)
}

func TestAnErasureKeepsTheHistoryOfOtherKeys(t *testing.T) {
	f := newFixture(t)
	task := f.committed("order-2")
	task.Kind, task.Cause, task.Ending = "task", turnjson.Cause{Kind: "task", Name: "charge", Attempt: 1}, `{"customer":"annabel"}`
	others := []turns.Outcome{f.message("ben", "order-1", `"hanna"`), inBilling(f.message("ben", "invoice", "1"), "shop"), task}

	var before []string
	for _, o := range others {
		f.Add(o)
		before = append(before, f.all(o))
	}
	own, namesake := f.message("ben", "anna", "1"), inBilling(f.message("ben", "anna", "1"), "")
	f.Add(own)
	f.Add(namesake)
	since := f.list("order-1").Since

	f.erase("anna")
	for n, o := range others {
		f.want(o.Key, f.all(o), before[n])
	}
	f.want("the erased key", f.all(own), "")
	f.want("its namesake in another group", len(f.recordsOf(namesake)), 1)
	f.want("the failures", []any{len(f.list("").Records), f.list("order-1").Since}, []any{1, since})
}

// Each case is a way in which a turn of another key can have the erased one, both before the erasure and under way during it.
func TestAnErasureLeavesNoMention(t *testing.T) {
	for name, change := range map[string]func(*fixture, *turns.Outcome){
		"its message":                  func(f *fixture, o *turns.Outcome) { *o = f.message("anna", o.Key, `"hush"`) },
		"its message to another group": func(f *fixture, o *turns.Outcome) { *o = inBilling(f.message("anna", o.Key, `"hush"`), "shop") },
		"what its message has caused": func(f *fixture, o *turns.Outcome) {
			*o = f.committed(o.Key)
			o.TraceID, o.Err, o.Changed = "hush", errors.New("hush"), []durablekeys.Value{{Name: "hush"}, {Name: "hush", JSON: []byte("1")}}
			o.Effects.Tasks = []durablekeys.Task{{Name: "hush"}}
		},
		"its question": func(f *fixture, o *turns.Outcome) {
			*o = f.message("anna", o.Key, `"hush"`)
			o.Kind, o.Cause.Kind = durablekeys.KindQuestion, durablekeys.KindQuestion
		},
		"a question to it": func(_ *fixture, o *turns.Outcome) { o.Asked = []durablekeys.Question{{Key: "anna"}} },
		"its answer": func(_ *fixture, o *turns.Outcome) {
			view := &entries.View{Results: [][]byte{[]byte(`{"status":200,"body":"hush"}`)}}
			o.JSON = turnjson.Encode(o.ID, o.Key, time.Time{}, turnjson.MessageFields("ben", "1"), view)
		},
		"a link": func(_ *fixture, o *turns.Outcome) { o.Effects.Send = []durablekeys.Message{{To: "anna"}} },
		"a link from another group": func(_ *fixture, o *turns.Outcome) {
			*o = inBilling(*o, "")
			o.Effects.Send = []durablekeys.Message{{Group: "shop", To: "anna"}}
		},
		"a path": func(_ *fixture, o *turns.Outcome) {
			o.Kind, o.Cause = "request", turnjson.Cause{Kind: "request", Method: "PUT", Path: "/seats/anna/hush"}
		},
		"a value's name":  func(_ *fixture, o *turns.Outcome) { o.Changed = []durablekeys.Value{{Name: "holds/anna"}} },
		"a task's name":   func(_ *fixture, o *turns.Outcome) { o.Effects.Tasks = []durablekeys.Task{{Name: "mail anna"}} },
		"a task's result": func(_ *fixture, o *turns.Outcome) { o.Result, o.Ending = durablekeys.TurnCommitted, `["anna","hush"]` },
		"an error":        func(_ *fixture, o *turns.Outcome) { o.Err = errors.New("anna is no number") },
		"an index's name": func(_ *fixture, o *turns.Outcome) {
			o.Effects.Index = &entries.IndexChange{Indexes: []string{"of-anna"}}
		},
		"a listed index": func(_ *fixture, o *turns.Outcome) { o.Listed = []turns.IndexRead{{Index: "of-anna"}} },
		"a body":         func(f *fixture, o *turns.Outcome) { *o = f.message("ben", o.Key, `{"anna":"hush"}`) },
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			ended, running := f.message("ben", "ended", "1"), f.message("ben", "running", "1")
			change(f, &ended)
			change(f, &running)
			f.Add(ended)
			pass(time.Second)

			f.erase("cleo", "anna")
			f.Add(running)
			for _, o := range []turns.Outcome{ended, running} {
				if all := f.all(o); strings.Contains(all, "anna") || strings.Contains(all, "hush") || len(f.recordsOf(o)) != 1 {
					t.Errorf("%s: the key %s has %s", name, o.Key, all)
				}
			}
		})
	}
}

func TestAnErasureKeepsTheRestOfARecord(t *testing.T) {
	f := newFixture(t)
	o := f.committed("event")
	o.Cause.From, o.TraceID = "ben", "trace"
	o.Changed = []durablekeys.Value{{Name: "old"}, {Name: "seats", JSON: []byte("[1]")}}
	o.Effects = entries.Effects{
		Send: []durablekeys.Message{{ID: "m1", To: "anna"}, {ID: "m2", To: "ben"}}, Tasks: []durablekeys.Task{{ID: "t1", Name: "print"}},
		Index:   &entries.IndexChange{Indexes: []string{"by-date"}},
		Respond: []durablekeys.LateResponse{{To: "r1", Response: []byte("HTTP/1.1 402 Payment Required\r\n\r\n")}},
	}
	o.Listed = []turns.IndexRead{{Index: "by-seat"}}
	f.Add(o)
	want := f.recordsOf(o)
	want[0].Started, want[0].Omitted = want[0].Started[1:], 1

	f.erase("anna")
	got, _ := json.Marshal(f.recordsOf(o))
	wanted, _ := json.Marshal(want)
	if string(got) != string(wanted) {
		t.Errorf("the record is\n%s, want\n%s", got, wanted)
	}
}

func TestAnErasureDropsWhatAReceiverMayHaveCopied(t *testing.T) {
	f := newFixture(t)
	later, task := f.message("ben", "order", `"hush"`), f.committed("order")
	task.Cause.From, task.Ending = "", `"hush"`
	f.Add(f.committed("order")) // from anna
	f.Add(later)
	f.Add(task)

	f.erase("anna")
	if all := f.all(later); strings.Contains(all, "hush") || len(f.recordsOf(later)) != 3 {
		t.Errorf("the receiver has %s", all)
	}
}

func TestWhichTextsMentionAKey(t *testing.T) {
	padding := strings.Repeat("-", 110)
	for _, c := range []struct {
		key, text string
		mentions  bool
	}{
		{"anna", `"Dear Anna,"`, true},
		{"anna", `"hi\nanna"`, true},
		{"anna", `"to%20anna"`, true},
		{"anna", `"customer_anna"`, true},
		{"anna", `"100% \x \u12 anna \`, true},
		{"a@b.c", `"/to/a%40b.c"`, true},
		{"a b", `"?name=a+b"`, true},
		{"a/b", `"a\/b"`, true},
		{`a"b\`, `"a\"b\\"`, true},
		{"a%40b", `"a%40b"`, true},
		{"zoë😀", `"zo\u00EB\ud83d\ude00"`, true},
		{"田中", `"田中さん"`, true},
		{"\xff\xfe", `"//4="`, true},
		{"\xffa", `"%FFa"`, true},
		{"+++", `"a+++b"`, true},
		{"anna@example.com", padding + "anna@example.com", true},
		{"anna@example.com", padding + "anne@example.com", false},
		{"user-1", `"user-12"`, false},
		{"user-12", `"user-1"`, false},
		{"anna", `"hanna"`, false},
	} {
		f := newFixture(t)
		o := f.committed("other")
		o.Cause.From, o.Ending = "ben", c.text
		f.Add(o)

		f.erase(c.key)
		f.want(fmt.Sprintf("%s mentions %q", c.text, c.key), f.recordsOf(o)[0].TaskEnding == "(erased)", c.mentions)
	}
}

func TestATurnUnderWayOutlastsNoErasure(t *testing.T) {
	for name, later := range map[string]func(*fixture){
		"at once":         func(*fixture) {},
		"after a repeat":  func(f *fixture) { f.erase("anna") },
		"after two hours": func(*fixture) { pass(2 * time.Hour) },
		"after many others": func(f *fixture) {
			for n := range 100 {
				f.erase(fmt.Sprint("key-", n))
			}
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			go f.Run(t.Context())
			running := f.message("ben", "anna", "1")
			pass(time.Second)

			f.erase("anna")
			later(f)
			f.Add(running)
			f.want(name, f.all(running), "")

			f.Add(f.committed("anna"))
			f.want(name+", a later turn", len(f.recordsOf(running)), 1)
		})
	}
}

func TestErasuresAtTheSameTimeAllTakeEffect(t *testing.T) {
	f := newFixture(t)
	var keys []string
	o := f.committed("")
	for n := range 8 {
		keys = append(keys, fmt.Sprint("customer-", n))
		o.Effects.Send = append(o.Effects.Send, durablekeys.Message{To: keys[n]})
	}
	for n := range 2000 {
		o.Key = fmt.Sprint("list-", n)
		f.Add(o)
	}

	var wg sync.WaitGroup
	for _, key := range keys {
		wg.Go(func() { f.erase(key) })
	}
	wg.Wait()
	f.want("the links", f.recordsOf(o)[0].Started, "[]")
}

// A node must confirm an erasure within five seconds.
func BenchmarkErasingManyKeysFromAFullHistory(b *testing.B) {
	f := newFixture(b)
	for n := range 20_000 {
		f.Add(f.committed(fmt.Sprint("customer-", n)))
		f.Add(f.message("ben", fmt.Sprint("customer-", n), `"`+strings.Repeat(`customer-x\n%20`, 100)+`"`))
	}
	var keys []string
	for n := range durablekeys.MaxRepairs {
		keys = append(keys, fmt.Sprint("customer-", n))
	}

	for b.Loop() {
		f.erase(keys...)
	}
}
