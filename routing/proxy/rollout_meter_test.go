package proxy_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/routing/proxy"
	"github.com/pacelinehq/paceline/scaling/canary"
)

const failed500 = "HTTP/1.1 500 No\r\nContent-Length: 1\r\n\r\nc"

// neverEjects alternates between instances, whatever they respond.
func neverEjects() fsm.Service {
	return fsm.Service{Balancer: fsm.Balancer{Policy: fsm.BalanceRoundRobin}, Health: fsm.ServiceHealth{ConsecutiveFailures: 1000}}
}

// rollOut begins a rollout of a fleet that has its old instances, and starts the new instance n.
func (f *fleet) rollOut(do func(*rawConn)) *fleet {
	return f.rollOutTo(f.listenAt("127.0.0.1:0", do).addr)
}

// rollOutTo is rollOut with an instance that listens already.
func (f *fleet) rollOutTo(addr string) *fleet {
	f.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	old, _ := f.State().Groups.Get("web")
	g := *old
	g.Version++
	next := fsm.Template{Name: g.Template, Driver: "process", Command: fsm.SampleCommand, Args: []string{"next"}}
	f.Must(fsm.PutTemplate{Template: next}, fsm.PutGroup{Group: g})

	f.RunIn(fsm.PoolCanary, "web", "n", "n1", addr)
	f.sync()
	return f
}

// newRollout has one old instance o, which works, and a new one.
func newRollout(t testing.TB, s fsm.Service, do func(*rawConn)) *fleet {
	f := newFleet(t, s, withoutProbes())
	f.script("o", named("o"))
	return f.rollOut(do)
}

func (f *fleet) finding() canary.Finding { return canary.Assess(f.p.Readings()["web"], "v1") }

func (f *fleet) askTimes(n int) {
	for range n {
		c := f.begin(get)
		c.read("GET")
		c.Close()
	}
	f.quiet()
}

func TestMeterProvesErrorsAndIgnoresClientErrors(t *testing.T) {
	f := newRollout(t, neverEjects(), answers(failed500))
	f.askTimes(40)
	got := f.finding()
	if got.Harm != canary.HarmProven || got.New.Errors != got.New.Requests || got.Old.Errors != 0 || got.Comparison != f.State().Comparison("web") {
		t.Errorf("a version that fails everything: %+v", got)
	}

	f = newRollout(t, neverEjects(), answers("HTTP/1.1 404 No\r\nContent-Length: 0\r\n\r\n"))
	f.askTimes(40)
	if got := f.finding(); got.Harm == canary.HarmProven || got.Harm == canary.HarmLikely || got.Suspicion != "" {
		t.Errorf("a version that responds with 404: %+v", got)
	}
}

func TestMeterSeesRequestsThatHang(t *testing.T) {
	release := make(chan struct{})
	defer close(release)
	f := newFleet(t, neverEjects(), withoutProbes())
	f.script("o", named("o"))
	f.rollOut(func(c *rawConn) {
		c.head()
		<-release
	})
	f.Report("o", fsm.Failed, "") // so that only the requests in flight can raise a doubt
	f.sync()
	if got := f.finding(); got.Doubtful {
		t.Fatalf("without a request: %+v", got)
	}

	for range 2 {
		defer f.begin(get).Close()
	}
	eventually(t, "the version is in doubt", func() bool { return f.finding().Doubtful })
}

func TestMeterLastsAsLongAsItsComparison(t *testing.T) {
	f := newRollout(t, neverEjects(), answers(failed500))
	f.askTimes(40)
	f.Report("o", fsm.Failed, "")
	f.sync()
	if got := f.finding(); got.Harm != canary.HarmProven {
		t.Errorf("after an instance has gone: %+v", got)
	}

	r := f.State().ActiveRollout("web") // only the rollout's row changes
	f.Must(fsm.AdvanceRollout{Group: "web", Revision: r.Revision, Term: fsmtest.Term, State: fsm.RolloutFailed})
	eventually(t, "nothing is measured", func() bool { return len(f.p.Readings()) == 0 })
}

func TestMeterExcusesLostConnectionsOfACrash(t *testing.T) {
	for name, do := range map[string]func(*rawConn){"no response": func(c *rawConn) { c.head() }, "broken body": answersOnce(ok[:len(ok)-1])} {
		for _, hasCrashed := range []bool{false, true} {
			f := newFleet(t, neverEjects(), withoutProbes(), withTiming((*proxy.Proxy).HoldLostConnections))
			f.script("o", named("o"))
			f.rollOut(do)
			for range 40 {
				c := f.begin("POST / HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")
				_, _ = c.r.WriteTo(&strings.Builder{})
				c.Close()
			}
			f.quiet()
			if hasCrashed {
				f.Report("n", fsm.Failed, "")
				f.sync()
			}

			f.p.ConfirmLostConnections("web")
			if got := f.finding(); (got.Harm == canary.HarmProven) == hasCrashed {
				t.Errorf("%s, crashed %v: %+v", name, hasCrashed, got)
			}
		}
	}
}

func TestMeterKnowsThePastOfOldInstances(t *testing.T) {
	for response, isSuspicious := range map[string]bool{ok: true, failed500: false} {
		f := newFleet(t, neverEjects())
		f.script("o", answers(response))
		f.askTimes(30)
		f.rollOut(answers(failed500))
		f.Report("o", fsm.Failed, "")
		f.sync()

		f.askTimes(30)
		if got := f.finding(); (got.Suspicion != "") != isSuspicious || got.Harm != canary.HarmUnknown {
			t.Errorf("after an old version that responded with %q: %+v", response, got)
		}
	}
}

func TestMeterSuspectsRequestsThatFindNoInstance(t *testing.T) {
	s := neverEjects()
	s.Timeouts.Queue = fsm.Duration(10 * time.Millisecond)
	f := newRollout(t, s, named("n"))
	f.Report("o", fsm.Failed, "")
	f.Report("n", fsm.Failed, "")
	f.sync()

	f.askTimes(20)
	if got := f.finding(); got.Suspicion == "" || got.Harm != canary.HarmUnknown {
		t.Errorf("%+v", got)
	}
}

// TestBothVersionsGetNewSessions has an old instance with so many sessions that the cluster would give it no new one.
func TestBothVersionsGetNewSessions(t *testing.T) {
	s := neverEjects()
	s.Stickiness = sticky
	f := newSessionFleet(t, s)
	f.script("o", named("o"))
	for range 100 {
		f.first()
	}
	f.rollOut(answers(failed500))

	got := bodies{}
	for range 100 {
		r, _ := f.visit("")
		got[r.body]++
	}
	if got["o"] < 15 || got["c"] < 15 {
		t.Errorf("new sessions: %v", got)
	}
	if found := f.finding(); found.Harm != canary.HarmProven || found.Old.Requests > uint64(got["o"]) {
		t.Errorf("%+v", found)
	}
}

// TestEarlierSessionsAreNoControl has sessions of the old instance that work, while every login fails on both versions.
func TestEarlierSessionsAreNoControl(t *testing.T) {
	tier.Require(t, tier.CI)
	s := neverEjects()
	s.Stickiness = sticky
	f := newSessionFleet(t, s)
	var isLogin atomic.Bool
	app := func(c *rawConn) {
		for c.head() != "" {
			c.say(map[bool]string{true: failed500, false: ok}[isLogin.Load()])
		}
	}
	f.script("o", app)
	var cookies []string
	for range 40 {
		_, cookie := f.first()
		cookies = append(cookies, cookie)
	}
	f.rollOut(app)

	for k := range 400 {
		isLogin.Store(k%8 == 0)
		if isLogin.Load() {
			f.visit("")
			continue
		}
		f.visit(cookies[k%len(cookies)])
	}
	if got := f.finding(); got.Harm == canary.HarmProven || got.Harm == canary.HarmLikely {
		t.Errorf("%+v", got)
	}
}

// BenchmarkComparison is a request through the proxy while two versions are compared, and without that.
func BenchmarkComparison(b *testing.B) {
	plain := newFleet(b, fsm.Service{})
	plain.script("o", answers(ok))
	plain.script("n", answers(ok))
	compared := newFleet(b, fsm.Service{})
	compared.script("o", answers(ok))
	compared.rollOut(answers(ok))

	for _, bb := range []struct{ name, addr string }{{"off", plain.addr}, {"on", compared.addr}} {
		b.Run(bb.name, func(b *testing.B) {
			c := dial(b, bb.addr)
			answer := make([]byte, len(ok))
			b.ReportAllocs()
			for b.Loop() {
				exchange(b, c, c.r, get, answer)
			}
		})
	}
	b.Run("counting", func(b *testing.B) {
		count := compared.p.Counter("web")
		b.ReportAllocs()
		for b.Loop() {
			count()
		}
	})
}
