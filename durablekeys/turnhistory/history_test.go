package turnhistory_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turnhistory"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// fixture is a history whose turns are a microsecond apart, in the data with the ID 1.
type fixture struct {
	*turnhistory.History
	t       testing.TB
	cluster *fsmtest.Cluster
	count   int
}

func newFixture(t testing.TB) *fixture {
	cluster := fsmtest.New()
	return &fixture{History: turnhistory.New(cluster), t: t, cluster: cluster}
}

func (f *fixture) Add(o turns.Outcome) { f.History.Add(&o) }

// committed returns the outcome of a new message from anna, which has changed a value.
func (f *fixture) committed(key string) turns.Outcome {
	f.count++
	return turns.Outcome{
		Group: "shop", Key: key, Keyspace: 1, ID: fmt.Sprintf("%032x", f.count), Kind: "message", Cause: turnjson.Cause{Kind: "message", From: "anna"}, Version: 1,
		Arrived: time.Now().Add(1), Time: f.cluster.Now().Add(time.Duration(f.count) * time.Microsecond),
		InQueue: time.Millisecond, InProgram: time.Millisecond, InCommit: time.Millisecond,
		Result: durablekeys.TurnCommitted, Status: 200, Changed: []durablekeys.Value{{Name: "total", JSON: []byte("1")}},
	}
}

// failed returns the outcome of a new message whose body has a size, and that has failed.
func (f *fixture) failed(key string, size int) turns.Outcome {
	o := f.committed(key)
	o.Result, o.Status, o.Changed = durablekeys.TurnFailed, 500, nil
	o.JSON = turnjson.Encode(o.ID, key, o.Time, turnjson.MessageFields("anna", `"`+strings.Repeat("x", size)+`"`), &entries.View{})
	return o
}

func (f *fixture) list(key string) durablekeys.TurnRecords {
	return f.Turns(durablekeys.TurnQuery{Keyspace: 1, Key: []byte(key)})
}

func (f *fixture) saved(o turns.Outcome) string {
	return string(f.SavedTurn(durablekeys.TurnQuery{Keyspace: o.Keyspace, Key: []byte(o.Key), ID: o.ID}).JSON)
}

func (f *fixture) want(what string, got, want any) {
	f.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		f.t.Errorf("%s: got %.300v, want %v", what, fmt.Sprint(got), want)
	}
}

func TestEachKindLeadsToItsCause(t *testing.T) {
	for want, cause := range map[string]turnjson.Cause{
		"GET /a":                       {Kind: "request", Method: "GET", Path: "/a"},
		"open /a as listener l1":       {Kind: "open", Method: "GET", Path: "/a", Listener: "l1"},
		"alarm":                        {Kind: "alarm"},
		"task charge, attempt 1; task": {Kind: "task", Name: "charge", Attempt: 1},

		"result of task charge; task t1":           {Kind: "result", Name: "charge", Task: "t1", Error: "declined"},
		"frame from listener l1; listener l1":      {Kind: "frame", Listener: "l1"},
		"close of listener l1 (slow); listener l1": {Kind: "close", Listener: "l1", Reason: "slow"},
		"message from \xff; message \xff":          {Kind: "message", From: "\xff"},
		"message from a in group g; message g/a":   {Kind: "message", From: "a", FromGroup: "g"},
	} {
		f := newFixture(t)
		o := f.committed("key")
		o.ID, o.Kind, o.Cause = "", cause.Kind, cause
		f.Add(o)

		r := f.list("key").Records[0]
		got := r.Cause
		if l := r.CausedBy; l != nil {
			got += strings.TrimSpace("; " + l.Kind + " " + l.ID + strings.TrimPrefix(l.Group+"/", "/") + string(l.Key))
		}
		f.want("the cause", got, want)
	}
}

func TestARecordHasWhatATurnHasStarted(t *testing.T) {
	f := newFixture(t)
	o := f.committed("anna")
	o.Changed = append(o.Changed, durablekeys.Value{Name: "old"})
	o.Effects = entries.Effects{Send: make([]durablekeys.Message, 40), Tasks: []durablekeys.Task{{ID: "t1", Name: "charge"}}, Accepts: true}
	o.Effects.Send[0] = durablekeys.Message{ID: "m1", Group: "bank", To: "b"}
	f.Add(o)

	r := f.list("anna").Records[0]
	f.want("the changes", []any{r.Changed, r.Deleted, len(r.Started), r.Omitted}, "[[total] [old] 34 8]")
	f.want("the links", []any{r.Started[0], r.Started[32], r.Started[33].ID}, "[{message m1 bank [98] } {task t1  [] charge} "+o.ID+"]")
}

func TestARecordHasOnlyTheNamesOfIndexes(t *testing.T) {
	f := newFixture(t)
	o := f.committed("anna")
	indexes := strings.Fields("a b c d e f g h i j k l m n o p q")
	o.Effects.Index, _ = entries.NewIndexChange(indexes, []durablekeys.IndexEntry{{Index: "a", At: []byte(`["hush"]`), Body: []byte(`"hush"`)}})
	o.Listed = []turns.IndexRead{{Index: "z"}, {Index: "a"}, {Index: "z"}}
	f.Add(o)

	r := f.list("anna").Records[0]
	f.want("the record", []any{r.Indexes, r.Omitted, strings.Contains(fmt.Sprint(r), "hush")}, []any{indexes[:16], 1, false})
	f.want("the indexes that it has read", r.Listed, "[z a]")
}

func TestADeferredRequestGetsItsStatusFromALaterTurn(t *testing.T) {
	f := newFixture(t)
	request, result := f.committed("anna"), f.committed("anna")
	request.Effects.Defers = true
	result.Effects.Respond = []durablekeys.LateResponse{{To: request.ID, Response: []byte("HTTP/1.1 402 Payment Required\r\n\r\n")}}
	f.Add(request)
	f.Add(result)

	list := f.list("anna").Records
	f.want("the records", []any{list[0].Result, list[0].Status, list[1].Responded}, "[deferred 0 [{"+request.ID+" 402}]]")
}

func TestUnconfirmedCommitsAndTasksThatGaveUpAreWithTheFailures(t *testing.T) {
	f := newFixture(t)
	unknown, task := f.committed("anna"), f.committed("ben")
	unknown.Result, unknown.Err = durablekeys.TurnUnknown, errors.New("no leader")
	task.GaveUp, task.Ending = true, "ben's card was declined"
	f.Add(unknown)
	f.Add(task)

	list := f.list("").Records
	f.want("the unconfirmed turn", []any{list[0].Result, list[0].Status, list[0].Changed}, "[unknown 200 [total]]")
	f.want("the task", []any{list[1].Result, list[1].Error, list[1].TaskEnding}, "[failed the task gave up ben's card was declined]")
}

func TestARecordHasTheStartOfATasksResult(t *testing.T) {
	f := newFixture(t)
	short, long, failed := f.committed("anna"), f.committed("anna"), f.failed("anna", 1)
	short.Ending, long.Ending, failed.Ending = `{"refused":"sold out"}`, strings.Repeat("é", 1000), "it is not stored"
	f.Add(short)
	f.Add(long)
	f.Add(failed)

	list := f.list("anna").Records
	f.want("the results", []string{list[0].TaskEnding, list[1].TaskEnding, list[2].TaskEnding}, []string{short.Ending, strings.Repeat("é", 120) + "…", ""})
}

func TestOnlyAFailedGETIsKept(t *testing.T) {
	f := newFixture(t)
	read, failed := f.committed("anna"), f.failed("anna", 1)
	read.Result, read.OnlyReads, failed.OnlyReads = durablekeys.TurnRead, true, true
	f.Add(read)
	f.Add(failed)

	list := f.list("anna").Records
	f.want("the records", []any{len(list), list[0].ID}, []any{1, failed.ID})
}

func TestTheTriesOfOneVersionShareARecord(t *testing.T) {
	f := newFixture(t)
	first := f.failed("anna", 1)
	var last turns.Outcome
	for n := range 100 {
		last = f.failed("anna", n)
		last.ID, last.Version = first.ID, 1+n/98
		f.Add(last)
	}

	list := f.list("anna").Records
	f.want("the counts", []int{len(list), list[0].Count, list[1].Count}, []int{2, 98, 2})
	f.want("the first try is earlier", list[0].First.Before(list[0].Time), true)
	f.want("the saved try", f.saved(last), string(last.JSON))
}

func TestRefusedRequestsShareARecord(t *testing.T) {
	f := newFixture(t)
	f.Add(f.failed("anna", 1))
	for n := range 100 {
		o := f.failed("anna", 1)
		o.Cause = turnjson.Cause{Kind: "open", Method: "GET", Path: fmt.Sprint("/", n/99), Listener: fmt.Sprint(n)}
		o.Kind, o.JSON, o.Err = "open", nil, errors.New("the key's turn has not come in time")
		f.Add(o)
	}

	list := f.list("anna").Records
	f.want("the records", []any{len(list), list[0].IsSavable, list[1].Count}, []any{3, true, 99})
}

func TestABusyKeyEvictsOnlyItsOwnTurns(t *testing.T) {
	f := newFixture(t)
	quiet := f.failed("quiet", 1)
	f.Add(quiet)
	f.Add(f.committed("quiet"))
	began := f.list("quiet").Since

	for range 30_000 {
		f.Add(f.committed("busy"))
	}
	for range 20 {
		f.Add(f.failed("busy", 300<<10))
	}

	busy := f.list("busy")
	f.want("the busy key's records", len(busy.Records), turnhistory.KeySuccesses+20)
	f.want("it says what it has lost", busy.Since.After(began) && busy.Since.Before(busy.Records[0].Time), true)
	f.want("the quiet key", []any{len(f.list("quiet").Records), f.list("quiet").Since, f.saved(quiet) != ""}, []any{2, began, true})
}

func TestManyKeysEvictNoFailureAndNoOtherGroup(t *testing.T) {
	f := newFixture(t)
	first, failed, other := f.committed("first"), f.failed("failed", 1), f.committed("first")
	other.Keyspace = 2
	f.Add(first)
	f.Add(failed)
	f.Add(other)

	for n := range 20_000 {
		f.Add(f.committed(fmt.Sprint("key-", n)))
	}

	f.want("the first key", []any{len(f.list("first").Records), f.list("first").Since.After(first.Time)}, []any{0, true})
	f.want("the 10,000th from the end", len(f.list("key-10000").Records), 1)
	f.want("the failure", []any{len(f.list("").Records), f.list("failed").Records[0].IsSavable}, []any{1, true})
	f.want("the other group", len(f.Turns(durablekeys.TurnQuery{Keyspace: 2, Key: []byte("first")}).Records), 1)
}

func TestATurnIsSavedWholeOrNotAtAll(t *testing.T) {
	f := newFixture(t)
	large := f.failed("anna", durablekeys.MaxSavedTurn)
	f.Add(large)

	r := f.list("anna").Records[0]
	f.want("a large turn", []any{f.saved(large), r.IsSavable, r.Size}, []any{"", false, len(large.JSON)})
}

func TestNoCredentialIsKept(t *testing.T) {
	head := "POST /pay?coupon=query HTTP/1.1\r\nContent-Type: application/json\r\nCookie: a=hush1\r\nCookie: b=\"hush2\"],\r\n"
	for _, name := range []string{"Authorization", "Proxy-Authorization", "X-Api-Key", "X-Shop-Session", "Idempotency-Key", "Referer", "Sec-WebSocket-Protocol"} {
		head += name + ": hush\xff\r\n"
	}
	request, err := turnjson.ParseRequest([]byte(head+"\r\n"), []byte(`{"headers": {"own": 9007199254740993}}`))
	if err != nil {
		t.Fatal(err)
	}

	for _, fields := range [][]byte{request.Fields(), request.OpenFields("l1")} {
		f := newFixture(t)
		o := f.failed("anna", 0)
		o.Fields, o.JSON = fields, turnjson.Encode(o.ID, o.Key, o.Time, fields, &entries.View{})
		o.Cause.Method, o.Cause.Path = turnjson.TargetOf(fields)
		o.Response, o.Err = []byte("HTTP/1.1 500\r\nSet-Cookie: hush\r\n\r\nhush"), errors.New("failed")
		f.Add(o)

		records, _ := json.Marshal(f.list("anna"))
		saved := f.saved(o)
		if all := string(records) + saved; strings.Contains(all, "hush") || strings.Contains(string(records), "coupon") || !json.Valid([]byte(saved)) {
			t.Errorf("the history has %s", all)
		}
		for _, kept := range []string{`"content-type":["application/json"]`, `"cookie":["REDACTED","REDACTED"]`, `{"own": 9007199254740993}`, "coupon=query"} {
			f.want("the saved turn has "+kept, strings.Contains(saved, kept), true)
		}
	}
}

func TestAnErasureAlsoDropsTurnsUnderWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		ended, running := f.failed("anna", 1), f.failed("anna", 1)
		f.Add(ended)
		f.Add(f.committed("anna"))
		pass(time.Second)

		f.Erase(durablekeys.ErasedKeys{})
		f.Add(running)
		f.want("after the erasure", []any{f.list("anna").Records, f.saved(ended) + f.saved(running), f.list("anna").Since.After(ended.Time)}, "[[]  true]")

		f.Add(f.committed("anna"))
		f.want("later turns", len(f.list("anna").Records), 1)
	})
}

func pass(d time.Duration) { time.Sleep(d) } //archtest:ok virtual time

func TestOldJSONAndDeletedDataAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.cluster.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel}, fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "lots-data", Shards: 1}})
		data, _ := f.cluster.State().Keyspaces.Get("lots-data")
		live, gone := f.failed("anna", 1), f.failed("anna", 1)
		live.Keyspace, gone.Keyspace = data.ID, data.ID+1
		f.Add(live)
		f.Add(gone)
		go f.Run(t.Context())

		count := func(o turns.Outcome) int { return len(f.Turns(durablekeys.TurnQuery{Keyspace: o.Keyspace}).Records) }
		pass(time.Hour)
		f.want("after an hour", []any{count(live), f.saved(live) != "", count(gone), f.saved(gone)}, []any{1, true, 0, ""})
		pass(durablekeys.SavableFor)
		f.want("after a day", []any{count(live), f.saved(live)}, []any{1, ""})
	})
}

func TestNodesAreMergedByTime(t *testing.T) {
	f := newFixture(t)
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	all := turnhistory.Merge(map[string]durablekeys.TurnRecords{
		"n1": {Since: at(1), Records: []durablekeys.TurnRecord{{Time: at(3)}, {Time: at(5)}}},
		"n2": {Since: at(2), Records: []durablekeys.TurnRecord{{Time: at(4)}}},
	})
	f.want("the merge", []any{all.Records[0].Node, all.Records[1].Node, all.Records[2].Node, all.Since.Unix()}, "[n1 n2 n1 2]")
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// fill gives each of many keys a turn, in ten groups. A fifth of them fail. It returns the live bytes that the history then has.
func fill(t testing.TB, keys int) int64 {
	before, f := liveHeap(), newFixture(t)
	for n := range keys {
		request := fmt.Sprint("customer-", n, strings.Repeat(" ", 2000))
		key, _, _ := strings.Cut(request, " ") // it keeps the whole request alive

		o := f.committed(key)
		if n%5 == 0 {
			o = f.failed(key, 300)
		}
		o.Keyspace = uint64(10 * n / keys)
		f.Add(o)
	}

	defer runtime.KeepAlive(f)
	return liveHeap() - before
}

func TestTheHeapStaysWithinTheBudgets(t *testing.T) {
	const budgets = turnhistory.SuccessBudget + turnhistory.FailureBudget + turnhistory.JSONBudget
	if got := fill(t, 50_000); got > budgets || got < budgets/2 {
		t.Errorf("the history takes %d bytes; its budgets are %d", got, budgets)
	}
}

func BenchmarkAMillionKeys(b *testing.B) {
	for b.Loop() {
		b.ReportMetric(float64(fill(b, 1_000_000))/(1<<20), "live-MiB")
	}
}
