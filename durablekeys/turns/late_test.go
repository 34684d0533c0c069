package turns_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

const (
	defers   = `{"defer": true, "body": null}`
	isJSON   = "Content-Type: application/json"
	accepted = string(durablekeys.Accepted)
)

// responds returns a reply that responds to a request with a status and a text.
func responds(id string, status int, text string) string {
	return fmt.Sprintf(`{"respond": [{"to": %q, "status": %d, "text": %q}]}`, id, status, text)
}

// lastID returns the ID of the last request that has run for a key.
func (w *world) lastID(key string) string {
	runs := w.runsOf(key, "request")
	return runs[len(runs)-1].ID
}

// beginAt is [world.take] in the background. It returns once a deferral would be committed.
func (w *world) beginAt(c *turns.Client, key, body string, fields ...string) <-chan string {
	result := make(chan string, 1)
	go func() { result <- w.take(c, key, body, append(fields, isJSON)...) }()
	pass(100 * time.Millisecond)
	return result
}

// await sends a request that is deferred, and returns its ID.
func (w *world) await(key string, fields ...string) (id string, result <-chan string) {
	result = w.beginAt(w.entry(key), key, defers, fields...)
	return w.lastID(key), result
}

func (w *world) entry(key string) *turns.Client { return w.nodes[w.follower(key)].client }

func (w *world) respond(key, id string, status int, text string) {
	w.t.Helper()
	if got := w.post(key, responds(id, status, text)); !strings.HasPrefix(got, "200 ") {
		w.t.Fatalf("the responding request has got %q", got)
	}
}

func (w *world) useProgram(p durablekeys.TurnSender) { w.program.Store(&p) }

func (w *world) waiters(key string) int { return w.nodes[w.leader(key)].runner.Waiters()[group] }

// withAndWithoutID runs a test for a request with an Idempotency-Key, and for one without.
func withAndWithoutID(t *testing.T, test func(t *testing.T, w *world, field string)) {
	for _, field := range []string{withID, "Accept: */*"} {
		t.Run(field, func(t *testing.T) { withWorld(t, func(t *testing.T, w *world) { test(t, w, field) }) })
	}
}

// programOfReplies replies to a message with its body, and to an alarm as it is told.
type programOfReplies struct {
	*world
	alarm *atomic.Pointer[string]
}

func (p programOfReplies) SendTurn(ctx context.Context, run *durablekeys.Run) error {
	if run.Kind == "" {
		return p.runUsual(ctx, run)
	}
	return replier(func(t turn) string {
		if t.Kind == durablekeys.KindAlarm {
			return *p.alarm.Load()
		}
		return string(t.Body)
	}).SendTurn(ctx, run)
}

// withScheduledReplies gives the world a [programOfReplies].
func (w *world) withScheduledReplies() (alarm *atomic.Pointer[string]) {
	alarm = new(atomic.Pointer[string])
	w.useProgram(programOfReplies{w, alarm})
	return alarm
}

func TestAnyLaterTurnResponds(t *testing.T) {
	withAndWithoutID(t, func(t *testing.T, w *world, field string) {
		alarm := w.withScheduledReplies()
		for key, cause := range map[string]func(key, reply string) string{
			"request": func(_, reply string) string { return reply },
			"message": func(key, reply string) string { return fmt.Sprintf(`{"send": [{"to": %q, "body": %s}]}`, key, reply) },
			"alarm": func(_, reply string) string {
				alarm.Store(&reply)
				return `{"alarm": 0}`
			},
		} {
			id, result := w.await(key, field)
			w.want(w.post(key, ""), "200 2") // the waiting request holds nothing
			w.respond(key+"-other", id, 200, "another key's")
			if len(result) > 0 || w.waiters(key) != 1 {
				t.Fatalf("%d calls are waiting", w.waiters(key))
			}

			began := time.Now()
			w.want(w.post(key, cause(key, responds(id, 201, key))), "200 3")
			w.want(<-result, "201 "+key)
			if took := time.Since(began); took > 500*time.Millisecond || w.waiters(key) != 0 {
				t.Errorf("the %s's response has taken %v of virtual time, and %d calls are waiting", key, took, w.waiters(key))
			}
		}
	})
}

func TestRepeatsWaitForTheOneResponse(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		id, first := w.await("a", withID)
		_, repeat := w.await("a", withID)
		w.want(w.post("a", defers, withID, "Authorization: other"), string(fsm.KeyReused))

		w.want(w.post("a", fmt.Sprintf(`{"respond": [{"to": %[1]q, "text": "first"}, {"to": %[1]q, "text": "second"}]}`, id)), "200 2")
		w.respond("a", id, 200, "third")
		w.want(<-first+", "+<-repeat, "200 first, 200 first again")
		w.want(<-w.beginAt(w.entry("a"), "a", defers, withID), "200 first again")
	})
}

func TestATurnRespondsToItsOwnRequest(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.useProgram(senderFunc(func(run *durablekeys.Run) string {
			return `{"defer": true, ` + responds(string(run.JSON[len(`{"id":"`):][:32]), 503, "now")[1:]
		}))
		for _, want := range []string{"503 now", "503 now again"} {
			w.want(w.take(w.entry("a"), "a", "", withID), want)
		}
	})
}

// senderFunc is a program that makes its reply from the run.
type senderFunc func(*durablekeys.Run) string

func (f senderFunc) SendTurn(_ context.Context, run *durablekeys.Run) error {
	_, err := run.Accept([]byte(f(run)))
	return err
}

func TestAResponseAfterTheTimeoutIsKeptForTheTTL(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.setTTL(durablekeys.DefaultIdempotencyTTL)
		g, _ := w.State().Groups.Get(group)
		began, timeout := time.Now(), g.Service.WithDefaults().Timeouts.Request.Std()
		id, result := w.await("a", withID)
		w.want(<-result, accepted)
		if took := time.Since(began); (took - timeout).Abs() > 100*time.Millisecond {
			t.Errorf("it has waited for %v of virtual time, want %v", took, timeout)
		}

		w.skip(24 * time.Hour)
		w.respond("a", id, 200, "late")
		w.serve(durablekeys.DefaultIdempotencyTTL - time.Minute)
		w.want(w.post("a", defers, withID), "200 late")
		w.serve(2 * durablekeys.DefaultIdempotencyTTL)
		w.want(w.post("a", "", withID), "200 3")
	})
}

func TestAReceiptDoesNotWaitForEver(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.setTTL(durablekeys.DefaultIdempotencyTTL)
		id, result := w.await("a", withID)
		w.want(<-result, accepted)
		w.skip(durablekeys.MaxDeferral)
		w.serve(2 * durablekeys.DefaultIdempotencyTTL)
		w.respond("a", id, 200, "too late")
		w.want(w.post("a", "", withID), "200 3")
	})
}

func TestAResponseMissesTheRequestThatReusesItsReceipt(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		first, result := w.await("a")
		w.want(<-result, accepted)

		second, result := w.await("a")
		w.respond("a", first, 200, "first")
		w.respond("a", second, 200, "second")
		w.want(<-result, "200 second")
	})
}

func TestALateResponseIsFinalAfterALostAnswer(t *testing.T) {
	withAndWithoutID(t, func(_ *testing.T, w *world, field string) {
		for n, status := range []int{500, 429, 307} {
			key := fmt.Sprint(n)
			var calls atomic.Int64
			c := turns.NewClient(w.Nodes()["n1"], callerFunc(func(ctx context.Context, call []byte) ([]byte, error) {
				answer, err := w.Nodes()["n1"].Store.Turns().CallLeader(ctx, group, key, call)
				if calls.Add(1) == 1 {
					return nil, fsm.Errorf(fsm.UnknownOutcome, "", "", "lost")
				}
				return answer, err
			}))

			result := w.beginAt(c, key, defers, field)
			w.respond(key, w.lastID(key), status, "final")
			w.want(strings.TrimSuffix(<-result, " again"), fmt.Sprint(status, " final"))
			w.want(w.post(key, ""), "200 3")
		}
	})
}

type callerFunc func(ctx context.Context, call []byte) ([]byte, error)

func (f callerFunc) CallLeader(ctx context.Context, _, _ string, call []byte) ([]byte, error) {
	return f(ctx, call)
}

func TestALateResponseWaitsForItsCommit(t *testing.T) {
	withAndWithoutID(t, func(t *testing.T, w *world, field string) {
		result := w.beginAt(w.entry("a"), "a", defers, field)
		w.delayCalls(w.leader("a"), 300*time.Millisecond)
		responder := w.beginAt(w.entry("a"), "a", responds(w.lastID("a"), 200, "late"))
		if len(w.runsOf("a", "request")) != 2 || len(result) > 0 {
			t.Error("the response has not waited for the commit of its turn")
		}
		w.want(<-result+", "+<-responder, "200 late, 200 2")
	})
}

func TestAWaitingRequestOutlastsItsLeader(t *testing.T) {
	for name, change := range map[string]func(w *world){
		"killed":    func(w *world) { w.kill(w.leader("a")) },
		"resharded": func(w *world) { w.Reshard(data, fsm.Layout{Shards: 7}) },
	} {
		t.Run(name, func(t *testing.T) {
			withAndWithoutID(t, func(_ *testing.T, w *world, field string) {
				id, result := w.await("a", field)
				change(w)
				pass(20 * time.Second)

				w.want(w.post("a", responds(id, 200, "late")), "200 2")
				w.want(strings.TrimSuffix(<-result, " again"), "200 late")
			})
		})
	}
}

func TestNoErrorRefusesAnAcceptedRequest(t *testing.T) {
	for _, kind := range []fsm.Kind{durablekeys.NotLeader, fsm.Exhausted, fsm.OutOfMemory, durablekeys.NoTurns} {
		t.Run(string(kind), func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				var calls atomic.Int64
				c := turns.NewClient(w.Nodes()["n1"], callerFunc(func(ctx context.Context, call []byte) ([]byte, error) {
					if calls.Add(1) > 1 {
						return nil, fsm.Errorf(kind, "", "", "refused")
					}
					stops, cancel := context.WithTimeout(ctx, time.Second)
					defer cancel()
					return w.nodes[w.leader("a")].runner.Serve(stops, call)
				}))

				w.want(<-w.beginAt(c, "a", defers), accepted)
				if n := calls.Load(); n < 10 || (kind != durablekeys.NotLeader && n > 100) {
					t.Errorf("the entry has made %d calls", n)
				}
			})
		})
	}
}

// The entry has not heard of the deferral if the leader is lost, and all repeats reach the next one together.
func TestWaitingRequestsOutlastAFullQueueAtTheNextLeader(t *testing.T) {
	tier.Require(t, tier.CI)
	withWorld(t, func(_ *testing.T, w *world) {
		large := fmt.Sprintf(`{"defer": true, "body": null, "unlessSet": %q}`, strings.Repeat("x", 900<<10))
		var list []string
		var results []<-chan string
		for range 22 {
			results = append(results, w.beginAt(w.entry("a"), "a", large))
			list = append(list, fmt.Sprintf(`{"to": %q, "text": "late"}`, w.lastID("a")))
		}

		for name := range w.Nodes() {
			w.delayCalls(name, 200*time.Millisecond)
		}
		w.kill(w.leader("a"))
		pass(20 * time.Second)

		w.want(w.post("a", `{"respond": [`+strings.Join(list, ",")+`]}`), "200 23")
		for _, result := range results {
			w.want(<-result, "200 late")
		}
	})
}

func TestAClientThatLeavesKeepsOnlyItsReceipt(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		began, head := time.Now(), "POST /a HTTP/1.1\r\n"+isJSON+"\r\n"+withID+"\r\n\r\n"
		_, err := w.entry("a").TakeTurn(t.Context(), group, "a", []byte(head), []byte(defers), leaving(began.Add(2*time.Second)))
		if took := time.Since(began); fsm.KindOf(err) != durablekeys.Accepted || took > 3*time.Second || w.waiters("a") != 0 {
			t.Errorf("after %v of virtual time, %d calls are waiting: %v", took, w.waiters("a"), err)
		}

		w.respond("a", w.lastID("a"), 200, "late")
		w.want(w.post("a", defers, withID), "200 late")
	})
}

func TestWaitingRequestsHaveALimit(t *testing.T) {
	tier.Require(t, tier.CI)
	withWorld(t, func(t *testing.T, w *world) {
		large := fmt.Sprintf(`{"defer": true, "body": null, "values": {"x": %q}}`, strings.Repeat("x", 1000))
		var results []<-chan string
		for n := range durablekeys.MaxKeyWaiters {
			results = append(results, w.begin("POST", "a", large, idOf(n)))
			pass(time.Millisecond)
		}
		var list []string
		for _, run := range w.runsOf("a", "request") {
			list = append(list, fmt.Sprintf(`{"to": %q, "text": "late"}`, run.ID))
		}

		w.want(w.post("a", defers), string(fsm.Exhausted))
		results = append(results, w.begin("POST", "a", large, idOf(0)))
		pass(2 * time.Second)
		if got := w.waiters("a"); got != durablekeys.MaxKeyWaiters {
			t.Errorf("%d calls are waiting", got)
		}

		w.want(w.post("a", `{"respond": [`+strings.Join(list, ",")+`]}`), "200 1")
		for _, result := range results {
			w.want(<-result, "200 late")
		}
	})
}

func TestOperatorsSpareAWaitingReceipt(t *testing.T) {
	withAndWithoutID(t, func(_ *testing.T, w *world, field string) {
		id, result := w.await("a", field)
		before := w.receiptsOf("a")
		w.wantDropped(0)
		w.want(fmt.Sprint(w.receiptsOf("a")), fmt.Sprint(before))
		w.repair(durablekeys.Repair{Key: "a", Action: durablekeys.Delete})
		pass(10 * time.Second)

		w.respond("a", id, 200, "late")
		w.want(<-result, "200 late")
	})
}

func TestAKeyCountsItsDeferredRequests(t *testing.T) {
	withAndWithoutID(t, func(t *testing.T, w *world, field string) {
		deferred := func() string {
			list, _ := w.measure(durablekeys.KeyRange{}, 1)
			return fmt.Sprint(list[0].Deferred)
		}

		id, result := w.await("a", field)
		w.want(deferred(), "1")
		w.respond("a", id, 200, "late")
		w.want(<-result+", "+deferred(), "200 late, 0")
	})
}

func TestResponsesThatExceedATransactionChangeNothing(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		var list []string
		var results []<-chan string
		for range 4 {
			id, result := w.await("a")
			list = append(list, fmt.Sprintf(`{"to": %q, "text": %q}`, id, strings.Repeat("x", 250<<10)))
			results = append(results, result)
		}

		value := strings.Repeat("x", 900<<10)
		message := fmt.Sprintf(`{"to": "b", "body": %q}`, value[:250<<10])
		w.useProgram(senderFunc(func(*durablekeys.Run) string {
			return fmt.Sprintf(`{"values": {"f/1": %[1]q, "f/2": %[1]q, "f/3": %[1]q}, "send": [%[2]s, %[2]s, %[2]s], "respond": [%s]}`, value, message, strings.Join(list, ","))
		}))
		w.want(w.post("a", ""), string(durablekeys.BadReply))
		for _, result := range results {
			w.want(<-result, accepted)
		}
	})
}

func TestADeliveredLateResponseIsDropped(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		id, result := w.await("a")
		w.respond("a", id, 200, strings.Repeat("x", 50_000))
		<-result
		pass(time.Second)
		if got := w.receiptsOf("a"); got.Bytes > 2000 {
			t.Errorf("the receipts take %+v", got)
		}
	})
}

func TestLateResponsesCountInTheirKeysShare(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB = 4 })
		for n := range 100 { // the key gets an estimate while its receipts are small
			w.post("a", fmt.Sprintf(`{"values": {"f/%d": %q}}`, n, strings.Repeat("x", 23_000)), idOf(1000+n))
			pass(100 * time.Millisecond)
		}

		var results []<-chan string
		defer func() {
			for _, result := range results {
				<-result
			}
		}()

		for n := range 200 {
			id, result := w.await("a", idOf(n))
			if len(result) > 0 {
				w.want(<-result, string(fsm.Exhausted))
				return
			}
			results = append(results, result)
			w.respond("a", id, 200, strings.Repeat("x", 30_000))
		}
		t.Error("no request was refused")
	})
}

// overfill stores twice as much as the quota that it then sets.
func (w *world) overfill() {
	for _, key := range numbers(20) {
		w.post(key, fmt.Sprintf(`{"values": {"x": %q}}`, strings.Repeat("x", 100_000)))
	}
	w.changeData(func(k *fsm.Keyspace) { k.QuotaMiB = 1 })
	pass(10 * time.Second)
}

func TestAFullStoreAcceptsOnlySmallLateResponses(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.want(w.post("a", `{"values": {"x": 1, "y": 1}}`), "200 1")
		id, result := w.await("a", withID)
		w.want(<-result, accepted)
		w.overfill()

		small := strings.Repeat("x", 500)
		const deletes = `{"values": {"x": null}, `
		w.want(w.post("a", deletes+defers[1:], idOf(2)), string(fsm.OutOfMemory))
		w.want(w.post("a", deletes+responds(id, 200, strings.Repeat("x", 2000))[1:]), string(fsm.OutOfMemory))
		w.want(w.post("a", deletes+responds(id, 200, small)[1:]), "200 2")
		w.want(w.post("a", defers, withID), "200 "+small)
	})
}

func TestAFullStoreDrainsMessagesThatRespond(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, c := range []struct {
		name           string
		clients, bytes int
		// padding is the size of the message, and waitingAfter the number of messages at the end.
		padding, waitingAfter int
	}{
		{name: "many small responses", clients: 4, bytes: 500},
		{name: "a response that its message pays for", clients: 1, bytes: 20_000, padding: 20_000},
		{name: "a response that nothing pays for", clients: 1, bytes: 20_000, waitingAfter: 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			withWorld(t, func(_ *testing.T, w *world) {
				var list []string
				for n := range c.clients {
					id, result := w.await("a", idOf(n))
					w.want(<-result, accepted)
					list = append(list, fmt.Sprintf(`{"to": %q, "text": %q}`, id, strings.Repeat("x", c.bytes)))
				}
				w.want(w.post("b", fmt.Sprintf(`{"send": [{"to": "a", "delay": 20, "body": %q}]}`, strings.Repeat("x", c.padding))), "200 1")
				w.overfill()

				w.useProgram(senderFunc(func(*durablekeys.Run) string { return `{"respond": [` + strings.Join(list, ",") + `]}` }))
				pass(20 * time.Second)
				w.want(fmt.Sprint(w.stored("m")), fmt.Sprint(c.waitingAfter))
			})
		})
	}
}

func TestRepliesThatCannotDeferOrRespond(t *testing.T) {
	id := strings.Repeat("0", 32)
	list := func(count, bytes int) string {
		item := fmt.Sprintf(`{"to": %q, "text": %q},`, id, strings.Repeat("x", bytes))
		return `{"respond": [` + strings.TrimSuffix(strings.Repeat(item, count), ",") + `]}`
	}
	try := func(w *world, method, reply, want string) {
		w.t.Helper()
		w.useProgram(senderFunc(func(*durablekeys.Run) string { return reply }))
		_, err := w.entry("a").TakeTurn(w.t.Context(), group, "a", []byte(method+" /a HTTP/1.1\r\n\r\n"), nil, nil)
		if (err == nil) != (want == "") || (err != nil && (fsm.KindOf(err) != durablekeys.BadReply || !strings.Contains(err.Error(), want))) {
			w.t.Errorf("%s with %.80s: %v, want %q", method, reply, err, want)
		}
	}

	withWorld(t, func(t *testing.T, w *world) {
		for _, c := range []struct{ method, reply, want string }{
			{"POST", `{"defer": false, "respond": []}`, ""},
			{"GET", `{"defer": null, "respond": null}`, ""},
			{"POST", list(durablekeys.MaxRespond, 1), ""},
			{"POST", `{"defer": 1}`, "true or false"},
			{"POST", `{"defer": true, "status": 202}`, "put those into respond"},
			{"POST", `{"defer": true, "read": {"prefix": "a"}}`, "read together with"},
			{"POST", `{"read": {"prefix": "a"}, ` + list(1, 1)[1:], "read together with"},
			{"GET", `{"defer": true}`, "defer or respond"},
			{"GET", list(1, 1), "defer or respond"},
			{"POST", `{"respond": {}}`, "must be a list"},
			{"POST", `{"respond": [null]}`, "to must be the id"},
			{"POST", responds("anna", 200, ""), "to must be the id"},
			{"POST", responds(id[:15]+"}"+id[:16], 200, ""), "to must be the id"},
			{"POST", responds(id, 99, ""), "in response 1 of respond, status"},
			{"POST", `{"respond": [{"values": {}}]}`, "unknown field"},
			{"POST", list(1, durablekeys.MaxStoredResponse+1), "the response has"},
			{"POST", list(durablekeys.MaxRespond+1, 1), "more than 1000"},
			{"POST", list(5, durablekeys.MaxStoredResponse), "more than 1000"},
		} {
			try(w, c.method, c.reply, c.want)
		}

		w.withScheduledReplies()
		w.want(w.post("b", `{"send": [{"to": "b", "body": {"defer": true}}]}`), "200 1")
		pass(500 * time.Millisecond)
		if w.stored("m") != 1 {
			t.Error("a message's turn has deferred")
		}
	})
}
