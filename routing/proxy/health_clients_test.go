package proxy_test

import (
	"encoding/hex"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// failsOnRequest responds with an instance's name, and fails in the way that the path names.
func failsOnRequest(id string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/busy":
			w.WriteHeader(http.StatusServiceUnavailable)
		case "/drop":
			panic(http.ErrAbortHandler)
		case "/poll":
			<-r.Context().Done()
		}
		_, _ = io.WriteString(w, id)
	}
}

// newStatefulFleet has the instances a and b, of which one can be ejected for the rest of the test.
func newStatefulFleet(t *testing.T, s fsm.Service) *fleet {
	s.Health.EjectFor, s.Retry.BudgetPercent = fsm.Duration(time.Minute), 100
	f := newSessionFleet(t, s, withoutProbes())
	f.handler("a", failsOnRequest("a"))
	f.handler("b", failsOnRequest("b"))
	return f
}

func forSessionsWithState(t *testing.T, test func(*testing.T, *fleet)) {
	for _, strategy := range []string{fsm.StickyTable, fsm.StickyHash} {
		t.Run(strategy, func(t *testing.T) {
			test(t, newStatefulFleet(t, fsm.Service{Stickiness: fsm.Stickiness{Strategy: strategy}}))
		})
	}
}

// sessionAt begins sessions until one lives at an instance, and returns its cookie.
func (f *fleet) sessionAt(id string) string {
	for {
		if at, cookie := f.first(); at == id {
			return cookie
		}
	}
}

// as sends a request of a session. A POST is never repeated.
func (f *fleet) as(cookie, method, path string) reply {
	f.t.Helper()
	return f.ask(method + " " + path + " HTTP/1.1\r\nHost: a.test\r\nCookie: paceline=" + cookie + "\r\n\r\n")
}

func (f *fleet) failsAt(cookie, id string, times int) {
	f.t.Helper()
	for range times {
		f.as(cookie, "POST", "/busy").want(f.t, 503, id)
	}
}

func (f *fleet) awaitStandIn(cookie, id string) {
	f.t.Helper()
	eventually(f.t, id+" stands in", func() bool { return f.as(cookie, "POST", "/busy").body == id })
}

func TestOneClientsErrorsMoveNoSession(t *testing.T) {
	tier.Require(t, tier.CI)
	forSessionsWithState(t, func(t *testing.T, f *fleet) {
		visitor, neighbor := f.sessionAt("a"), f.sessionAt("a")
		f.failsAt(visitor, "a", 20)
		f.stays(neighbor, "a")

		for range 60 { // each is a new session
			f.as("", "POST", "/busy").want(t, 503, "*")
			f.as(visitor, "POST", "/busy").want(t, 503, "a")
		}
		f.stays(neighbor, "a")
		if f.isEjected("a") {
			t.Error("the instance is ejected")
		}
	})
}

func (f *fleet) isEjected(id string) (is bool) {
	f.p.Ejections(func(_, instance, _ string, _ time.Duration) { is = is || instance == id })
	return is
}

func TestInstanceThatFailsForTwoSessionsIsEjected(t *testing.T) {
	forSessionsWithState(t, func(t *testing.T, f *fleet) {
		first, second, third := f.sessionAt("a"), f.sessionAt("a"), f.sessionAt("a")
		f.failsAt(first, "a", 4)
		f.failsAt(second, "a", 1)

		f.wantEvents("ejection", 1)
		f.awaitStandIn(third, "b")
	})
}

func TestInstanceWithNobodyElsesStateIsEjected(t *testing.T) {
	forSessionsWithState(t, func(t *testing.T, f *fleet) {
		visitor := f.sessionAt("a")
		f.failsAt(visitor, "a", 5)

		f.wantEvents("ejection", 1)
		f.awaitStandIn(visitor, "b")
	})
}

// otherNode runs a second proxy, which has seen none of the sessions.
func (f *fleet) otherNode() *fleet {
	return newFleetOf(f.t, f.cluster, withoutProbes(), withConfig(func(c *proxy.Config) { c.Sessions = f.p.Sessions() }))
}

func TestStickySessionsOfOtherNodesPreventAnEjection(t *testing.T) {
	f := newStatefulFleet(t, fsm.Service{Stickiness: sticky})
	visitor := f.sessionAt("a")
	f.sessionAt("a")

	other := f.otherNode()
	other.failsAt(visitor, "a", 10)
	other.wantEvents("ejection", 0)
}

func TestEjectionWithoutProofSparesSessionsOfOtherNodes(t *testing.T) {
	forSessionsWithState(t, func(t *testing.T, f *fleet) {
		atA, atB := f.sessionAt("a"), f.sessionAt("b")
		other := f.otherNode()
		eventually(t, "requests without a cookie eject an instance", func() bool {
			other.as("", "POST", "/busy")
			return other.p.Event("web", "ejection") > 0
		})
		other.p.Replan()

		homes := map[string]string{}
		for range 4 {
			at, newcomer := other.first()
			homes[newcomer] = at
		}
		other.stays(atA, "a")
		other.stays(atB, "b")
		eventually(t, "the ejection ends early", func() bool { return other.p.Ejected("web") == 0 })
		for newcomer, at := range homes {
			other.stays(newcomer, at)
		}
	})
}

func TestSecondClientExtendsAnEjectionToAll(t *testing.T) {
	f := newStatefulFleet(t, fsm.Service{Stickiness: fsm.Stickiness{Strategy: fsm.StickyHash}})
	first, second, third := f.sessionAt("a"), f.sessionAt("a"), f.sessionAt("a")
	other := f.otherNode()
	other.failsAt(first, "a", 5)
	other.awaitStandIn(first, "b")
	other.failsAt(second, "a", 1)
	other.p.Replan()

	other.as(third, "GET", "/").want(t, 200, "b")
}

func TestErrorOfAStickySessionGoesToItsClient(t *testing.T) {
	f := newStatefulFleet(t, fsm.Service{Stickiness: sticky, Health: fsm.ServiceHealth{ConsecutiveFailures: 1000}})
	cookie := f.sessionAt("a")
	f.as(cookie, "GET", "/busy").want(t, 503, "a")
	f.as(cookie, "GET", "/drop").wantProblem(t, 502, "closed the connection")
	f.wantEvents("retry", 0)

	f.as("", "GET", "/busy").want(t, 503, "*")
	f.wantEvents("retry", 1)

	f.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	key := ticket(t, cookie).Session
	id := hex.EncodeToString(key[:])
	f.Must(fsm.OnSessions(affinity.PutSessionData{Group: "web", Session: id, Data: []byte("cart")}))
	f.as(cookie, "GET", "/busy").want(t, 503, "b")
}

func TestLongPollsEjectNoInstanceThatResponds(t *testing.T) {
	tier.Require(t, tier.CI)
	s := fsm.Service{Stickiness: sticky, Timeouts: fsm.Timeouts{Request: fsm.Duration(time.Second)}}
	f := newStatefulFleet(t, s)
	cookies := make([]string, 6)
	for k := range cookies {
		cookies[k] = f.sessionAt("a")
	}

	var polls []*client
	for _, cookie := range cookies {
		polls = append(polls, f.begin(getOf("/poll", "Cookie: paceline="+cookie)))
	}
	eventually(t, "the polls wait", func() bool { return f.p.UnderWay().Instances == int64(len(polls)) })
	f.stays(cookies[0], "a")
	for _, poll := range polls {
		poll.read("GET").want(t, 504, "*")
	}
	f.wantEvents("ejection", 0)
}

func TestOneKeysErrorsAreNoEvidenceAgainstItsOwner(t *testing.T) {
	s := fsm.Service{RouteByShard: &fsm.ShardRoute{Keyspace: "rooms", Key: "query:room"}}
	f := newShardFleet(t, s, twoRanges())
	f.handler("i1", failsOnRequest("i1"))
	f.named("i2")
	f.planShard(0, "i1")

	f.ask(getOf("/?room=b")).want(t, 200, "i1")
	for range 10 {
		f.ask(getOf("/busy?room=a")).want(t, 503, "i1")
	}
	f.wantEvents("ejection", 0)
	if seen := f.p.Clients()["i1"]; len(seen.Failed) != 1 || len(seen.Served) != 1 {
		t.Errorf("the proxy reports %+v", seen)
	}

	f.ask(getOf("/busy?room=b")).want(t, 503, "i1")
	f.wantEvents("ejection", 1)
}

func TestServicesWithoutStateReportNoClients(t *testing.T) {
	f := newStatefulFleet(t, fsm.Service{Stickiness: fsm.Stickiness{Strategy: fsm.StickyShared}})
	f.failsAt(f.sessionAt("a"), "*", 3)
	if clients := f.p.Clients(); clients == nil || len(clients) > 0 {
		t.Errorf("the proxy reports %v", clients)
	}
}

func TestTheShardOfAFailingKeyIsReported(t *testing.T) {
	f := newShardFleet(t, byRoom(), twoRanges())
	f.handler("i1", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/rooms/x" {
			w.WriteHeader(http.StatusInternalServerError)
		}
	})
	f.planShard(0, "i1")
	f.planShard(1, "i1")

	f.ask(getOf("/rooms/x")).want(t, 500, "")
	f.ask(getOf("/rooms/a")).want(t, 200, "")
	if shard := f.p.Clients()["i1"].FailedShard; shard == nil || *shard != 1 {
		t.Errorf("the shard is %v", shard)
	}
}
