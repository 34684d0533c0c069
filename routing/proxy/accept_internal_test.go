package proxy_test

import (
	"io"
	"net"
	"net/http"
	"net/netip"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/routing/proxy"
)

var loopback = netip.MustParseAddr("127.0.0.1")

func internalService(port int, protocol string) fsm.Service {
	return fsm.Service{Internal: &fsm.InternalListener{Port: port, Protocol: protocol}}
}

func echoes(c *rawConn) { _, _ = io.Copy(c, c.r) }

func at(addr string, port int) string {
	return netip.AddrPortFrom(netip.MustParseAddr(addr), uint16(port)).String()
}

func (s *site) awaitInternal(port int) {
	s.t.Helper()
	eventually(s.t, "the internal port is open", func() bool { return s.p.InternalPortOpen(loopback, port) })
}

func TestInternalServiceIsOnNoPublicListener(t *testing.T) {
	port, addr := tcpPort(t)
	s := newSite(t, internalService(port, ""))
	s.script("i1", answers(ok))
	s.service("public", secure("public.test"))
	s.certs.byHost.Store("public.test", selfSigned(t, "public.test"))
	s.awaitInternal(port)

	for _, host := range []string{"web", "localhost", addr} {
		request := getAt(host, "/")
		dial(t, addr).ask(request).want(t, 200, "ok")
		s.ask(request).want(t, 404, "*")
		dial(t, s.p.HTTPAddr()).ask(request).want(t, 404, "*")
		s.dialTLS("public.test").ask(request).want(t, 404, "*")
	}
	dial(t, addr).ask(getAt("public.test", "/")).want(t, 200, "ok")
	if runtime.GOOS == "linux" && canDial(at("127.0.0.2", port)) {
		t.Error("the port is open at another address")
	}
}

// Loopback is where a proxy in front may be too, and where all of a node's processes come from.
func TestInternalListenerTrustsNobody(t *testing.T) {
	port, addr := tcpPort(t)
	s := newSite(t, internalService(port, ""), withTrust(true), withConfig(func(c *proxy.Config) { c.ProxyProtocol, c.Connections = true, 8 }))
	heads := s.heads("i1")
	s.awaitInternal(port)
	for range 4 { // more than one client's share
		dial(t, addr).ask(getAt("web", "/", "X-Forwarded-For: 6.6.6.6")).want(t, 200, "ok")
		if h := <-heads; strings.Contains(h, "6.6.6.6") {
			t.Fatalf("the instance got %s", h)
		}
	}
}

func TestInternalTCPWithoutPublicListeners(t *testing.T) {
	port, addr := tcpPort(t)
	s := newSite(t, internalService(port, fsm.ProtocolTCP), withConfig(func(c *proxy.Config) { c.Addr, c.HTTPAddr, c.HTTPSAddr = "", "", "" }))
	ownPort, ownAddr := tcpPort(t)
	s.service("public", fsm.Service{Listeners: []fsm.Listener{{Port: ownPort}}})
	s.script("i1", echoes)
	s.awaitInternal(port)

	c := dial(t, addr)
	c.send("hello")
	c.expect("hello")
	_ = c.Close()
	if len(s.p.PortErrors()) > 0 || canDial(ownAddr) || s.p.Addr() != "" {
		t.Errorf("a node without a traffic address has public ports: %v", s.p.PortErrors())
	}
}

func TestInternalAddrMustBeLoopback(t *testing.T) {
	for _, addr := range []string{"0.0.0.0", "::", "192.0.2.1", "localhost", "127.0.0.1:80"} {
		if _, err := proxy.New(proxy.Config{Cluster: newCluster(t), InternalAddr: addr}); err == nil {
			t.Errorf("%s is accepted", addr)
		}
	}
}

func TestInternalPortConflict(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	port := l.Addr().(*net.TCPAddr).Port
	s := newSite(t, internalService(port, ""), withWaits(0, 0, 0, 5*time.Millisecond))
	eventually(t, "it is reported", func() bool { return s.p.PortErrors()[port] != "" })
	if s.p.InternalPortOpen(loopback, port) {
		t.Error("another program's port counts as open")
	}

	_ = l.Close()
	s.awaitInternal(port)
}

// A connection to a port never reaches the service that gets the port next.
func TestInternalPortIsReused(t *testing.T) {
	port, addr := tcpPort(t)
	s := newSite(t, internalService(port, ""), withWaits(0, 0, 200*time.Millisecond, 0))
	s.script("i1", answers(ok))
	s.awaitInternal(port)
	c := dial(t, addr)
	c.ask(get).want(t, 200, "ok")

	next := internalService(port, "")
	s.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MaxSize: 1000}},
		fsm.PutGroup{Group: fsm.Group{Name: "next", Template: "web", Service: &next}})
	s.sync()
	_, _ = io.WriteString(c, get)
	if resp, err := http.ReadResponse(c.r, nil); err == nil && resp.StatusCode != 404 { // or it has been closed
		t.Errorf("the old connection got %d", resp.StatusCode)
	}
	s.awaitInternal(port)
	dial(t, addr).ask(get).want(t, 503, "*")
}

func TestTurningInternalClosesPublicTCP(t *testing.T) {
	port, addr := tcpPort(t)
	s := newSite(t, fsm.Service{Listeners: []fsm.Listener{{Port: port, Protocol: fsm.ProtocolTCP}}})
	s.script("i1", echoes)
	eventually(t, "the port is open", func() bool { return canDial(addr) })
	public := dial(t, addr)
	s.script("i2", echoes) // a new target
	public.send("a")
	public.expect("a")

	s.service("web", internalService(port, fsm.ProtocolTCP))
	public.ended()

	s.awaitInternal(port)
	private := dial(t, addr)
	s.script("i3", echoes)
	private.send("b")
	private.expect("b")
	_ = private.Close()
}

func TestTurningInternalClosesPublicStreams(t *testing.T) {
	const events = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n"
	web := secure("a.test")
	web.HTTPS.AllowHTTP = true
	s := newSite(t, web)
	s.script("i1", func(c *rawConn) {
		if strings.Contains(c.head(), "websocket") {
			c.say(switched)
		} else {
			c.say(events)
		}
		echoes(c)
	})
	tunnel, stream := s.dialTLS("a.test"), s.begin(get)
	tunnel.send(upgrade)
	tunnel.expect(switched)
	stream.expect(events)

	web.Hosts = []string{"a.test", "b.test"}
	s.service("web", web)
	tunnel.send("still")
	tunnel.expect("still")

	port, _ := tcpPort(t)
	s.service("web", internalService(port, ""))
	tunnel.ended()
	stream.ended()
	s.quiet()
	s.wantFailures("i1", 0)
}

func TestOpenBridge(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("bridges need Linux")
	}
	tier.RequireLoopbackRange(t)
	port, _ := tcpPort(t)
	s := newSite(t, internalService(port, ""))
	s.script("i1", answers(ok))
	bridge := netip.MustParseAddr("127.0.0.2")
	if s.p.OpenBridge(bridge, "no-such-device") == nil || s.p.OpenBridge(netip.IPv4Unspecified(), "lo") == nil || s.p.OpenBridge(bridge, "") == nil {
		t.Error("a bridge that is none is accepted")
	}
	if s.p.InternalPortOpen(bridge, port) || canDial(at("127.0.0.2", port)) {
		t.Fatal("the port is open without a bridge")
	}

	for range 2 {
		must(t, s.p.OpenBridge(bridge, "lo"))
		dial(t, at("127.0.0.2", port)).ask(get).want(t, 200, "ok")
	}
	later, _ := tcpPort(t)
	s.service("later", internalService(later, ""))
	eventually(t, "a later service listens there", func() bool { return s.p.InternalPortOpen(bridge, later) })

	// The connection below arrives through lo, as a neighbour's arrives through another device than the bridge.
	devices, err := net.Interfaces()
	must(t, err)
	for _, d := range devices {
		if d.Flags&net.FlagLoopback != 0 {
			continue
		}
		other := netip.MustParseAddr("127.0.0.3")
		must(t, s.p.OpenBridge(other, d.Name))
		if !s.p.InternalPortOpen(other, port) || canDial(at("127.0.0.3", port)) {
			t.Errorf("the port on %s is not open, or accepts a connection through another device", d.Name)
		}
		break
	}
}

// Docker may create a bridge anew with its old name and another address.
func TestBridgeWithoutItsAddressIsNoPortError(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("bridges need Linux")
	}
	port, _ := tcpPort(t)
	s := newSite(t, internalService(port, ""))
	s.awaitInternal(port)

	s.p.RememberBridge(netip.MustParseAddr("203.0.113.77"), "lo")
	if problems := s.p.PortErrors(); len(problems) > 0 {
		t.Errorf("got %v", problems)
	}
}
