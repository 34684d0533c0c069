package retry_test

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/retry"
)

// requestOf parses "METHOD" or "METHOD field|field"; "TCP" is a connection.
func requestOf(t *testing.T, short string) *http1.Request {
	t.Helper()
	if short == "TCP" {
		return nil
	}
	method, fields, _ := strings.Cut(short, " ")
	head := strings.TrimSuffix(method+" / HTTP/1.1|Host: a.test|"+fields, "|") + "||"
	var req http1.Request
	if _, err := http1.ParseRequest([]byte(strings.ReplaceAll(head, "|", "\r\n")), &req); err != nil {
		t.Fatal(err)
	}
	return &req
}

// service is what bounds the retries of a case. Its zero value has 3 attempts, and plenty of instances and budget.
type service struct {
	attempts, instances int
	noBudget            bool
}

// Every rule of retries. A script has pairs "outcome>step", from tryFirst on.
func TestAttempts(t *testing.T) {
	type costs = [3]uint64 // retries that were paid, free, and denied by the budget
	const chunked = " Transfer-Encoding: chunked"
	for _, tt := range []struct {
		rule, request string
		service       service
		script        string
		costs         costs
	}{
		{"an answer ends it", "GET", service{}, "answered>answer", costs{}},
		{"a client that has gone ends it", "GET", service{}, "clientGone>answer", costs{}},

		{"GET is repeated", "GET", service{}, "unanswered>tryOther answered>answer", costs{1}},
		{"HEAD is repeated", "HEAD", service{}, "unanswered>tryOther", costs{1}},
		{"OPTIONS is repeated", "OPTIONS", service{}, "unanswered>tryOther", costs{1}},
		{"DELETE is repeated", "DELETE", service{}, "unanswered>tryOther", costs{1}},
		{"PUT of 16 KiB is repeated", "PUT Content-Length: 16384", service{}, "unanswered>tryOther", costs{1}},
		{"a larger body is not kept", "PUT Content-Length: 16385", service{}, "unanswered>answer", costs{}},
		{"chunks are not kept", "PUT" + chunked, service{}, "unanswered>answer", costs{}},
		{"a body that waits for 100 is not kept", "PUT Content-Length: 2|Expect: 100-continue", service{}, "unanswered>answer", costs{}},
		{"POST is not repeated", "POST", service{}, "unanswered>answer", costs{}},
		{"PATCH is not repeated", "PATCH", service{}, "unanswered>answer", costs{}},
		{"a status is retried", "GET", service{}, "badStatus>tryOther answered>answer", costs{1}},
		{"the status of a POST is passed on", "POST", service{}, "badStatus>answer", costs{}},

		{"an invalid response is not repeated", "DELETE", service{}, "invalid>answer", costs{}},
		{"nor one that is cut off", "GET", service{}, "cutOff>answer", costs{}},
		{"a timeout is not repeated", "GET", service{}, "timedOut>answer", costs{}},
		{"that of one try is", "GET", service{}, "tryTimedOut>tryOther timedOut>answer", costs{1}},
		{"but not for a POST", "POST", service{}, "tryTimedOut>answer", costs{}},

		{"attempts are bounded", "GET", service{}, "unanswered>tryOther badStatus>tryOther badStatus>answer", costs{2}},
		{"one attempt is no retries", "GET", service{attempts: 1}, "unanswered>answer", costs{}},
		{"ten attempts at most", "GET", service{attempts: 50}, strings.Repeat("badStatus>tryOther ", 9) + "badStatus>answer", costs{9}},
		{"no instance is asked twice", "GET", service{instances: 2}, "unanswered>tryOther unanswered>answer", costs{1}},
		{"a retry needs budget", "GET", service{noBudget: true}, "badStatus>answer", costs{0, 0, 1}},
		{"the budget is asked last", "GET", service{instances: 1, noBudget: true}, "badStatus>answer", costs{}},

		{"a stale connection is no retry", "GET", service{1, 1, true}, "stale>trySame answered>answer", costs{}},
		{"it uses up no attempt", "GET", service{attempts: 2}, "stale>trySame unanswered>tryOther stale>trySame unanswered>answer", costs{1}},
		{"it has delivered nothing", "GET", service{instances: 1}, "stale>trySame refused>waitForCapacity", costs{}},
		{"unless it happens twice", "GET", service{instances: 2}, "stale>trySame refused>tryOther stale>trySame refused>answer", costs{1}},
		{"a POST may have caused its end", "POST", service{}, "stale>answer", costs{}},

		{"leaving a hung instance is free", "GET", service{noBudget: true}, "hung>tryOther answered>answer", costs{0, 1}},
		{"a free retry is an attempt", "GET", service{attempts: 2}, "hung>tryOther hung>answer", costs{0, 1}},
		{"a POST at a hung instance is lost", "POST", service{}, "hung>answer", costs{}},
		{"leaving an unreachable one is free for all", "POST" + chunked, service{noBudget: true}, "unreachable>tryOther", costs{0, 1}},
		{"an unreachable one is waited for", "POST", service{instances: 1}, "unreachable>waitForCapacity", costs{}},

		{"whatever is refused goes elsewhere", "POST" + chunked, service{}, "refused>tryOther unanswered>answer", costs{1}},
		{"what all refuse waits", "POST", service{instances: 2}, "refused>tryOther refused>waitForCapacity pauseOver>tryFirst answered>answer", costs{1}},
		{"it waits without retries", "POST", service{attempts: 1}, "refused>waitForCapacity waitFailed>answer", costs{}},
		{"it waits without budget", "POST", service{noBudget: true}, "refused>waitForCapacity pauseOver>tryFirst", costs{0, 0, 1}},
		{"a pause gives new attempts", "GET", service{attempts: 2}, "refused>tryOther refused>waitForCapacity pauseOver>tryFirst refused>tryOther", costs{2}},
		{"what was delivered does not wait", "GET", service{instances: 2}, "unanswered>tryOther refused>answer", costs{1}},
		{"nor after a status", "GET", service{instances: 2}, "badStatus>tryOther refused>answer", costs{1}},
		{"nor after a hung instance", "GET", service{instances: 2}, "hung>tryOther unreachable>answer", costs{0, 1}},
		{"a starved machine retries, but does not wait", "POST", service{instances: 2}, "starved>tryOther starved>answer", costs{1}},

		{"an instance is waited for", "POST", service{}, "noInstance>waitForInstance answered>answer", costs{}},
		{"but not for ever", "GET", service{}, "noInstance>waitForInstance waitFailed>answer", costs{}},
		{"the wait is no attempt", "GET", service{attempts: 2}, "noInstance>waitForInstance unanswered>tryOther", costs{1}},
		{"one refuses and the others are full", "POST", service{}, "refused>tryOther noInstance>waitForCapacity waitFailed>answer", costs{1}},
		{"one fails and the others are full", "GET", service{}, "unanswered>tryOther noInstance>answer", costs{1}},
		{"those that refused are gone", "GET", service{}, "refused>tryOther noInstance>waitForCapacity pauseOver>tryFirst noInstance>waitForInstance", costs{1}},

		{"a session without a quorum is refused", "GET", service{}, "noQuorum>answer", costs{}},
		{"also after a wait", "GET", service{}, "noInstance>waitForInstance noQuorum>answer", costs{}},
		{"a session has a stand-in, and its own again after a pause", "GET", service{instances: 2}, "refused>tryOther refused>waitForCapacity pauseOver>tryFirst", costs{1}},

		{"TCP has no budget", "TCP", service{noBudget: true}, "refused>tryOther unreachable>tryOther answered>answer", costs{}},
		{"TCP has bounded attempts, and waits", "TCP", service{attempts: 2}, "refused>tryOther refused>waitForCapacity pauseOver>tryFirst", costs{}},
	} {
		t.Run(tt.rule, func(t *testing.T) {
			budget := 100
			if tt.service.noBudget {
				budget = 0
			}
			a, about := retry.NewMachine(requestOf(t, tt.request), budget), ""
			for k, pair := range strings.Fields(tt.script) {
				outcome, want, _ := strings.Cut(pair, ">")
				if got := a.Next(outcome, cmp.Or(tt.service.attempts, 3), cmp.Or(tt.service.instances, 100)); got != want {
					t.Fatalf("outcome %d, %s, is followed by %s, want %s", k+1, outcome, got, want)
				}
				if outcome != "waitFailed" && outcome != "pauseOver" {
					about = outcome
				}
			}
			if a.Costs() != tt.costs || a.Last() != about {
				t.Errorf("paid, free and denied are %v, and the answer is about %s; want %v and %s", a.Costs(), a.Last(), tt.costs, about)
			}
		})
	}
}

// Whatever happens, in any order: instances get a POST at most once, and a GET as often as the service allows.
func TestDeliveriesAreBounded(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	ofAttempts := retry.Outcomes[:slices.Index(retry.Outcomes, "noInstance")]
	possible := map[string][]string{
		"tryFirst": slices.Concat(ofAttempts, []string{"noInstance"}), "tryOther": slices.Concat(ofAttempts, []string{"noInstance"}),
		"trySame": ofAttempts, "waitForInstance": ofAttempts, "waitForCapacity": {"pauseOver"},
	}
	for method, c := range map[string]struct {
		most       int
		deliveries []string
	}{
		"POST": {1, []string{"answered", "badStatus", "unanswered", "hung", "clientGone", "stale", "invalid", "cutOff", "timedOut", "tryTimedOut"}},
		"GET":  {3, []string{"answered", "badStatus", "unanswered", "hung", "clientGone", "invalid", "cutOff", "timedOut", "tryTimedOut"}},
	} {
		req := requestOf(t, method)
		for range 5000 {
			a, delivered, script := retry.NewMachine(req, random.IntN(6)), 0, ""
			for step := "tryFirst"; step != "answer"; {
				outcome := possible[step][random.IntN(len(possible[step]))]
				if slices.Contains(c.deliveries, outcome) {
					delivered++
				}
				step = a.Next(outcome, 3, 1+random.IntN(4))
				if script += " " + outcome + ">" + step; delivered > c.most {
					t.Fatalf("%s is delivered %d times:%s", method, delivered, script)
				}
			}
		}
	}
}

func TestBudget(t *testing.T) {
	var b retry.Budget
	spend := func() (n int) {
		for b.Spend() {
			n++
		}
		return n
	}
	if n := spend(); n != 10 {
		t.Errorf("the first budget is %d, want 10", n)
	}
	for range 50 {
		b.Earn(20)
	}
	if n := spend(); n != 10 {
		t.Errorf("50 requests at 20%% earn %d, want 10", n)
	}
	for range 100_000 {
		b.Earn(100)
	}
	if n := spend(); n != 100 {
		t.Errorf("at most %d are saved up, want 100", n)
	}
}
