package proxy_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/sharding/ownership/shardtrial"
)

// newTrial has one shard, which the old instance o has handed to the new instance n.
func newTrial(t *testing.T, wait time.Duration, do func(*rawConn)) *fleet {
	s := byRoom()
	s.RouteByShard.Wait = fsm.Duration(wait)
	f := newShardFleet(t, s, fsm.Keyspace{Shards: 1}, withoutProbes())
	f.named("o")
	f.planShard(0, "o")

	old, _ := f.State().Groups.Get("web")
	g := *old
	g.Version++
	next := fsm.Template{Name: g.Template, Driver: "process", Command: fsm.SampleCommand, Args: []string{"next"}}
	f.Must(fsm.PutTemplate{Template: next}, fsm.PutGroup{Group: g})
	f.RunIn(fsm.PoolCanary, "web", "n", "n1", f.listenAt("127.0.0.1:0", do).addr)

	f.planShard(0, "n")
	f.releaseShard(0)
	return f
}

// handBack records a hand-back, and asks n for the shard.
func (f *fleet) handBack() {
	r := f.State().ActiveRollout("web")
	p := r.RolloutProgress
	p.HandBack = fsm.HandBack{Since: time.UnixMilli(int64(f.State().ShardsOf("rooms")[0].Epoch) + 1), From: "n"}
	f.Must(fsm.AdvanceRollout{Group: "web", Revision: r.Revision, Term: fsmtest.Term, RolloutProgress: p})
	f.planShard(0, "o")
}

// trialFinding assesses the proxy's reading as the leader gets it.
func (f *fleet) trialFinding() shardtrial.Finding {
	sent, err := json.Marshal(f.p.Readings()["web"])
	must(f.t, err)
	var got canary.Reading
	must(f.t, json.Unmarshal(sent, &got))
	return got.Shards.Assess(time.Now(), 1)
}

func (f *fleet) askRooms(rooms, status int) {
	f.t.Helper()
	for room := range rooms {
		if got := f.ask(getOf(fmt.Sprint("/rooms/", room))); got.StatusCode != status {
			f.t.Fatalf("room %d: status %d, want %d", room, got.StatusCode, status)
		}
	}
	f.quiet()
}

func TestATrialComparesTheVersionsOnTheSameKeys(t *testing.T) {
	f := newTrial(t, time.Minute, answers(failed500))
	f.askRooms(8, http.StatusInternalServerError)
	if got := f.trialFinding(); got.Failing != "n" || got.Failures != 8 || got.IsOneKey || got.Result != shardtrial.Untried {
		t.Errorf("before the hand-back: %+v", got)
	}

	f.handBack()
	f.releaseShard(0)
	f.askRooms(8, http.StatusOK)
	if got := f.trialFinding(); got.Result != shardtrial.Served || got.OldServed != 8 {
		t.Errorf("after the hand-back: %+v", got)
	}
}

func TestARefusedRequestFailsOnceAtTheEndOfItsWait(t *testing.T) {
	f := newTrial(t, 200*time.Millisecond, answers(refusal))
	f.askRooms(3, http.StatusServiceUnavailable)
	if got := f.trialFinding(); got.Failing != "n" || got.Failures != 3 {
		t.Errorf("after three requests: %+v", got)
	}
	if got := f.p.Readings()["web"]; canary.Assess(got, "v1").Harm == canary.HarmProven {
		t.Errorf("harm is proven without a request to the old version")
	}
}

func TestRefusalsWithinTheWaitAreNoFailure(t *testing.T) {
	f := newTrial(t, time.Minute, answers(refusal))
	for room := range 4 {
		defer f.begin(getOf(fmt.Sprint("/rooms/", room))).Close()
	}
	f.awaitHeld(4)
	if got := f.trialFinding(); got.Failing != "" || got.Failures != 0 || !got.IsUnproven {
		t.Errorf("while the owner loads: %+v", got)
	}
}

func TestAnOwnerThatMayBeRevokedAcknowledgesNothing(t *testing.T) {
	arrived, release := make(chan struct{}), make(chan struct{})
	f := newTrial(t, time.Minute, func(c *rawConn) {
		close(arrived)
		<-release
		answers(ok)(c)
	})
	c := f.begin(postTo("/rooms/a", "bid"))
	<-arrived
	if got := f.trialFinding(); !got.UnservedSince.IsZero() {
		t.Errorf("the proxy guarantees too much before a hand-back: %+v", got)
	}

	f.handBack()
	if got := f.trialFinding(); got.UnservedSince.IsZero() {
		t.Errorf("the proxy gives no guarantee: %+v", got)
	}
	close(release)
	c.read("POST").wantProblem(t, http.StatusGatewayTimeout, "after it had lost the shard")
}

func TestAnOwnerThatHasServedIsNotRevoked(t *testing.T) {
	f := newTrial(t, time.Minute, answers(ok))
	f.askRooms(1, http.StatusOK)
	f.handBack()
	if got := f.trialFinding(); !got.UnservedSince.IsZero() {
		t.Errorf("the proxy guarantees that nothing was served: %+v", got)
	}
}

func TestNoProxyVouchesForANodeThatHasLeft(t *testing.T) {
	f := newTrial(t, time.Minute, answers(ok))
	f.Node(fsm.Node{Name: "gone"})
	f.sync()
	f.Must(fsm.RemoveNode{Node: "gone"})
	f.handBack()
	if got := f.trialFinding(); !got.UnservedSince.IsZero() {
		t.Errorf("the proxy guarantees that nothing was served: %+v", got)
	}
}

func TestTheFirstRefusedRequestThatIsServedWakesTheOthers(t *testing.T) {
	s := byRoom()
	s.RouteByShard.Wait = fsm.Duration(5 * time.Minute)
	f := newShardFleet(t, s, fsm.Keyspace{Shards: 1}, withoutProbes(), withRefusedPause(time.Hour))
	var attempts atomic.Int64
	f.handler("a", func(w http.ResponseWriter, _ *http.Request) {
		if attempts.Add(1) <= 2 {
			w.Header().Set("Paceline-Shard-Refused", "true")
			w.WriteHeader(http.StatusMisdirectedRequest)
		}
	})
	f.planShard(0, "a")
	waiting := f.begin(getOf("/rooms/a"))
	f.awaitHeld(1)

	// This plan leaves the shard as it is, so it wakes nobody. The next request is sent again at the end of its wait.
	row, _ := f.State().Groups.Get("web")
	g, impatient := *row, byRoom()
	impatient.RouteByShard.Wait = fsm.Duration(200 * time.Millisecond)
	g.Service = &impatient
	f.Must(fsm.PutGroup{Group: g})
	f.sync()

	f.ask(getOf("/rooms/b")).want(t, http.StatusOK, "")
	waiting.read("GET").want(t, http.StatusOK, "")
}
