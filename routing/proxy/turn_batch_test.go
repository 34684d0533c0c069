package proxy_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// In these tests a turn is its key. The reply to it is "KEY batched" or "KEY alone", in quotes.

// batchScript responds to a batch. labels has the label of each key.
type batchScript func(w http.ResponseWriter, r *http.Request, labels map[string]string)

// batchProgram responds to batches with a script.
func batchProgram(script batchScript) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.Header.Get("Content-Type") != turnjson.BatchType {
			_, _ = fmt.Fprintf(w, `"%s alone"`, strings.TrimSpace(string(body)))
			return
		}

		labels := map[string]string{}
		for line := range strings.Lines(string(body)) {
			label, key, _ := strings.Cut(strings.TrimSpace(line), " ")
			labels[key] = label
		}
		script(w, r, labels)
	}
}

// writeLines flushes a text, in which <a> is the label of the key a, and [a] is its whole line.
func writeLines(w io.Writer, labels map[string]string, text string) {
	for key, label := range labels {
		text = strings.NewReplacer("<"+key+">", label, "["+key+"]", label+` "`+key+` batched"`+"\n").Replace(text)
	}
	_, _ = io.WriteString(w, text)
	if f, canFlush := w.(http.Flusher); canFlush {
		f.Flush()
	}
}

func writes(text string) batchScript {
	return func(w http.ResponseWriter, _ *http.Request, labels map[string]string) { writeLines(w, labels, text) }
}

func diesAfter(text string) batchScript {
	return func(w http.ResponseWriter, _ *http.Request, labels map[string]string) {
		if text != "" {
			writeLines(w, labels, text)
		}
		panic(http.ErrAbortHandler)
	}
}

// closesAfter responds without a length, as a server for HTTP/1.0 does.
func closesAfter(text string) batchScript {
	return func(w http.ResponseWriter, _ *http.Request, labels map[string]string) {
		if c, _, err := http.NewResponseController(w).Hijack(); err == nil {
			writeLines(c, labels, "HTTP/1.0 200 OK\r\n\r\n"+text)
			_ = c.Close()
		}
	}
}

func repliesToAll(w http.ResponseWriter, _ *http.Request, labels map[string]string) {
	for key, label := range labels {
		_, _ = fmt.Fprintf(w, "%s \"%s batched\"\n", label, key)
	}
}

type batchFleet struct {
	*turnFleet
	owner string
}

func newBatchFleet(t *testing.T, s fsm.Service, program http.HandlerFunc) batchFleet {
	f := &turnFleet{}
	if s.Timeouts.Request == 0 {
		s = unhurried(s)
	}
	f.keysFleet = newKeysFleet(t, s, describesRequest, withoutProbes(), withConfig(func(c *proxy.Config) { c.Turns = f }))
	f.addTurns(program, fsm.HandlesBatches, fsm.HandlesTasks)
	f.giveTo("n")
	return batchFleet{f, "n"}
}

func requestOf(key string) *durablekeys.Run {
	return &durablekeys.Run{Group: "web", Key: key, JSON: []byte(key), MayWait: true}
}

func requestsOf(keys ...string) (runs []*durablekeys.Run) {
	for _, key := range keys {
		runs = append(runs, requestOf(key))
	}
	return runs
}

// start sends a run. Its result is "batched" or "alone" if it has got its own reply, or else the kind of its error.
func (f batchFleet) start(ctx context.Context, run *durablekeys.Run) <-chan string {
	var reply string
	run.Accept = func(text []byte) (int, error) {
		reply = strings.TrimPrefix(strings.Trim(string(text), `"`), run.Key+" ")
		return http.StatusOK, nil
	}

	result := make(chan string, 1)
	go func() {
		err := f.p.SendTurn(ctx, run)
		if run.Round != nil {
			run.Round.Leave()
		}
		if err != nil {
			result <- string(fsm.KindOf(err))
			return
		}
		result <- reply
	}()
	return result
}

// startRound sends runs as one round, in their order.
func (f batchFleet) startRound(runs ...*durablekeys.Run) (results []<-chan string) {
	f.t.Helper()
	waiting, begin := f.p.HoldRound("web", f.owner)
	defer begin()

	for n, run := range runs {
		results = append(results, f.start(f.t.Context(), run))
		eventually(f.t, "the run waits", func() bool { return waiting() == n+1 })
	}
	return results
}

func (f batchFleet) want(results []<-chan string, want ...string) {
	f.t.Helper()
	for n, result := range results {
		select {
		case got := <-result:
			if got != want[min(n, len(want)-1)] {
				f.t.Errorf("run %d has got %q, want %q", n, got, want)
			}
		case <-time.After(patience):
			f.t.Fatalf("run %d has no result", n)
		}
	}
}

func withBothProtocols(t *testing.T, test func(*testing.T, fsm.Service)) {
	t.Run("HTTP/1.1", func(t *testing.T) { test(t, fsm.Service{}) })
	t.Run("h2c", func(t *testing.T) { test(t, fsm.Service{InstanceProtocol: fsm.InstanceH2C}) })
}

func TestEachTurnOfABatchGetsItsOwnResult(t *testing.T) {
	const batched, alone, lost, failed = "batched", "alone", string(durablekeys.OwnerLost), string(durablekeys.BadReply)
	cases := map[string]struct {
		script batchScript
		want   []string
		pauses bool
	}{
		"any order":            {writes("[c][a]\n[b]"), []string{batched}, false},
		"no last line break":   {writes(`[c][a]<b> "b batched"`), []string{batched}, false},
		"a failed handler":     {writes("[a]<b> failed\n[c]"), []string{batched, failed, batched}, false},
		"an invalid line":      {writes("[a]<b> {\n[c]"), []string{batched, alone, batched}, true},
		"an unknown label":     {writes("[a]3 {}\n[c]"), []string{batched, alone, batched}, true},
		"a missing reply":      {writes("[a][c]"), []string{batched, alone, batched}, true},
		"a repeated reply":     {writes("[a]<a> \"again\"\n[b][c]"), []string{batched}, true},
		"the reply to a turn":  {writes(`{"status": 400}`), []string{alone}, true},
		"a cut line":           {diesAfter(`[a]<b> "b ba`), []string{batched, lost}, true},
		"no response":          {diesAfter(""), []string{lost}, true},
		"no length":            {closesAfter("[a][b][c]"), []string{batched}, false},
		"no length, and a cut": {closesAfter(`[a]<b> "b ba`), []string{batched, lost}, true},
		"another status": {func(w http.ResponseWriter, r *http.Request, labels map[string]string) {
			w.WriteHeader(http.StatusInternalServerError)
			repliesToAll(w, r, labels)
		}, []string{alone}, true},
	}

	withBothProtocols(t, func(t *testing.T, s fsm.Service) {
		for name, c := range cases {
			if s.InstanceProtocol == fsm.InstanceH2C && strings.HasPrefix(name, "no length") {
				continue
			}

			t.Run(name, func(t *testing.T) {
				f := newBatchFleet(t, s, batchProgram(func(w http.ResponseWriter, r *http.Request, labels map[string]string) {
					if labels["a"] == "" {
						repliesToAll(w, r, labels)
						return
					}
					c.script(w, r, labels)
				}))
				f.want(f.startRound(requestsOf("a", "b", "c")...), c.want...)
				f.quiet()

				if c.pauses {
					eventually(t, "the owner gets single turns", func() bool {
						results := f.startRound(requestsOf("x", "y")...)
						first, second := <-results[0], <-results[1]
						return first == alone && second == alone
					})
					f.p.ResumeBatches("web", "n")
				}
				f.want(f.startRound(requestsOf("x", "y")...), batched)
			})
		}
	})
}

func TestASlowTurnHoldsUpNoOtherOfItsBatch(t *testing.T) {
	withBothProtocols(t, func(t *testing.T, s fsm.Service) {
		mayEnd := make(chan struct{})
		end := sync.OnceFunc(func() { close(mayEnd) })
		defer end()
		f := newBatchFleet(t, s, batchProgram(func(w http.ResponseWriter, _ *http.Request, labels map[string]string) {
			writeLines(w, labels, "[c][d]")
			<-mayEnd
			writeLines(w, labels, "[a][b]")
		}))

		results := f.startRound(requestsOf("a", "b", "c", "d")...)
		f.want(results[2:], "batched")
		if busy := f.p.UnderWay(); busy.Instances != 2 || busy.Loads != 2 {
			t.Errorf("with two slow turns: %+v", busy)
		}

		end()
		f.want(results[:2], "batched")
		f.quiet()
		if got := f.p.Answers("web", "n"); got != 4 {
			t.Errorf("four turns count as %d responses", got)
		}
	})
}

func TestATurnEndsWithItsCallerWhileItsBatchGoesOn(t *testing.T) {
	f := newBatchFleet(t, fsm.Service{}, batchProgram(repliesToAll))
	ctx, cancel := context.WithCancel(t.Context())
	waiting, begin := f.p.HoldRound("web", "n")
	results := []<-chan string{f.start(ctx, requestOf("a")), f.start(t.Context(), requestOf("b"))}
	eventually(t, "both wait", func() bool { return waiting() == 2 })

	cancel()
	f.want(results[:1], string(fsm.KindOf(context.Canceled)))
	begin()
	f.want(results[1:], "batched")
	f.quiet()
}

// A web server sends the head of its response even if all handlers hang.
func TestTheHeadOfABatchsResponseIsNoSignOfLife(t *testing.T) {
	s := fsm.Service{}
	s.Timeouts.Request = fsm.Duration(100 * time.Millisecond)
	f := newBatchFleet(t, s, batchProgram(func(w http.ResponseWriter, r *http.Request, labels map[string]string) {
		writeLines(w, labels, "")
		<-r.Context().Done()
	}))

	f.want(f.startRound(requestsOf("a", "b")...), string(durablekeys.TimedOut))
	f.quiet()
	if seen := f.p.Owners()["n"]; len(seen.Keys) != 2 || seen.Responded != 0 {
		t.Errorf("after a batch without replies: %+v", seen)
	}
}

func TestABatchHasTheSecretAndItsRepliesAreSignsOfLife(t *testing.T) {
	var secret atomic.Value
	program := batchProgram(func(w http.ResponseWriter, r *http.Request, labels map[string]string) {
		secret.Store(r.Header.Get(durablekeys.TurnSecretHeader))
		repliesToAll(w, r, labels)
	})
	f := newBatchFleet(t, fsm.Service{}, program)
	f.owner = "second"
	want := f.giveToNewOwner(f.owner, f.server(program))

	f.want(f.startRound(requestsOf("a", "b")...), "batched")
	if seen := f.p.Owners()[f.owner]; secret.Load() != want || seen.Served == 0 {
		t.Errorf("the secret is %q, want %q; the proxy has seen %+v", secret.Load(), want, seen)
	}
}

func TestSomeTurnsGoAlone(t *testing.T) {
	t.Run("a program that does not declare batches", func(t *testing.T) {
		f := batchFleet{newTurnFleet(t, fsm.Service{}, batchProgram(repliesToAll)), "n"}
		f.want(f.startRound(requestsOf("a", "b")...), "alone")
	})

	f := newBatchFleet(t, fsm.Service{}, batchProgram(repliesToAll))
	runs := requestsOf("a", "b", "traced", "large")
	runs[2].Trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	runs[3].JSON = append(runs[3].JSON, strings.Repeat(" ", 32<<10)...)
	f.want(f.startRound(runs...), "batched", "batched", "alone")
	f.want(f.startRound(requestOf("lone")), "alone")

	_, begin := f.p.HoldRound("web", "n")
	defer begin()
	task := &durablekeys.Run{Group: "web", Key: "a", JSON: []byte("a"), Kind: durablekeys.KindTask}
	task.Delivery = &durablekeys.Delivery{Group: "web", Key: "a", TaskTimeout: time.Hour, IsLast: true}
	f.want([]<-chan string{f.start(t.Context(), task)}, "alone")
}

func TestABatchHasTheDocumentedLimits(t *testing.T) {
	f := newBatchFleet(t, fsm.Service{}, batchProgram(func(w http.ResponseWriter, r *http.Request, labels map[string]string) {
		if len(labels) > 64 || r.ContentLength > 513<<10 {
			t.Errorf("a batch has %d turns and %d bytes", len(labels), r.ContentLength)
		}
		repliesToAll(w, r, labels)
	}))

	for turns, padding := range map[int]int{70: 0, 20: 30 << 10} {
		var runs []*durablekeys.Run
		for n := range turns {
			run := requestOf(strconv.Itoa(n))
			run.JSON = append(run.JSON, strings.Repeat(" ", padding)...)
			runs = append(runs, run)
		}
		f.want(f.startRound(runs...), "batched")
	}
}

func TestSuspectsRunOneAtATime(t *testing.T) {
	arrived, mayEnd := make(chan string, 10), make(chan struct{})
	end := sync.OnceFunc(func() { close(mayEnd) })
	defer end()
	f := newBatchFleet(t, fsm.Service{}, func(w http.ResponseWriter, r *http.Request) {
		key, _ := io.ReadAll(r.Body)
		arrived <- r.RemoteAddr
		if string(key) == "first" {
			<-mayEnd
		}
		_, _ = fmt.Fprintf(w, `"%s alone"`, key)
	})
	f.p.SuspectWait(time.Hour)
	suspect := func(ctx context.Context, key string) <-chan string {
		run := requestOf(key)
		run.IsSuspect = true
		return f.start(ctx, run)
	}

	first := suspect(t.Context(), "first")
	firstConn := <-arrived
	ctx, cancel := context.WithCancel(t.Context())
	second, abandoned := suspect(t.Context(), "second"), suspect(ctx, "abandoned")
	eventually(t, "all three count", func() bool { return f.p.UnderWay().Instances == 3 })

	f.want([]<-chan string{f.start(t.Context(), requestOf("other"))}, "alone")
	otherConn := <-arrived
	cancel()
	f.want([]<-chan string{abandoned}, string(fsm.KindOf(context.Canceled)))
	if len(arrived) > 0 {
		t.Fatal("two suspects have run at the same time")
	}

	end()
	f.want([]<-chan string{first, second}, "alone")
	if conn := <-arrived; conn == firstConn || conn == otherConn {
		t.Error("a suspect has used an idle connection, whose owner may be dead")
	}
	f.quiet()
}

func TestASuspectThatHangsOrIsLostHoldsUpTheNextForALimitedTime(t *testing.T) {
	for name, wait := range map[string]time.Duration{"hangs": time.Millisecond, "is lost": time.Hour} {
		t.Run(name, func(t *testing.T) {
			arrived := make(chan string, 10)
			f := newBatchFleet(t, fsm.Service{}, func(w http.ResponseWriter, r *http.Request) {
				key, _ := io.ReadAll(r.Body)
				arrived <- string(key)
				switch string(key) {
				case "hangs":
					<-r.Context().Done()
				case "is lost":
					panic(http.ErrAbortHandler)
				}
				_, _ = fmt.Fprintf(w, `"%s alone"`, key)
			})
			f.p.SuspectWait(wait)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			suspect := func(key string) <-chan string {
				run := requestOf(key)
				run.IsSuspect = true
				return f.start(ctx, run)
			}

			first := suspect(name)
			<-arrived
			if name == "hangs" {
				f.want([]<-chan string{suspect("next")}, "alone")
				return
			}

			f.want([]<-chan string{first}, string(durablekeys.OwnerLost))
			next := suspect("next")
			eventually(t, "the next one waits", func() bool { return f.p.UnderWay().Instances == 1 })
			f.want([]<-chan string{f.start(ctx, requestOf("other"))}, "alone")
			cancel()
			f.want([]<-chan string{next}, string(fsm.KindOf(context.Canceled)))
			if <-arrived != "other" || len(arrived) > 0 {
				t.Error("the next suspect has gone to an owner that may be dying")
			}
		})
	}
}
