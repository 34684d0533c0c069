//go:build linux

package proxy_test

import (
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/routing/loss"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// unhurried has no timeout that could end a connection before the test's patience does.
func unhurried(s fsm.Service) fsm.Service {
	s.Timeouts.Stall, s.Timeouts.Request = fsm.Duration(10*time.Minute), fsm.Duration(10*time.Minute)
	return s
}

// loseNode marks a node as down. Its instances are lost, because the cluster's level knows no exception.
func (f *fleet) loseNode(node string) { f.Must(fsm.NodeDown{Node: node, Incarnation: 1, Term: 1}) }

func (f *fleet) wantResets(cause loss.Cause, want uint64) {
	f.t.Helper()
	if !comesTrue(func() bool { return f.p.Resets(cause) == want }) {
		f.t.Errorf("%d resets are counted as %s, want %d", f.p.Resets(cause), cause, want)
	}
}

// endOf reads a connection to its end, and returns nil if that is clean.
func endOf(r io.Reader) error {
	_, err := io.Copy(io.Discard, r)
	return err
}

func wantReset(t *testing.T, side string, err error) {
	t.Helper()
	if !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the %s's connection has ended with %v, want a reset", side, err)
	}
}

func TestLossResetsBothSides(t *testing.T) {
	const head = "HTTP/1.1 200 OK\r\n"
	for name, c := range map[string]struct{ listener, request, response string }{
		"public TCP port":  {"tcp", get, head},
		"link":             {"internal", get, head},
		"WebSocket":        {"http", upgrade, switched},
		"event stream":     {"http", get, head + "Content-Type: text/event-stream\r\n\r\ndata: 1\n\n"},
		"download":         {"http", get, head + "Content-Length: 1000000\r\n\r\npart"},
		"chunked download": {"http", get, head + "Transfer-Encoding: chunked\r\n\r\n4\r\npart\r\n"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			port, addr := tcpPort(t)
			service := map[string]fsm.Service{
				"tcp":      {Listeners: []fsm.Listener{{Port: port, Protocol: fsm.ProtocolTCP}}},
				"http":     {Listeners: []fsm.Listener{{Port: port}}},
				"internal": internalService(port, fsm.ProtocolTCP),
			}[c.listener]
			f := newFleet(t, unhurried(service), withoutProbes(), withInternalPorts)

			ended := make(chan error, 1)
			f.script("i1", func(instance *rawConn) {
				instance.head()
				instance.say(c.response)
				ended <- endOf(instance.r)
			})
			client := dial(t, addr)
			client.send(c.request)
			client.expect("HTTP/1.1 ")

			f.loseNode("n1")
			wantReset(t, "client", endOf(client.r))
			if !t.Failed() {
				wantReset(t, "instance", <-ended)
			}
			f.wantResets(loss.InstanceLost, 1)
		})
	}
}

func withInternalPorts(s *setup) { s.InternalAddr = loopback.String() }

// The proxy then waits only for the client, so the end of the instance's connection would not wake it.
func TestLossResetsAHalfClosedTunnel(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fsm.Service{})
	f.script("i1", switches(func(c *rawConn) {
		_ = c.Conn.(*net.TCPConn).CloseWrite()
		<-c.over
	}))
	client := f.begin(upgrade)
	client.expect(switched)
	client.ended()

	f.loseNode("n1")
	f.quiet()
}

func TestLossBreaksStreamsOfEveryProtocol(t *testing.T) {
	tier.Require(t, tier.CI)
	t.Parallel()
	eachProtocol(t, unhurried(h2cService()), func(t *testing.T, f *fleet, do func(string, string, io.Reader) (*http.Response, error), _ roundTripper) {
		var chunks atomic.Int64
		f.h2cHandler("i1", func(w http.ResponseWriter, r *http.Request) {
			for chunk := make([]byte, 64<<10); r.Context().Err() == nil && t.Context().Err() == nil; chunks.Add(1) {
				_, _ = w.Write(chunk)
			}
		})
		resp, err := do("GET", "/", nil)
		must(t, err)
		defer resp.Body.Close() //nolint:errcheck // it has failed
		eventually(t, "the proxy waits for the client", func() bool {
			before := chunks.Load()
			async.Sleep(t.Context(), 200*time.Millisecond)
			return chunks.Load() == before
		})

		f.loseNode("n1")
		f.quiet() // although the client does not read
		if !t.Failed() && endOf(resp.Body) == nil {
			t.Error("the response has ended like a whole one")
		}
	}, withoutProbes(), withTiming(func(p *proxy.Proxy) { p.LostGrace(0) }))
}

func TestRequestsThatWaitForALostInstance(t *testing.T) {
	t.Parallel()
	f := newFleet(t, unhurried(fsm.Service{}), withoutProbes())
	arrived := make(chan string, 2)
	f.abroad("n2", "", "i2", f.listenAt("127.0.0.1:0", func(c *rawConn) {
		arrived <- c.head()
		<-c.over
	}).addr)
	repeatable, posted := f.begin(get), f.begin(post("hi"))
	eventually(t, "both requests have arrived", func() bool { return len(arrived) == 2 })
	f.handler("i1", echo)

	f.loseNode("n2")
	repeatable.read("GET").want(t, 200, "*")
	if r := posted.read("POST"); r.StatusCode != 502 || !strings.Contains(r.body, "may have processed") {
		t.Errorf("the POST got %d %q", r.StatusCode, r.body)
	}
}

// silentTunnel opens a WebSocket to instance i2 on node n2, whose port then stops reacting.
func (f *fleet) silentTunnel(nodeAddr string) *client {
	f.t.Helper()
	addr, queue := listening(f.t)
	f.abroad("n2", nodeAddr, "i2", addr)
	client := f.begin(upgrade)

	listener, err := net.FileListener(queue)
	must(f.t, err)
	defer listener.Close() //nolint:errcheck // a copy
	instance, err := listener.Accept()
	must(f.t, err)
	f.t.Cleanup(func() { _ = instance.Close() })

	_, err = io.WriteString(instance, switched)
	must(f.t, err)
	client.expect(switched)
	fillQueue(f.t, addr)
	return client
}

// shortLossProbes leaves out the probes of suspects, which would take a place in the queue of silentTunnel.
var shortLossProbes = withTiming(func(p *proxy.Proxy) { p.ProbeWaits(time.Hour, 200*time.Millisecond, patience) })

func TestInstanceThatOutlastsItsSilentNodeIsReset(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fsm.Service{}, shortLossProbes)
	client := f.silentTunnel(unreachable(t))

	f.loseOnlyNode()
	wantReset(t, "client", endOf(client.r))
	f.wantResets(loss.NodeUnreachable, 1)
}

// The tunnel to the lost instance shows that the janitor has looked.
func TestLossSparesOtherInstances(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fsm.Service{})
	f.script("i1", switches(echoes))
	kept := f.begin(upgrade)
	kept.expect(switched)
	f.Drain("i1", fsm.Healthy)
	f.Report("i1", fsm.Stopping, "")

	f.abroad("n2", "", "i2", f.listenAt("127.0.0.1:0", switches(echoes)).addr)
	lost := f.begin(upgrade)
	lost.expect(switched)
	f.loseNode("n2")
	wantReset(t, "client", endOf(lost.r))

	kept.send("ping")
	kept.expect("ping")
	f.loseNode("n1") // an instance that has left the plan is still watched
	wantReset(t, "client", endOf(kept.r))
}

// A socket in repair mode closes without a packet, as a reboot does. The state shows nothing.
func TestTunnelToARebootedMachineEnds(t *testing.T) {
	t.Parallel()
	tier.Require(t, tier.Nightly) // it waits for a keep-alive
	f := newFleet(t, fsm.Service{})
	forgotten := make(chan error, 1)
	f.script("i1", switches(func(c *rawConn) {
		_, _ = c.r.ReadByte()
		c.say("pong")                         // which acknowledges the byte
		async.Sleep(t.Context(), time.Second) // for the proxy's acknowledgement: after the close, a reset would be the response

		raw, err := c.Conn.(*net.TCPConn).SyscallConn()
		if err == nil {
			_ = raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_REPAIR, 1) })
		}
		forgotten <- err
	}))

	client := f.begin(upgrade + "?")
	client.expect(switched + "pong")
	if err := <-forgotten; err != nil {
		t.Skipf("needs CAP_NET_ADMIN: %v", err)
	}
	must(t, client.SetDeadline(time.Now().Add(2*patience)))
	client.ended()
}

func TestFrozenProxyFollowsLosses(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fsm.Service{})
	f.script("i1", switches(echoes))
	client := f.begin(upgrade)
	client.expect(switched)

	successor := newCluster(t)
	successor.Group("web", &fsm.Service{})
	successor.Run("web", "i1", "n1", "127.0.0.1:1", fsm.Healthy)
	successor.Must(fsm.NodeDown{Node: "n1", Incarnation: 1, Term: 1})

	f.p.FollowLosses(f.p.Usage().Suspects(successor))
	wantReset(t, "client", endOf(client.r))
}
