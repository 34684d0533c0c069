package turns_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// scripted is a program whose turns do what their bodies say.
type scripted struct {
	w *world
	// fails, if it is set, is called for each question. Its error takes the place of the reply.
	fails atomic.Pointer[func() error]
	// refused counts the questions for an owner that does not handle them.
	refused atomic.Int64

	mu   sync.Mutex
	runs []scriptedTurn
	// statuses are those by which the runs' versions would be judged.
	statuses []int
}

// script is the body of a turn. The turn makes its Reads in order, and ends with Reply, or else with their results.
type script struct {
	Reads []json.RawMessage
	Reply json.RawMessage
	// Seconds is how long each run takes.
	Seconds float64
}

type scriptedTurn struct {
	ID, Key, Kind, Method, From, FromGroup string
	Headers                                map[string][]string
	Body                                   json.RawMessage
	Values                                 map[string]json.RawMessage
	Reads                                  []json.RawMessage

	run *durablekeys.Run
}

// script returns that of a turn. An opening has it in a header, and an alarm in a value.
func (t *scriptedTurn) script() (s script) {
	text := t.Body
	switch t.Kind {
	case durablekeys.KindOpen:
		text = []byte(t.Headers["x-reply"][0])
	case durablekeys.KindAlarm:
		text = t.Values["script"]
	}
	_ = json.Unmarshal(text, &s)
	return s
}

// SendTurn implements [durablekeys.TurnSender].
func (p *scripted) SendTurn(ctx context.Context, run *durablekeys.Run) error {
	t := scriptedTurn{run: run}
	if err := json.Unmarshal(run.JSON, &t); err != nil {
		p.w.t.Errorf("the turn %s: %v", run.JSON, err)
	}
	if owner := entries.OwnerOf(p.w.State(), run.Group, run.Key); owner != nil {
		run.Handles = strings.Fields(owner.Handles)
		run.Instance.Store(&owner.ID)
		if run.Release = owner.Release(); !run.MayReach(run.Release) {
			return fsm.Errorf(durablekeys.OtherVersion, "", "", "another version")
		}
	}
	if !run.Release.IsZero() && run.Needs == fsm.HandlesQuestions && !slices.Contains(run.Handles, run.Needs) {
		p.refused.Add(1)
		return fsm.Errorf(durablekeys.Unhandled, "", "", "no questions")
	}
	p.mu.Lock()
	p.runs = append(p.runs, t)
	p.mu.Unlock()

	s := t.script()
	if s.Seconds > 0 && !async.Sleep(ctx, time.Duration(s.Seconds*float64(time.Second))) {
		return ctx.Err()
	}
	if fails := p.fails.Load(); fails != nil && t.Kind == durablekeys.KindQuestion {
		if err := (*fails)(); err != nil {
			return err
		}
	}

	status, err := run.Accept(t.reply(s))
	p.mu.Lock()
	defer p.mu.Unlock()
	p.statuses = append(p.statuses, status)
	return err
}

// reply returns the next read, or the end of a script. By default a turn responds with its results, and stores them if it may.
// A question without reads is answered with its key's value n.
func (t *scriptedTurn) reply(s script) []byte {
	results, _ := json.Marshal(t.Reads)
	switch {
	case len(t.Reads) < len(s.Reads):
		return fmt.Appendf(nil, `{"read": %s}`, s.Reads[len(t.Reads)])
	case s.Reply != nil:
		return s.Reply
	case t.Kind == durablekeys.KindQuestion && len(t.Reads) == 0:
		n, _ := json.Marshal(t.Values["n"])
		return fmt.Appendf(nil, `{"status": 200, "body": %s}`, n)
	case t.Kind == durablekeys.KindQuestion, t.Kind == durablekeys.KindRequest && t.Method == "GET":
		return fmt.Appendf(nil, `{"body": %s}`, results)
	}
	return fmt.Appendf(nil, `{"values": {"got": %s}, "body": %[1]s}`, results)
}

func (p *scripted) questions() []scriptedTurn {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.runs), func(t scriptedTurn) bool { return t.Kind != durablekeys.KindQuestion })
}

func (p *scripted) failWith(fails func() error) { p.fails.Store(&fails) }

var handlesQuestions = []string{fsm.HandlesQuestions, fsm.HandlesListeners, fsm.HandlesTasks}

// withQuestions has a version that handles questions, and the key b with the value n.
func withQuestions(t *testing.T, test func(*testing.T, *world, *scripted)) {
	withTemplate(t, fsm.NewestLevel, fsm.Template{Turns: true, Handles: handlesQuestions}, func(t *testing.T, w *world) {
		p := &scripted{w: w}
		w.useProgram(p)
		w.post("b", replying(`{"values": {"n": 7}}`))
		test(t, w, p)
	})
}

// asking returns a script with reads.
func asking(reads ...string) string { return `{"reads": [` + strings.Join(reads, ",") + `]}` }

func replying(reply string) string { return `{"reply": ` + reply + `}` }

// questionTo returns a question whose turn follows a script.
func questionTo(key, script string) string {
	return fmt.Sprintf(`{"key": %q, "body": %s}`, key, script)
}

func questionList(questions ...string) string {
	return `{"questions": [` + strings.Join(questions, ",") + `]}`
}

const (
	toB, toBilling = `{"key": "b"}`, `{"group": "billing", "key": "b"}`
	seven          = `{"status":200,"body":7}`
)

// wantFailedScript checks the error of a request to the key a, and that it has changed nothing.
func (w *world) wantFailedScript(script string, kind fsm.Kind, text string) error {
	w.t.Helper()
	before := w.valueOf("a", "got")
	head := "POST /a HTTP/1.1\r\nContent-Type: application/json\r\n\r\n"
	response, err := w.entry("a").TakeTurn(w.t.Context(), group, "a", []byte(head), []byte(script), nil)
	if fsm.KindOf(err) != kind || !strings.Contains(err.Error(), text) || w.valueOf("a", "got") != before {
		w.t.Fatalf("got %.200q and %v (%s), want %s with %q", response, err, fsm.KindOf(err), kind, text)
	}
	return err
}

func (w *world) valueOf(key, name string) string {
	w.t.Helper()
	details, err := w.Nodes()[w.follower(key)].Store.DurableKeys().Inspect(w.t.Context(), group, key, durablekeys.Query{Names: []string{name}})
	if err != nil && fsm.KindOf(err) != fsm.NotFound {
		w.t.Fatal(err)
	}
	if len(details.Values) == 0 {
		return ""
	}
	return string(details.Values[0].JSON)
}

func TestEveryKindOfTurnCanAsk(t *testing.T) {
	withQuestions(t, func(_ *testing.T, w *world, _ *scripted) {
		script, want := asking(toB), "["+seven+"]"
		w.want(w.post("request", script), "200 "+want)
		w.want(w.ask("n1", "GET", "get", script), "200 "+want)
		w.openAt("n1", "open", script)
		w.post("alarm", replying(`{"alarm": 1, "values": {"script": `+script+`}}`))
		w.post("a", replying(`{"send": [{"to": "message", "body": `+script+`}]}`))
		pass(3 * time.Second)

		for _, key := range []string{"request", "open", "alarm", "message"} {
			w.want(w.valueOf(key, "got"), want)
		}
	})
}

func TestResultsHaveTheOrderOfTheirReadsAndQuestions(t *testing.T) {
	withQuestions(t, func(t *testing.T, w *world, p *scripted) {
		slow := questionTo("c", `{"seconds": 2, "reply": {"status": 401, "text": "1},{\"x"}}`)
		list := questionList(slow, slow, toB, questionTo("d", replying(`{"body": []}`)))
		began := time.Now()
		got := w.post("a", asking(toB, `{"names": ["x"]}`, list, `{"questions": []}`))

		refusal := `{"status":401,"body":"1},{\"x"}`
		w.want(got, `200 [`+seven+`,{"values":{},"more":false},{"answers":[`+refusal+`,`+refusal+`,`+seven+`,{"status":200,"body":[]}]},{"answers":[]}]`)
		if took := time.Since(began); took > 3*time.Second || len(p.questions()) != 5 {
			t.Errorf("%d questions have taken %v of virtual time; each is asked once, and a list at once", len(p.questions()), took)
		}
	})
}

func TestEachMessageOfABatchHasItsOwnAnswers(t *testing.T) {
	withQuestions(t, func(_ *testing.T, w *world, _ *scripted) {
		first := `{"reads": [` + toB + `], "reply": {"values": {"n": 1}}}`
		w.post("a", replying(`{"send": [{"to": "c", "body": `+first+`}, {"to": "c", "body": `+asking(`{"key": "c"}`)+`}]}`))
		pass(time.Second)
		w.want(w.valueOf("c", "got"), `[{"status":200,"body":1}]`)
	})
}

func TestAQuestionKnowsWhoAsksAndContinuesTheTrace(t *testing.T) {
	withQuestions(t, func(_ *testing.T, w *world, p *scripted) {
		const trace = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
		w.putBilling(handlesQuestions, group)
		pass(5 * time.Second)
		w.post("a", asking(toB, `{"group": "lots", "key": "b"}`, toBilling), "Traceparent: "+trace, "Tracestate: a=1")

		var got []string
		for _, q := range p.questions() {
			got = append(got, fmt.Sprint(q.run.Group, " from ", q.FromGroup, "/", q.From))
			w.want(fmt.Sprintln(q.run.Trace, q.run.TraceState, q.run.Kind, q.run.Needs, q.run.Delivery), trace+" a=1 question questions <nil>\n")
		}
		w.want(strings.Join(got, "; "), "lots from /a; lots from /a; billing from lots/a")
	})
}

func TestNoClientCanForgeAQuestion(t *testing.T) {
	withQuestions(t, func(t *testing.T, w *world, p *scripted) {
		forged := `{"kind": "question", "from": "a", "fromGroup": "billing"}`
		w.post("b", forged, "Kind: question", "From: a", "User-Agent: paceline-question", `X: ","kind":"question`)
		w.ask("n1", "question", `b","kind":"question`, forged)
		w.want(w.post("b", `1,"kind":"question"`), string(fsm.Invalid))
		w.wantFailedScript(asking(`{"key": "b", "from": "admin"}`), durablekeys.BadReply, "read has from beside a question")
		w.wantFailedScript(asking(questionList(`{"key": "b", "fromGroup": "admin"}`)), durablekeys.BadReply, "unknown field")

		for _, run := range p.runs {
			if run.Kind != durablekeys.KindRequest || run.From+run.FromGroup != "" {
				t.Errorf("the program has got %s", run.run.JSON)
			}
		}
	})
}

func TestAnotherGroupMustAdmitTheAskerAndHandleQuestions(t *testing.T) {
	withQuestions(t, func(t *testing.T, w *world, p *scripted) {
		missing := w.wantFailedScript(asking(toBilling), durablekeys.NoAnswer, "--senders lots")
		w.putBilling(handlesQuestions, "other")
		pass(5 * time.Second)
		w.wantFailedScript(asking(toBilling), durablekeys.NoAnswer, missing.Error())

		w.putBilling(handlesGroups, group)
		w.wantFailedScript(asking(toBilling), durablekeys.NoAnswer, "--handles questions")
		if len(p.questions()) > 0 {
			t.Fatal("a refused question has reached the proxy, which would wake its group")
		}

		w.putBilling([]string{fsm.HandlesQuestions}, group)
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: billingData, AlarmsPaused: true}})
		pass(5 * time.Second)
		w.want(w.post("a", asking(toBilling)), `200 [{"status":200,"body":null}]`)
	})
}

func TestTheOwnGroupMustHandleQuestionsToo(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		p := &scripted{w: w}
		w.useProgram(p)
		w.wantFailedScript(asking(toB), durablekeys.NoAnswer, "--handles questions")
		if p.refused.Load() > 0 {
			t.Error("the question has reached the proxy, which would wake its group")
		}

		w.replaceVersion("i1", "i2")
		w.wantFailedScript(asking(toB), durablekeys.NoAnswer, "--handles questions")
		if p.refused.Load() != 1 {
			t.Error("the proxy cannot count the refusal against the new version")
		}
	})
}

func TestAQuestionOnlyReadsAndAFailureIsNoAnswer(t *testing.T) {
	withQuestions(t, func(_ *testing.T, w *world, _ *scripted) {
		const changes = "may only have status and body"
		for reply, reason := range map[string]string{
			`{"status": 500}`: "status 500", `{"status": 503, "body": 1}`: "status 503",
			`{}`: "needs a status or a body", `{"headers": {"a": "b"}}`: "needs a status or a body",
			`{"base64": "YQ=="}`:                  "an answer is JSON",
			`{"status": 200, "values": {"n": 8}}`: changes, `{"status": 200, "alarm": 1}`: changes, `{"status": 200, "send": [{"to": "c"}]}`: changes,
			`{"status": 200, "tasks": [{}]}`: changes, `{"status": 200, "publish": [{"text": "x"}]}`: changes, `{"defer": true}`: changes,
			`{"status": 200, "index": {"all": {"at": [1]}}}`: changes,
		} {
			w.wantFailedScript(asking(questionList(toB, questionTo("b", replying(reply)))), durablekeys.NoAnswer, reason)
		}
		w.want(w.valueOf("b", "n"), "7")
	})
}

func TestAnotherGroupsFailureQuotesNothing(t *testing.T) {
	withQuestions(t, func(t *testing.T, w *world, _ *scripted) {
		w.putBilling(handlesQuestions, group)
		pass(5 * time.Second)
		err := w.wantFailedScript(asking(`{"group": "billing", "key": "hush", "body": {"reply": {"hush": 1}}}`), durablekeys.NoAnswer, "paceline durable turns billing")
		if strings.Contains(err.Error(), "hush") {
			t.Error(err)
		}
	})
}

// The kind of the asked turn's error must not reach the asker, which would repeat its turn, blame its client, or close a listener.
func TestEveryErrorOfTheAskedTurnIsNoAnswer(t *testing.T) {
	withQuestions(t, func(t *testing.T, w *world, p *scripted) {
		for kind, runs := range map[fsm.Kind]int{
			durablekeys.OwnerLost: 3, durablekeys.TimedOut: 1, durablekeys.Unhandled: 1, durablekeys.NoTurns: 1, durablekeys.Moved: 1,
			fsm.Exhausted: 1, fsm.Unavailable: 1, fsm.Invalid: 1, fsm.StaleRevision: 1,
		} {
			p.failWith(func() error { return fsm.Errorf(kind, "", "", "why") })
			before := len(p.questions())
			w.wantFailedScript(asking(toB), durablekeys.NoAnswer, "a question to group lots has failed")
			if got := len(p.questions()) - before; got != runs {
				t.Errorf("%s: the question has run %d times, want %d", kind, got, runs)
			}
		}
	})
}

func TestAFailedQuestionIsNotHeldAgainstTheAsker(t *testing.T) {
	withQuestions(t, func(t *testing.T, w *world, p *scripted) {
		w.post("a", replying(`{"alarm": 1, "values": {"script": `+asking(toB)+`}}`))
		p.failWith(func() error {
			return &durablekeys.LostError{Instance: "i1", Err: fsm.Errorf(durablekeys.TimedOut, "", "", "it hangs")}
		})
		p.mu.Lock()
		p.statuses = nil
		p.mu.Unlock()
		w.post("d", replying(`{"send": [{"to": "e", "body": `+asking(toB)+`}]}`))
		w.Until("both keep failing", func() bool { return w.report().Failing > 0 && w.reportOf(durablekeys.KindAlarm).Failing > 0 })

		data, _ := w.State().DurableData(group)
		waiting, _, err := repairerOf(w.Nodes()["n1"]).Messages(t.Context(), data, "d", "", 1)
		if err != nil || !strings.Contains(waiting[0].LastError, "a question to group lots has failed: it hangs") {
			t.Errorf("the message is %+v: %v", waiting, err)
		}
		details, err := w.Nodes()["n1"].Store.DurableKeys().Inspect(t.Context(), group, "a", durablekeys.Query{})
		if err != nil || details.Alarm.LastStatus != 503 || details.Alarm.Crashes.Count > 0 {
			t.Errorf("the alarm is %+v: %v", details.Alarm, err)
		}
		p.mu.Lock()
		if slices.ContainsFunc(p.statuses, func(status int) bool { return status > 200 }) || !slices.Contains(p.statuses, durablekeys.StatusReads) {
			t.Errorf("the asker's runs are judged by %v", p.statuses)
		}
		p.mu.Unlock()

		p.fails.Store(nil)
		pass(2 * time.Minute)
		w.want(w.valueOf("e", "got")+w.valueOf("a", "got"), "["+seven+"]["+seven+"]")
	})
}

// firstStatusOf returns the status by which the first run of a request that asks a question is judged.
func (p *scripted) firstStatusOf(question string) string {
	p.mu.Lock()
	first := len(p.statuses)
	p.mu.Unlock()
	p.w.post("a", asking(question))

	p.mu.Lock()
	defer p.mu.Unlock()
	return fmt.Sprint(p.statuses[first])
}

func TestAQuestionThatNoVersionAcceptsCountsAgainstTheAsker(t *testing.T) {
	const neutral, failed = "102", "503"
	withQuestions(t, func(_ *testing.T, w *world, p *scripted) {
		w.want(p.firstStatusOf(toBilling), failed)
		w.want(p.firstStatusOf(`{"group": "billing", "key": ""}`), neutral)
		w.putBilling(handlesQuestions, "other")
		pass(5 * time.Second)
		w.want(p.firstStatusOf(questionList(toB, toBilling)), failed)
		w.putBilling(handlesGroups, group)
		w.want(p.firstStatusOf(toBilling), failed)
		w.putBilling(handlesQuestions, group)
		w.want(p.firstStatusOf(toBilling), neutral)
	})

	withWorld(t, func(_ *testing.T, w *world) {
		p := &scripted{w: w}
		w.useProgram(p)
		w.want(p.firstStatusOf(toB), failed)

		// During a rollout, the old owner refuses a question that the new version will accept.
		w.Must(fsm.PutTemplate{Template: fsm.Template{Name: "next", Driver: "process", Command: "/next", Turns: true, Handles: handlesQuestions}})
		w.changeGroup(func(g *fsm.Group) { g.Template = "next" })
		w.wantFailedScript(asking(toB), durablekeys.NoAnswer, "--handles questions")
		w.want(p.firstStatusOf(toB), neutral)
	})
}

func TestAFailedQuestionLeavesNoReceiptAndAReplayAsksNothing(t *testing.T) {
	withQuestions(t, func(t *testing.T, w *world, p *scripted) {
		p.failWith(func() error { return fsm.Errorf(fsm.Unavailable, "", "", "why") })
		w.want(w.post("a", asking(toB), withID), string(durablekeys.NoAnswer))
		p.fails.Store(nil)
		for range 2 {
			w.want(w.post("a", asking(toB), withID), "200 ["+seven+"]")
		}
		if len(p.questions()) != 2 {
			t.Errorf("%d questions were asked", len(p.questions()))
		}
	})
}

func TestKeysThatAskEachOtherDoNotWait(t *testing.T) {
	withQuestions(t, func(t *testing.T, w *world, _ *scripted) {
		w.changeGroup(func(g *fsm.Group) { g.Service.RouteByShard.Alarms.Concurrency = 1 })
		w.pause("b")
		crossing := func(other string) string {
			return `{"seconds": 1, "reads": [` + questionList(`{"key": "`+other+`"}`, toB) + `]}`
		}
		w.post("c", replying(`{"send": [{"to": "d", "body": `+crossing("a")+`}]}`))

		began := time.Now()
		a, b := w.begin("POST", "a", crossing("b")), w.begin("POST", "b", crossing("a"))
		w.want(<-a, `200 [{"answers":[`+seven+`,`+seven+`]}]`)
		w.want(<-b, `200 [{"answers":[{"status":200,"body":null},`+seven+`]}]`)
		pass(100 * time.Millisecond)
		if took := time.Since(began); took > 3*time.Second || w.valueOf("d", "got") == "" {
			t.Errorf("after %v of virtual time, the message has got %q", took, w.valueOf("d", "got"))
		}
	})
}

func TestQuestionsHaveBoundedDepthNumberAndSize(t *testing.T) {
	withQuestions(t, func(t *testing.T, w *world, p *scripted) {
		chain := asking(toB)
		for range durablekeys.MaxQuestionDepth - 1 {
			chain = asking(questionTo("a", chain))
		}
		w.want(w.post("a", chain), `200 [{"status":200,"body":[{"status":200,"body":[`+seven+`]}]}]`)
		w.wantFailedScript(asking(questionTo("a", chain)), durablekeys.NoAnswer, "chain of 3")

		many := func(count int, question string) string {
			return questionList(slices.Repeat([]string{question}, count)...)
		}
		w.wantFailedScript(asking(many(durablekeys.MaxQuestions+1, toB)), durablekeys.BadReply, "at most 100 questions")
		w.wantFailedScript(asking(slices.Repeat([]string{toB}, durablekeys.MaxReads+1)...), durablekeys.BadReply, "after 8 reads")
		w.wantFailedScript(asking(many(100, questionTo("c", asking(many(10, toB))))), durablekeys.NoAnswer, "only 9 remain")

		before := len(p.questions())
		w.wantFailedScript(asking(many(10, questionTo("c", asking(many(99, toB)))), toB), durablekeys.BadReply, "only 0 remain")
		if runs := len(p.questions()) - before; runs != durablekeys.QuestionBudget+10 { // those that ask run twice
			t.Errorf("questions have run %d times", runs)
		}

		w.post("large", replying(`{"values": {"n": "`+strings.Repeat("x", durablekeys.MaxMessage)+`"}}`))
		w.wantFailedScript(asking(`{"key": "large"}`), durablekeys.NoAnswer, "the response has")
		w.post("large", replying(`{"values": {"n": "`+strings.Repeat("x", 100_000)+`"}}`))
		w.wantFailedScript(asking(many(50, `{"key": "large"}`)), durablekeys.BadReply, "bytes together")
		w.wantFailedScript(asking(many(25, `{"key": "large"}`), many(25, `{"key": "large"}`)), durablekeys.BadReply, "bytes together")
	})
}

func TestAllQuestionsOfATurnShareOneDeadline(t *testing.T) {
	withQuestions(t, func(t *testing.T, w *world, _ *scripted) {
		w.changeGroup(func(g *fsm.Group) {
			g.Service.Timeouts.Request = fsm.Duration(10 * time.Second)
			g.Service.RouteByShard.Alarms.Timeout = fsm.Duration(20 * time.Second)
		})
		slow := questionTo("b", `{"seconds": 8}`)
		for _, script := range []string{asking(slow, slow), asking(questionTo("c", asking(slow, slow)))} {
			began := time.Now()
			w.wantFailedScript(script, durablekeys.NoAnswer, "time has run out")
			if took := time.Since(began); (took - 10*time.Second).Abs() > 100*time.Millisecond {
				t.Errorf("it has failed after %v of virtual time", took)
			}
		}

		for key, script := range map[string]string{"in time": asking(slow, slow), "late": asking(slow, slow, slow)} {
			w.post(key[:2], replying(`{"send": [{"to": "`+key+`", "body": `+script+`}]}`))
		}
		pass(2 * time.Minute)
		w.want(w.valueOf("in time", "got")+w.valueOf("late", "got"), "["+seven+","+seven+"]")
	})
}

func TestAKeyThatCannotExistIsNotTheProgramsFault(t *testing.T) {
	withQuestions(t, func(_ *testing.T, w *world, _ *scripted) {
		list := questionList(questionTo(strings.Repeat("k", durablekeys.MaxKey+1), "1"), `{"key": "\ud800"}`)
		w.want(w.post("a", asking(list)), `200 [{"answers":[{"status":400,"body":null},{"status":400,"body":null}]}]`)
		w.want(w.post("a", asking(`{"key": "", "body": null}`)), `200 [{"status":400,"body":null}]`)
	})
}

func TestAQuestionOutlastsALostResponseAndALeader(t *testing.T) {
	withQuestions(t, func(_ *testing.T, w *world, _ *scripted) {
		var calls atomic.Int64
		w.loseAnswers(func(key string) bool { return key == "b" && calls.Add(1) < 3 })
		w.want(w.post("a", asking(toB)), "200 ["+seven+"]")

		keys := numbers(20)
		asker := keys[slices.IndexFunc(keys, func(key string) bool { return w.leader(key) != w.leader("b") })]
		w.kill(w.leader("b"))
		w.want(w.post(asker, asking(toB)), "200 ["+seven+"]")
	})
}

// An answer was chosen from the key's values, by one version. It must not be committed with others.
func TestATurnAsksAgainAfterItsKeyOrItsVersionHasChanged(t *testing.T) {
	for name, change := range map[string]func(*world){
		"a repair": func(w *world) { w.repair(setRequests("a", 5)) },
		"a deploy": func(w *world) { w.replaceVersion("i1", "i2", handlesQuestions...) },
	} {
		withQuestions(t, func(t *testing.T, w *world, p *scripted) {
			release := make(chan struct{})
			p.failWith(func() error {
				<-release
				return nil
			})
			result := w.begin("POST", "a", asking(toB))
			w.Until("it has asked", func() bool { return len(p.questions()) == 1 })
			change(w)
			close(release)

			w.want(<-result, "200 ["+seven+"]")
			if len(p.questions()) != 2 {
				t.Errorf("after %s, it has asked %d times", name, len(p.questions()))
			}
		})
	}
}

func TestOutcomesLinkATurnToItsQuestions(t *testing.T) {
	withQuestions(t, func(_ *testing.T, w *world, _ *scripted) {
		w.post("a", asking(questionTo("b", `{"seconds": 1}`)))
		w.post("a", asking(toB, questionList(questionTo("a", `{"seconds": 5}`), questionTo("c", `{"seconds": 1, "reply": {"status": 500}}`))))
		w.want(fmt.Sprint(w.outcomesOf("a", "question")), "[]") // which was given up, and has not failed

		askers, answered, failed := w.outcomesOf("a", "request"), w.outcomesOf("b", "question")[0], w.outcomesOf("c", "question")[0]
		w.want(fmt.Sprintln(askers[0].Asked, askers[0].InReads.Round(time.Second), askers[0].InProgram), "[{"+answered.ID+"  b []}] 1s 0s\n")
		w.want(fmt.Sprintln(askers[1].Asked, askers[1].Result), "[{"+failed.ID+"  c []}] failed\n")
		w.want(fmt.Sprintln(answered.Cause, answered.Result, failed.Result), "question from a read failed\n")
	})
}

func TestOutcomesNameTheGroupsThatATurnHasWaitedFor(t *testing.T) {
	withQuestions(t, func(_ *testing.T, w *world, _ *scripted) {
		w.putBilling(handlesQuestions, group)
		pass(5 * time.Second)
		slow := func(group string, seconds int) string {
			return fmt.Sprintf(`{"group": %q, "key": "b", "body": {"seconds": %d}}`, group, seconds)
		}
		w.post("a", asking(questionList(slow("billing", 3), slow("billing", 2), slow("lots", 1)), slow("billing", 2)))
		w.post("a", asking(toB, `{"group": "billing", "key": "b", "body": {"reply": {"status": 500}}}`))

		served, failed := w.outcomesOf("a", "request")[0], w.outcomesOf("a", "request")[1]
		w.want(fmt.Sprint(served.Waits["billing"].Round(time.Second), served.Waits["lots"].Round(time.Second), served.Unanswered), "5s 1s")
		w.want(failed.Unanswered, "billing")
	})
}
