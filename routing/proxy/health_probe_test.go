//go:build linux

package proxy_test

import (
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// quickProbes makes probes short, so that a test need not wait for them.
var quickProbes = withTiming(func(p *proxy.Proxy) {
	p.ProbeWaits(100*time.Millisecond, 200*time.Millisecond, 200*time.Millisecond)
})

// abroad starts a healthy instance on another node, whose API is at an address.
func (f *fleet) abroad(node, api, id, addr string) {
	f.t.Helper()
	f.Node(fsm.Node{Name: node, Zone: "b", API: api})
	f.Run("web", id, node, addr, fsm.Healthy)
	f.sync()
}

// hung accepts connections and says nothing, as the system of a stopped process
// does for it.
func (f *fleet) hung() *raw {
	return f.listenAt("127.0.0.1:0", func(c *rawConn) { <-c.over })
}

// unreachable is an address that does not answer at all, as that of a machine
// without power: its queue of connections is full, so that the system drops
// requests for more.
func unreachable(t testing.TB) string {
	t.Helper()
	addr, _ := listening(t)
	fillQueue(t, addr)
	return addr
}

// listening is an address with room for a connection or two, which nobody accepts.
func listening(t testing.TB) (addr string, queue *os.File) {
	t.Helper()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	must(t, err)
	file := os.NewFile(uintptr(fd), "listener")
	t.Cleanup(func() { _ = file.Close() })
	must(t, syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	must(t, syscall.Listen(fd, 0))
	name, err := syscall.Getsockname(fd)
	must(t, err)
	return fmt.Sprint("127.0.0.1:", name.(*syscall.SockaddrInet4).Port), file
}

// fillQueue fills the queue of an address that nobody accepts connections from.
func fillQueue(t testing.TB, addr string) {
	t.Helper()
	for range 16 {
		c, err := net.DialTimeout("tcp", addr, 100*time.Millisecond)
		if err != nil {
			return
		}
		t.Cleanup(func() { _ = c.Close() })
	}
	t.Skip("this system takes connections beyond the queue's length")
}

// crowd sends requests until some of them have been moved from an instance, and
// fails when one is not answered by the living one.
func (f *fleet) crowd(enough func() bool) {
	f.t.Helper()
	var wg sync.WaitGroup
	var over atomic.Bool
	for range 32 { // more than there are free retries
		wg.Go(func() {
			for !over.Load() {
				if r := f.ask(get); r.StatusCode != 200 || r.err != nil {
					f.t.Errorf("got %d %q (%v)", r.StatusCode, r.body, r.err)
					return
				}
			}
		})
	}
	eventually(f.t, "enough is seen", enough)
	over.Store(true)
	wg.Wait()
}

// An instance is frozen together with its node: both take connections and say
// nothing. Its requests are moved, but for those that may not be sent again;
// they end when the cluster says that the instance has.
func TestFrozenNode(t *testing.T) {
	tier.Require(t, tier.CI)
	f := newFleet(t, fsm.Service{Retry: fsm.Retry{BudgetPercent: 1}}, quickProbes)
	f.handler("i1", echo)
	api := f.hung()
	f.abroad("n2", api.addr, "i2", f.hung().addr)
	f.Report("i1", "", fsm.Unhealthy)
	f.sync()
	posted := f.begin(post("hi"))
	eventually(t, "the POST waits at the frozen instance", func() bool { return f.p.UnderWay().Loads == 1 })
	f.Report("i1", "", fsm.Healthy)
	f.sync()
	f.crowd(func() bool { return f.p.Event("web", "moved") > 0 && f.p.Ejected("web") == 1 })
	if f.p.Probes("hung") == 0 || f.p.Probes("unreachable") != 0 {
		t.Errorf("probes: %d hung, %d unreachable", f.p.Probes("hung"), f.p.Probes("unreachable"))
	}
	if f.p.UnderWay().Instances == 0 {
		t.Error("the POST was given up")
	}
	// A probe with the same result keeps it out, although it takes connections.
	ejections, asked := f.p.Event("web", "ejection"), api.conns.Load()
	f.crowd(func() bool { return api.conns.Load() > asked+6 })
	if f.p.Ejected("web") != 1 || f.p.Event("web", "ejection") != ejections {
		t.Errorf("%d are out after %d ejections, before it were %d", f.p.Ejected("web"), f.p.Event("web", "ejection"), ejections)
	}
	f.Must(fsm.NodeDown{Node: "n2", Incarnation: 1, Term: 1})
	f.sync()
	posted.read("POST").want(t, 502, "*")
}

// A node in a container advertises an API on loopback, where another node would respond. Its proxy is probed instead.
func TestFrozenNodeBehindAPublishedPort(t *testing.T) {
	f := newFleet(t, fsm.Service{}, quickProbes)
	f.handler("i1", echo)

	_, port, err := net.SplitHostPort(f.hung().addr)
	must(t, err)
	traffic := "0.0.0.0:" + port // reaches that listener, and is no loopback address
	f.Node(fsm.Node{Name: "n2", Zone: "b", API: f.server(echo), Traffic: traffic})
	f.Run("web", "i2", "n2", f.hung().addr, fsm.Healthy)
	f.sync()

	f.crowd(func() bool { return f.p.Event("web", "moved") > 0 && f.p.Ejected("web") == 1 })
}

// A node without power, with more instances than the cap lets go: those that
// were never asked are out as well, and come back when the node answers.
func TestUnreachableNode(t *testing.T) {
	f := newFleet(t, fsm.Service{Timeouts: fsm.Timeouts{Connect: fsm.Duration(patience)}, Retry: fsm.Retry{BudgetPercent: 1}}, quickProbes)
	f.handler("i1", echo)
	api := unreachable(t)
	for k := range 3 {
		f.abroad("n2", api, fmt.Sprint("i", k+2), unreachable(t))
	}
	f.crowd(func() bool { return f.p.Event("web", "moved") > 0 && f.p.Ejected("web") == 3 })
	if panics, n := f.p.Panics("web"); !panics || n != 1 {
		t.Errorf("%d instances are used (panic %v), want the one that lives", n, panics)
	}
	f.wantEvents("capped", 0)
}

// A node that is cut off with a POST under way: the POST may not be sent again,
// and is told so, although the state never says that the instance has ended.
func TestPostToAnUnreachableNode(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fsm.Service{}, quickProbes)
	f.handler("i1", echo)
	addr, queue := listening(t)
	f.abroad("n2", unreachable(t), "i2", addr)
	f.Report("i1", "", fsm.Unhealthy)
	f.sync()
	posted := f.begin(post("hi"))
	taken, _, err := syscall.Accept(int(queue.Fd()))
	must(t, err)
	defer syscall.Close(taken) //nolint:errcheck // it was never answered
	if n, err := syscall.Read(taken, make([]byte, 64)); n == 0 || err != nil {
		t.Fatalf("the instance did not get the POST: %d bytes, %v", n, err)
	}
	f.Report("i1", "", fsm.Healthy)
	fillQueue(t, addr)
	f.sync()
	posted.read("POST").want(t, 502, "*")
	f.wantEvents("retry", 0)
}

// An instance that drops connections while its node answers is ejected, but no
// more than the cap allows: it may be overrun.
func TestOverrunInstances(t *testing.T) {
	tier.Require(t, tier.CI)
	f := newFleet(t, fsm.Service{Timeouts: fsm.Timeouts{Connect: fsm.Duration(patience)}}, quickProbes)
	f.handler("i1", echo)
	host := f.server(echo)
	for k := range 3 {
		f.abroad("n2", host, fmt.Sprint("i", k+2), unreachable(t))
	}
	f.crowd(func() bool { return f.p.Ejected("web") == 2 && f.p.Event("web", "capped") > 0 })
	if n := f.p.Probes("open"); n == 0 {
		t.Error("the node was not asked")
	}
}

// A slow instance is probed, and left alone: its node answers.
func TestSlowIsNotUnresponsive(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fsm.Service{}, quickProbes)
	release := make(chan bool)
	f.abroad("n2", f.server(echo), "i2", f.listenAt("127.0.0.1:0", answersWhen(release)).addr)
	c := f.begin(get)
	eventually(t, "it is probed twice", func() bool { return f.p.Probes("open") > 1 })
	close(release)
	c.read("GET").want(t, 200, "ok")
	if f.p.Event("web", "ejection")+f.p.Event("web", "moved")+f.p.FailuresAt("web", "i2") != 0 {
		t.Error("a slow answer was held against the instance")
	}
}

// Instances that answer, or that no request waits for, are not probed.
func TestNoProbeWithoutSuspicion(t *testing.T) {
	tier.Require(t, tier.CI)
	f := newFleet(t, fsm.Service{}, quickProbes)
	asked := f.hung()
	f.abroad("n2", asked.addr, "i2", f.server(echo))
	waits := f.hung() // a service nobody asks
	f.Must(fsm.PutGroup{Group: fsm.Group{Name: "idle", Template: "web", MaxSize: 9, Service: &fsm.Service{Hosts: []string{"idle.test"}}}})
	f.Run("idle", "j1", "n1", waits.addr, fsm.Healthy)
	f.sync()
	for start := time.Now(); time.Since(start) < time.Second; { // many times what makes an instance suspect
		f.ask(get).want(t, 200, "*")
	}
	if asked.conns.Load() > 1 || waits.conns.Load() > 0 { // an agent is probed once, to learn that it can be reached
		t.Errorf("probes made %d connections to the node, and %d to the idle instance", asked.conns.Load(), waits.conns.Load())
	}
}

// While a connection is made the request is load already: an instance that takes
// no connections must not look idle.
func TestDialIsLoad(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fsm.Service{Timeouts: fsm.Timeouts{Connect: fsm.Duration(time.Second), Queue: fsm.Duration(10 * time.Millisecond)}, Retry: fsm.Retry{Attempts: 1}})
	f.instance("i1", unreachable(t))
	c := f.begin(get)
	eventually(t, "it is load", func() bool { return f.p.UnderWay().Loads == 1 })
	if n := f.p.Answers("web", "i1"); n != 0 {
		t.Fatal("the instance has taken the connection")
	}
	_ = c.read("GET")
}
