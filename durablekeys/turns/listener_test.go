package turns_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// chat is a program that does what an opening's header X-Reply, a frame or a request's body asks for, and lists who is present.
type chat struct {
	w *world

	mu sync.Mutex
	// progress is that of the last task, which runs until finish is closed.
	progress func([]byte) bool
	finish   chan struct{}
}

type chatTurn struct {
	turn
	Listener, Reason string
	Attachment       json.RawMessage
	Headers          map[string][]string
	Values           room
}

// room has a key's listeners, the texts of its frames, and the attachment and reason of each closing turn.
type room struct {
	Present []string `json:"present"`
	Frames  []string `json:"frames"`
	Closed  []string `json:"closed"`
}

func (c *chat) SendTurn(ctx context.Context, run *durablekeys.Run) error {
	var t chatTurn
	if err := json.Unmarshal(run.JSON, &t); err != nil {
		c.w.t.Errorf("the turn %s: %v", run.JSON, err)
	}
	if run.Handles = c.w.handlesOf(run.Key); run.Needs != "" && !slices.Contains(run.Handles, run.Needs) {
		return fsm.Errorf(durablekeys.Unhandled, "", "", "the version does not handle it")
	}
	if before := c.w.before.Load(); before != nil {
		if err := (*before)(ctx, t.turn); err != nil {
			return err
		}
	}

	r, asked := t.Values, map[string]any{}
	_ = json.Unmarshal(t.Body, &asked)
	switch t.Kind {
	case durablekeys.KindOpen:
		_ = json.Unmarshal([]byte(t.Headers["x-reply"][0]), &asked)
		r.Present = append(r.Present, t.Listener)
	case durablekeys.KindFrame:
		r.Frames = append(r.Frames, string(t.Body))
	case durablekeys.KindClose:
		r.Present = slices.DeleteFunc(r.Present, func(id string) bool { return id == t.Listener })
		r.Closed = append(r.Closed, string(t.Attachment)+" "+t.Reason)
	case durablekeys.KindTask:
		c.mu.Lock()
		c.progress = run.Progress
		c.mu.Unlock()
		<-c.finish
		_, err := run.Accept([]byte(`{"result": 1}`))
		return err
	case durablekeys.KindResult:
		asked = map[string]any{"publish": []any{map[string]any{"text": "result"}}}
	}

	reply := map[string]any{"values": map[string]any{"present": r.Present, "frames": r.Frames, "closed": r.Closed}}
	if t.Kind == "request" && t.Method == "GET" {
		reply = map[string]any{"body": r}
	}
	maps.Copy(reply, asked)
	text, _ := json.Marshal(reply)
	_, err := run.Accept(text)
	return err
}

func withChat(t *testing.T, test func(*testing.T, *world, *chat)) {
	withWorld(t, func(t *testing.T, w *world) {
		c := &chat{w: w, finish: make(chan struct{})}
		w.useProgram(c)
		test(t, w, c)
	})
}

// socket is a connection. As the proxy does, it ends its listener once it is closed.
type socket struct {
	w        *world
	listener durablekeys.Listener
	end      sync.Once

	mu     sync.Mutex
	frames []string
	reason durablekeys.Reason
	// receivers has those of each frame.
	receivers []int
}

func (s *socket) Send(f *durablekeys.SharedFrame) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.frames = append(s.frames, string(f.Data))
	s.receivers = append(s.receivers, f.Receivers)
}

func (s *socket) Close(why durablekeys.Reason) {
	s.end.Do(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.reason = why
		go s.listener.End(s.w.t.Context(), why)
	})
}

func (s *socket) HasLeft() bool { return false }

func (s *socket) say(text string) error {
	return s.listener.Take(s.w.t.Context(), durablekeys.Frame{Data: []byte(text)}, s)
}

func (s *socket) mustSay(text string) {
	s.w.t.Helper()
	if err := s.say(text); err != nil {
		s.w.t.Fatal(err)
	}
}

// want checks all frames so far, and the reason for which it was closed.
func (s *socket) want(why durablekeys.Reason, frames ...string) {
	s.w.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reason != why || !slices.Equal(s.frames, frames) {
		s.w.t.Fatalf("it has got %.40q and the reason %q, want %.40q and %q", s.frames, s.reason, frames, why)
	}
}

// tryOpen returns a listener that has not been started, or else a status or the kind of an error.
func (w *world) tryOpen(entry, key, reply string) (*socket, string) {
	head := fmt.Sprintf("GET /%s HTTP/1.1\r\nX-Reply: %s\r\n\r\n", key, reply)
	response, l, err := w.nodes[entry].listeners.Open(w.t.Context(), group, key, []byte(head), nil)
	switch {
	case err != nil:
		return nil, string(fsm.KindOf(err))
	case l == nil:
		return nil, strings.Fields(string(response))[1]
	}

	s := &socket{w: w, listener: l}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sockets = append(w.sockets, s)
	return s, ""
}

func (w *world) openAt(entry, key, reply string) *socket {
	w.t.Helper()
	s, refusal := w.tryOpen(entry, key, reply)
	if s == nil {
		w.t.Fatalf("the opening has got %s", refusal)
	}
	s.listener.Start(s)
	return s
}

func (w *world) open(key string) *socket { return w.openAt(w.follower(key), key, `{}`) }

func (w *world) room(key string) (r room) {
	w.t.Helper()
	if got := w.ask(w.follower(key), "GET", key, ""); json.Unmarshal([]byte(strings.TrimPrefix(got, "200 ")), &r) != nil {
		w.t.Fatalf("a GET of %s has got %q", key, got)
	}
	return r
}

func (w *world) wantRoom(key string, present int, closed ...string) {
	w.t.Helper()
	if r := w.room(key); len(r.Present) != present || !slices.Equal(r.Closed, closed) {
		w.t.Fatalf("%s has %d listeners and the closing turns %q, want %d and %q", key, len(r.Present), r.Closed, present, closed)
	}
}

func publishes(text string) string { return fmt.Sprintf(`{"publish": [{"text": %q}]}`, text) }

func (w *world) publish(key string, texts ...string) {
	w.t.Helper()
	for _, text := range texts {
		w.want(w.post(key, publishes(text)), "200 ")
	}
}

func TestListenersGetWhatFollowsTheirOpening(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		w.publish("a", "unheard")
		first, other := w.openAt("n1", "a", `{"attachment": "ann"}`), w.open("b")
		w.publish("a", "1")
		late, _ := w.tryOpen("n1", "a", publishes("joined"))
		w.publish("a", "2")
		pass(10 * time.Millisecond)
		late.listener.Start(late) // its node's cursor is past it
		third := w.openAt("n2", "a", `{}`)

		first.mustSay(`{"publish": [{"text": "3"}], "text": "echo"}`)
		ids := w.room("a").Present
		first.mustSay(fmt.Sprintf(`{"publish": [{"text": "private", "to": [%q, %[1]q]}, {"text": "nobody", "to": []}], "close": [%[1]q]}`, ids[2]))
		w.publish("a", "4")
		pass(50 * time.Millisecond)

		first.want("", "1", "joined", "2", "3", "echo", "4")
		late.want("", "2", "3", "4")
		third.want(durablekeys.ByProgram, "3", "private")
		other.want("")

		first.Close(durablekeys.ByClient)
		pass(time.Second)
		w.wantRoom("a", 1, "null program", `"ann" client`)

		late.Close(durablekeys.ByClient)
		other.Close(durablekeys.ByClient)
		pass(5 * time.Minute)
		if left := w.stored("celx"); left != 0 {
			w.t.Errorf("%d entries are left", left)
		}
	})
}

func TestARefusedOpeningStoresNoListener(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		for reply, want := range map[string]string{
			`{"status": 403}`: "403", `{"status": 302}`: "302", `{"status": 500}`: "500", `{"defer": true}`: "bad_reply",
		} {
			_, got := w.tryOpen("n1", "a", reply)
			w.want(got, want)
		}
		if stored := w.stored("celx"); stored != 0 {
			w.t.Errorf("%d entries are stored", stored)
		}
	})
}

func TestNothingIsPublishedBeforeItsCommit(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		leader := w.leader("a")
		s := w.openAt(leader, "a", `{}`)
		pass(100 * time.Millisecond)

		w.delayCalls(leader, 300*time.Millisecond)
		done := w.begin("POST", "a", publishes("1"))
		pass(200 * time.Millisecond)
		s.want("")
		<-done
		pass(time.Second)
		s.want("", "1")
	})
}

func TestOpeningsAndFramesTakeEffectOnceWhenAnswersAreLost(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		var mu sync.Mutex
		calls := 0
		w.loseAnswers(func(string) bool {
			mu.Lock()
			defer mu.Unlock()
			calls++
			return calls%3 == 1
		})

		s := w.open("a")
		for _, text := range numbers(20) {
			s.mustSay(publishes(text))
		}
		pass(3 * time.Second)
		s.want("", numbers(20)...)
		if r := w.room("a"); len(r.Present) != 1 || len(r.Frames) != 20 {
			w.t.Errorf("the key has %+v", r)
		}
	})
}

func TestNoFrameFollowsOneThatHasFailed(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		s := w.open("a")
		s.mustSay(`{"status": 400}`)
		w.want(string(fsm.KindOf(s.say(`{"status": 500}`))), "bad_reply")
		w.want(string(fsm.KindOf(s.say(`{}`))), "conflict")
		w.want(strings.Join(w.room("a").Frames, " "), `{"status": 400}`)
	})
}

func TestAFrameDoesNotTakeEffectAfterItsListenersEnd(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		s := w.open("a")
		release := w.holdRuns(func(t turn) bool { return t.Kind == durablekeys.KindFrame })
		go func() { _ = s.say(`{}`) }()
		pass(100 * time.Millisecond)

		s.Close(durablekeys.Lost)
		pass(100 * time.Millisecond)
		release()
		pass(time.Second)
		w.wantRoom("a", 0, "null lost")
		w.want(strings.Join(w.room("a").Frames, " "), "")
	})
}

func TestListenersOutlastChangesOfTheirShards(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, change := range map[string]func(w *world, other string){
		"a killed leader":  func(w *world, other string) { w.kill(other) },
		"more shards":      func(w *world, _ string) { w.Reshard(data, fsm.Layout{Shards: 7}) },
		"fewer shards":     func(w *world, _ string) { w.Reshard(data, fsm.Layout{Shards: 1}) },
		"another owner":    func(w *world, _ string) { w.addOwner() },
		"a long idle time": func(*world, string) { pass(tier.Pick(10*time.Minute, 10*time.Minute, time.Hour)) },
	} {
		t.Run(name, func(t *testing.T) {
			withChat(t, func(_ *testing.T, w *world, _ *chat) {
				entry, other := w.follower("0"), w.leader("0")
				var wg sync.WaitGroup
				var sockets []*socket
				for _, key := range numbers(6) {
					s := w.openAt(entry, key, `{}`)
					sockets = append(sockets, s)
					wg.Go(func() {
						for _, text := range numbers(30) {
							if err := s.say(publishes(text)); err != nil {
								w.t.Error(err)
							}
							pass(300 * time.Millisecond)
						}
					})
				}

				pass(time.Second)
				change(w, other)
				wg.Wait()
				pass(2 * time.Minute)
				for n, s := range sockets {
					s.want("", numbers(30)...)
					w.wantRoom(fmt.Sprint(n), 1)
				}
			})
		})
	}
}

func TestIdleListenersCauseNoWrite(t *testing.T) {
	tier.Require(t, tier.CI)
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		w.open("a")
		pass(10 * time.Minute)
		before := w.records()
		pass(10 * time.Minute)
		if after := w.records(); !maps.Equal(before, after) {
			w.t.Errorf("the logs have grown from %v to %v", before, after)
		}
	})
}

func TestTheListenersOfADeadNodeGetTheirClosingTurns(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		entry := w.follower("a")
		lost, stays := w.openAt(entry, "a", `{"attachment": 1}`), w.openAt(w.leader("a"), "a", `{}`)
		w.kill(entry)

		pass(29 * time.Second)
		w.wantRoom("a", 2)
		pass(30 * time.Second)
		w.wantRoom("a", 1, "1 lost")
		lost.want(durablekeys.Lost)
		stays.want("")
	})
}

func TestAListenerThatNoPollNamesIsEndedAndLearnsOfIt(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		s, _ := w.tryOpen("n1", "a", `{}`)
		pass(55 * time.Second)
		w.wantRoom("a", 0, "null lost")

		s.listener.Start(s)
		pass(time.Second)
		s.want(durablekeys.Lost)
		w.wantRoom("a", 0, "null lost")
	})
}

func TestAGapClosesAListener(t *testing.T) {
	large := strings.Repeat("x", 250_000)
	for name, lose := range map[string]func(w *world){
		"trimmed":  func(w *world) { w.publish("a", slices.Repeat([]string{large}, 20)...) },
		"expired":  func(w *world) { w.publish("a", "1"); w.skip(2 * time.Minute) },
		"imported": func(w *world) { w.repair(durablekeys.Repair{Key: "a", Action: durablekeys.Replace}) },
	} {
		t.Run(name, func(t *testing.T) {
			withChat(t, func(_ *testing.T, w *world, _ *chat) {
				s, _ := w.tryOpen("n1", "a", `{}`)
				lose(w)
				w.publish("a", "last")

				s.listener.Start(s)
				pass(time.Second)
				s.want(durablekeys.Gap)
				w.wantRoom("a", 0, "null gap")
			})
		})
	}
}

func TestANodeCatchesUpInPages(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		texts := slices.Repeat([]string{strings.Repeat("x", 200_000)}, 8)
		var sockets []*socket
		for range 10 {
			s, _ := w.tryOpen("n1", "a", `{}`)
			sockets = append(sockets, s)
		}
		w.publish("a", texts...)

		for _, s := range sockets {
			s.listener.Start(s)
		}
		pass(500 * time.Millisecond)
		for _, s := range sockets {
			s.want("", texts...)
		}
	})
}

func TestDeletingAKeyClosesItsListenersWithoutATurn(t *testing.T) {
	for name, key := range map[string]string{"at once": "a", "in steps": strings.Repeat("k", durablekeys.MaxKey)} {
		t.Run(name, func(t *testing.T) {
			withChat(t, func(_ *testing.T, w *world, _ *chat) {
				s := w.open(key)
				for range (512<<10)/len(key)*min(1, len(key)-1) + 1 {
					w.want(w.post(key, publishes("x")), "200 ")
				}
				w.pause(key)
				w.open(key).Close(durablekeys.ByClient)
				pass(time.Second)

				w.repair(durablekeys.Repair{Key: key, Action: durablekeys.Delete})
				if left := w.stored("celx"); left != 0 {
					w.t.Errorf("%d entries are left", left)
				}
				w.resume(key)
				s.mustSay(`{}`)
				pass(time.Minute)

				s.frames = nil
				s.want(durablekeys.Gap)
				if left := w.stored("kv"); left != 0 {
					w.t.Errorf("%d entries have returned", left)
				}
			})
		})
	}
}

func TestAFullStoreRunsClosingTurnsAndRefusesOpenings(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		s, stays := w.open("a"), w.open("a")
		w.overfill()

		_, refusal := w.tryOpen("n1", "a", `{"values": null}`)
		w.want(refusal, string(fsm.OutOfMemory))
		w.want(string(fsm.KindOf(s.say(publishes("x")))), string(fsm.OutOfMemory))
		s.Close(durablekeys.FrameFailed)
		pass(time.Second)
		w.wantRoom("a", 1, "null failed")
		stays.want("")
	})
}

func TestAPausedKeyTakesFramesAndHoldsClosingTurns(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		w.pause("a")
		s := w.open("a")
		s.mustSay(publishes("1"))
		pass(time.Second)
		s.want("", "1")

		s.Close(durablekeys.ByClient)
		pass(time.Minute)
		w.wantRoom("a", 1)
		w.resume("a")
		pass(11 * time.Second)
		w.wantRoom("a", 0, "null client")
	})
}

func TestProgressStaysBetweenItsTasksStartAndItsResult(t *testing.T) {
	const frame = `{"name":"think","attempt":1,"number":%d,"progress":"%s"}`
	for name, end := range map[string]func(w *world, c *chat){
		"finished":  func(_ *world, c *chat) { c.finish <- struct{}{} },
		"cancelled": func(w *world, _ *chat) { w.post("a", `{"cancel": ["think"]}`) },
	} {
		t.Run(name, func(t *testing.T) {
			withChat(t, func(_ *testing.T, w *world, c *chat) {
				defer close(c.finish)
				s := w.open("a")
				s.mustSay(`{"tasks": [{"name": "think"}], "publish": [{"text": "begun"}]}`)
				pass(100 * time.Millisecond)
				show := func(text string) {
					c.mu.Lock()
					defer c.mu.Unlock()
					c.progress(fmt.Appendf(nil, "{\"progress\": %q}\n", text))
					pass(50 * time.Millisecond)
				}

				show("one")
				w.publish("a", "between")
				show("two")
				end(w, c)
				pass(100 * time.Millisecond)
				show("late")
				s.want("", "begun", fmt.Sprintf(frame, 1, "one"), "between", fmt.Sprintf(frame, 2, "two"), "result")
			})
		})
	}
}
