package keyserver_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/keyserver"
	"github.com/pacelinehq/paceline/durablekeys/silence"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// world is a node whose state is older than the launch of the instance i1, and a storage that records what it is asked.
type world struct {
	*fsmtest.Cluster
	old       *fsm.State
	hasQuorum bool
	token     string
	home      keyserver.Home

	state  durablekeys.State
	err    error
	caller durablekeys.Caller
	asked  any
}

var durable = &fsm.Service{RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}}

func newWorld() *world {
	w := &world{Cluster: fsmtest.New(), hasQuorum: true, home: keyserver.Home{Node: "n1", Incarnation: 1}}
	w.Node(fsm.Node{Name: "n1"})
	w.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	w.Group("lots", durable)
	w.old = w.Cluster.State()

	var hash []byte
	w.token, hash = fsm.NewInstanceToken("i1", [16]byte{1})
	w.Must(fsm.LaunchInstances{Group: "lots", Term: fsmtest.Term, Launches: []fsm.Launch{{ID: "i1", Node: "n1"}}},
		fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "i1", State: fsm.Starting, TokenSHA256: hash}}})
	return w
}

func (w *world) State() *fsm.State { return w.old }

func (w *world) StrongState(context.Context) (*fsm.State, error) {
	if !w.hasQuorum {
		return nil, fsm.Errorf(fsm.NoLeader, "cluster", "", "has no leader")
	}
	return w.Cluster.State(), nil
}

func (w *world) Read(_ context.Context, c durablekeys.Caller, q durablekeys.Query) (durablekeys.State, error) {
	w.caller, w.asked = c, q
	return w.state, w.err
}

func (w *world) Write(_ context.Context, c durablekeys.Caller, change durablekeys.Change) (durablekeys.State, error) {
	w.caller, w.asked = c, change
	return w.state, w.err
}

func (w *world) ask(t *testing.T, method, query, body string) durablekeys.Response {
	w.asked = nil
	return keyserver.New(w, w, w.home).Serve(t.Context(), durablekeys.Request{Token: w.token, Method: method, Path: "/7-3/k-a%2F", Query: query, Body: []byte(body)})
}

func TestAReadCanBeSentBack(t *testing.T) {
	w := newWorld()
	if got := w.ask(t, "GET", "", ""); string(got.Body) != `{"revision":0,"values":{}}`+"\n" {
		t.Errorf("an empty key is %s", got.Body)
	}
	if want := (durablekeys.Caller{Group: "lots", Instance: "i1", Key: "a/", Epoch: 7, Alarm: 3}); w.caller != want {
		t.Errorf("the caller is %+v", w.caller)
	}

	at := time.UnixMilli(1_800_000_000_123).UTC()
	values := []durablekeys.Value{{Name: "\"\\\n", JSON: []byte(`{"a": [1]}`)}, {Name: "é", JSON: []byte("12345678901234567890.10")}}
	w.state = durablekeys.State{Revision: 8, Values: values, HasMore: true, Alarm: at}
	read := w.ask(t, "GET", "prefix=a+b&after=%26&limit=2", "")
	if want := (durablekeys.Query{Prefix: "a b", After: "&", Limit: 2}); !reflect.DeepEqual(w.asked, want) {
		t.Errorf("the query is %+v", w.asked)
	}

	written := w.ask(t, "POST", "", string(read.Body))
	if want := (durablekeys.Change{Revision: 8, Values: values, Alarm: &durablekeys.AlarmChange{At: at}}); !reflect.DeepEqual(w.asked, want) {
		t.Errorf("%s has become %+v", read.Body, w.asked)
	}
	if string(written.Body) != `{"revision":8,"alarm":"2027-01-15T08:00:00.123Z"}`+"\n" {
		t.Errorf("the response to the write is %s", written.Body)
	}
}

func TestWrites(t *testing.T) {
	w, none := newWorld(), []durablekeys.Value{}
	for body, want := range map[string]durablekeys.Change{
		`{"revision": 0, "values": {"a": null}}`: {Values: []durablekeys.Value{{Name: "a"}}},
		`{"revision": 0, "alarm": null}`:         {Values: none, Alarm: &durablekeys.AlarmChange{Cancel: true}},
		`{"revision": 0, "alarm": 1.5}`:          {Values: none, Alarm: &durablekeys.AlarmChange{Delay: 1500 * time.Millisecond}},
		`{"revision": 0, "alarm": -1e300}`:       {Values: none, Alarm: &durablekeys.AlarmChange{}},

		"\uFEFF" + `{"revision": 1}`:                            {Revision: 1, Values: none},
		`{"revision": 1.2345678E7}`:                             {Revision: 12345678, Values: none},
		`{"Revision": 0, "Values": null}`:                       {Values: none},
		`{"revision": 0, "values": [ ]}`:                        {Values: none},
		`{"revision": 0, "values": {"\ud83d\ude00": "\ud83d"}}`: {Values: []durablekeys.Value{{Name: "😀", JSON: []byte(`"\ud83d"`)}}},

		// A script appends fields to the text of a read.
		`{"revision": 1, "alarm": 5, "revision": 2, "alarm": null}`:  {Revision: 2, Values: none, Alarm: &durablekeys.AlarmChange{Cancel: true}},
		`{"revision": 0, "values": {"b": null}, "values": {"a": 1}}`: {Values: []durablekeys.Value{{Name: "a", JSON: []byte("1")}, {Name: "b"}}},

		`{"revision": 0, "alarm": "0001-01-01T00:00:00Z"}`:      {Values: none},
		`{"revision": 0, "alarm": "0001-01-01T00:00:00"}`:       {Values: none},
		`{"revision": 0, "alarm": "0001-01-01T01:00:00+01:00"}`: {Values: none},
	} {
		got := w.ask(t, "POST", "", body)
		if !reflect.DeepEqual(w.asked, want) {
			t.Errorf("%s has become %+v: %s", body, w.asked, got.Body)
		}
	}
}

func TestFormsOfAnAlarmsTime(t *testing.T) {
	w, want := newWorld(), time.Date(2030, 1, 31, 11, 0, 0, 0, time.UTC)
	for _, text := range []string{
		"2030-01-31T12:00:00+01:00", "2030-01-31T12:00:00+0100", "2030-01-31T12:00:00.000+0100", `2030-01-31T12:00:00\u002B01:00`,
		"2030-01-31 12:00:00+01", "2030-01-31T11:00Z",
	} {
		got := w.ask(t, "POST", "", `{"revision": 0, "alarm": "`+text+`"}`)
		if change, _ := w.asked.(durablekeys.Change); change.Alarm == nil || !change.Alarm.At.Equal(want) {
			t.Errorf("%s has become %+v: %s", text, change.Alarm, got.Body)
		}
	}
}

func TestTheDepthOfAValue(t *testing.T) {
	w := newWorld()
	for depth, want := range map[int]int{9998: 200, 9999: 400} { // as the page of limits has it
		body := `{"revision": 0, "values": {"a": ` + strings.Repeat("[", depth) + strings.Repeat("]", depth) + "}}"
		if got := w.ask(t, "POST", "", body); got.Status != want {
			t.Errorf("depth %d: got %d %s", depth, got.Status, got.Body)
		}
	}
}

// The proxy charges a write for three copies of its body, one of which is its own.
func TestDecodingAWriteTakesOneCopy(t *testing.T) {
	w := newWorld()
	body := []byte(`{"revision": 0, "values": {"a": "` + strings.Repeat("x", 4<<20) + `"}}`)

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	got := keyserver.New(w, w, w.home).Serve(t.Context(), durablekeys.Request{Token: w.token, Method: "POST", Path: "/7/k-a", Body: body})
	runtime.ReadMemStats(&after)
	if taken := after.TotalAlloc - before.TotalAlloc; got.Status != http.StatusOK || taken > 2*uint64(len(body)) {
		t.Errorf("a body of %d bytes has taken %d: %s", len(body), taken, got.Body)
	}
}

func TestAWriteDoesNotPointIntoItsBody(t *testing.T) {
	w := newWorld()
	body := []byte(`{"revision": 0, "values": {"a": 1}}`)
	keyserver.New(w, w, w.home).Serve(t.Context(), durablekeys.Request{Token: w.token, Method: "POST", Path: "/7/k-a", Body: body})

	clear(body) // the proxy reuses it, while a write that has timed out may still be sent
	if want := (durablekeys.Change{Values: []durablekeys.Value{{Name: "a", JSON: []byte("1")}}}); !reflect.DeepEqual(w.asked, want) {
		t.Errorf("the write has become %+v", w.asked)
	}
}

// FuzzValues compares the values of a write with those that encoding/json finds, also after they are shortened.
func FuzzValues(f *testing.F) {
	f.Add(`{}`)
	f.Add(`{ "a\\" : "\"},:" , "\u00e9:": {"b": [1, {"c": "]"}], "d": null},"e":null, "f":"\ud83d\ude00\ud83d \/"}`)

	w := newWorld()
	f.Fuzz(func(t *testing.T, object string) {
		got := w.ask(t, "POST", "", `{"revision": 0, "values": `+object+"}")
		var want map[string]json.RawMessage
		if got.Status != http.StatusOK || json.Unmarshal([]byte(object), &want) != nil {
			return
		}

		values := w.asked.(durablekeys.Change).Values
		if len(values) != len(want) {
			t.Fatalf("got %q, want %q", values, want)
		}
		for _, v := range values {
			if text := cmp.Or(string(v.JSON), "null"); text != string(want[v.Name]) {
				t.Errorf("%q is %s, want %s", v.Name, text, want[v.Name])
			}
			if short := durablekeys.Shorten(want[v.Name]); !reflect.DeepEqual(decoded(t, short), decoded(t, want[v.Name])) {
				t.Errorf("%s was shortened to %s", want[v.Name], short)
			}
		}
	})
}

func decoded(t *testing.T, text []byte) (value any) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&value); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return value
}

func TestBadInputReachesNoStorage(t *testing.T) {
	w := newWorld()
	for _, c := range []struct{ method, query, body, want string }{
		{"PUT", "", `{"revision": 1}`, "write with POST"},
		{"GET", "", `{"revision": 1}`, "has no body"},
		{"GET", "names=a", "", "unknown parameter"},
		{"GET", "name=a&prefix=b", "", "cannot combine"},
		{"GET", "prefix=a&prefix=b", "", "twice"},
		{"GET", "limit=0", "", "from 1 to 10000"},
		{"GET", "name=%", "", "not valid"},
		{"POST", "revision=1", `{"revision": 1}`, "has no query"},
		{"POST", "", "", "is empty"},
		{"POST", "", `[{"revision": 1}]`, "not a JSON object"},
		{"POST", "", `null`, "lacks the revision"},
		{"POST", "", `{"values": {}}`, "lacks the revision"},
		{"POST", "", `{"revision": "1"}`, `whole number that was read, not \"1\"`},
		{"POST", "", `{"revision": 1.5}`, "whole number"},
		{"POST", "", `{"revision": -1}`, "whole number"},
		{"POST", "", `{"revision": 1e16}`, "whole number"},
		{"POST", "", `{"revision": 1, "values": {"a\ud83d": 1, "a\ud83e": 2}}`, "unpaired surrogate"},
		{"POST", "", `{"revision": 1, "values": {"a": 1, "b": 2, "\u0061": null}}`, `name \"a\" twice`},
		{"POST", "", `{"revision": 1, "values": {"a": 1}, "Values": {"a": 2}}`, "twice"},
		{"POST", "", `{"revision": 1, "values": {` + strings.Repeat(`"a":1,`, durablekeys.MaxChanges) + `"a":1}}`, "more than 11000 values"},
		{"POST", "", `{"revision": 1, "values": [1]}`, "values must be an object"},
		{"POST", "", `{"revision": 1, "value": {"a": 1}}`, "unknown field"},
		{"POST", "", `{"revision": 1, "values": {"a": NaN}}`, "not a write"},
		{"POST", "", "{\"revision\": 1, \"values\": {\"\xff\": 1}}", "UTF-8"},
		{"POST", "", `{"revision": 1} {"revision": 2}`, "after top-level value"},
		{"POST", "", `{"revision": 1, "alarm": 1800000000}`, "ten years"},
		{"POST", "", `{"revision": 1, "alarm": "2027-01-03T10:00:00"}`, "with a zone"},
		{"POST", "", `{"revision": 1, "alarm": true}`, "neither a delay"},
	} {
		got := w.ask(t, c.method, c.query, c.body)
		if got.Status/100 != 4 || w.asked != nil || !json.Valid(got.Body) || !strings.Contains(string(got.Body), c.want) {
			t.Errorf("%+v: got %d %s", c, got.Status, got.Body)
		}
	}
}

func TestAnUnknownOutcomeIsNeverARefusal(t *testing.T) {
	w := newWorld()
	of := func(kind fsm.Kind) error { return fsm.Errorf(kind, "", "", "failed") }
	for err, want := range map[error]int{
		of(fsm.StaleRevision): 412, of(durablekeys.Moved): 421, of(fsm.TooLarge): 413, of(fsm.OutOfMemory): 507, of(fsm.NoLeader): 503,
		of(fsm.UnknownOutcome): 500, of("new"): 500, context.DeadlineExceeded: 500, errors.New("disk"): 500,
	} {
		w.err = err
		if got := w.ask(t, "POST", "", `{"revision": 1}`); got.Status != want {
			t.Errorf("%s: got %d, want %d", fsm.KindOf(err), got.Status, want)
		}
	}
}

func TestTokens(t *testing.T) {
	w := newWorld()
	own := w.token
	forged, _ := fsm.NewInstanceToken("i1", [16]byte{2})
	want := func(token string, status int) {
		t.Helper()
		w.token = token
		if got := w.ask(t, "GET", "", ""); got.Status != status || (w.asked != nil) != (status == 200) {
			t.Errorf("%q: got %d %s, want %d", token, got.Status, got.Body, status)
		}
	}

	want(own, 200)
	want("", 401)
	want(forged, 421)

	w.hasQuorum = false
	want(own, 503)
	w.old = w.Cluster.State()
	want(own, 200)

	w.Report("i1", fsm.Failed, "")
	w.old = w.Cluster.State()
	want(own, 421)
}

func TestATokenThatAnotherProgramMayHaveCollectedWorksNowhere(t *testing.T) {
	w := newWorld()
	w.Node(fsm.Node{Name: "n2"})
	want := func(where string, home keyserver.Home, status int) {
		t.Helper()
		w.old, w.home = w.Cluster.State(), home
		isAccepted := status == http.StatusOK

		if got := w.ask(t, http.MethodGet, "", ""); got.Status != status || (w.asked != nil) != isAccepted {
			t.Errorf("%s: a read gets %d %s", where, got.Status, got.Body)
		}
		if _, err := keyserver.New(w, w, home).GroupOf(t.Context(), w.token); (err == nil) != isAccepted {
			t.Errorf("%s: a call gets %v", where, err)
		}
	}

	restarted := keyserver.Home{Node: "n1", Incarnation: 2}
	want("at the process that made it", w.home, http.StatusOK)
	want("at another node", keyserver.Home{Node: "n2", Incarnation: 1}, http.StatusMisdirectedRequest)
	want("before the next process registers", restarted, http.StatusMisdirectedRequest)
	w.Node(fsm.Node{Name: "n1", Incarnation: 2})
	want("after that", restarted, http.StatusMisdirectedRequest)
}

func TestATokenEndsWithTheDurableKeysOfItsGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		w.Group("lots", &fsm.Service{})
		time.Sleep(time.Second) //archtest:ok virtual time
		w.Group("lots", durable)
		w.old = w.Cluster.State()

		if got := w.ask(t, http.MethodGet, "", ""); got.Status != http.StatusMisdirectedRequest || w.asked != nil {
			t.Errorf("a read gets %d %s", got.Status, got.Body)
		}
	})
}

// stalledStorage responds to no read.
type stalledStorage struct{ durablekeys.Storage }

func (stalledStorage) Read(ctx context.Context, _ durablekeys.Caller, _ durablekeys.Query) (durablekeys.State, error) {
	<-ctx.Done()
	return durablekeys.State{}, ctx.Err()
}

func TestAnOwnerIsAliveWhileItWaitsForTheStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		s := keyserver.New(w, stalledStorage{}, w.home)
		calledAfter := func(d time.Duration, hasEnded bool) time.Duration {
			<-time.After(d)
			owners := map[string]silence.Seen{}
			s.Calls().AddTo(owners, func(string) bool { return hasEnded })
			return owners["i1"].Called
		}

		go s.Serve(t.Context(), durablekeys.Request{Token: w.token, Method: "GET", Path: "/7/k-a"})
		if age := calledAfter(keyserver.Timeout/2, false); age != 1 {
			t.Errorf("an open call has the age %s", age)
		}
		if age := calledAfter(keyserver.Timeout, false); age != keyserver.Timeout/2 {
			t.Errorf("a call that has ended has the age %s", age)
		}
		if age := calledAfter(0, true); age != 0 {
			t.Errorf("the call of an instance that has ended has the age %s", age)
		}
	})
}
