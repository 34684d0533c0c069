package proxy_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/portstream"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// linkedFleet is the proxy of n2, which reaches the owner n through that instance's node, n1.
type linkedFleet struct {
	*turnFleet
	ownersNode *portstream.Sessions
	// stream is n1's end of the newest session.
	stream    atomic.Pointer[net.Conn]
	refusals  atomic.Int64 // how many more sessions n1 refuses
	isStopped atomic.Bool
	serving   sync.WaitGroup
}

func newLinkedFleet(t *testing.T, s fsm.Service, program func(*linkedFleet, http.ResponseWriter, *http.Request)) *linkedFleet {
	f, log := &linkedFleet{turnFleet: &turnFleet{}}, slog.New(slog.DiscardHandler)
	f.ownersNode = portstream.NewSessions("n1", f, log)
	withNodes := withConfig(func(c *proxy.Config) { c.Turns, c.Nodes = f.turnFleet, portstream.NewSessions("n2", f, log) })
	f.keysFleet = newKeysFleet(t, unhurried(s), describesRequest, withoutProbes(), withNodes)
	f.addTurns(func(w http.ResponseWriter, r *http.Request) { program(f, w, r) })
	f.giveTo("n")

	t.Cleanup(func() {
		f.cutLink()
		f.serving.Wait()
	})
	return f
}

func (f *linkedFleet) DialSession(context.Context, string) (net.Conn, error) {
	if f.isStopped.Load() {
		return nil, net.ErrClosed
	}
	if f.refusals.Add(-1) >= 0 {
		return nil, errors.New("the node is being upgraded")
	}

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	defer l.Close()
	dialled, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		return nil, err
	}
	accepted, err := l.Accept()
	if err != nil {
		return nil, errors.Join(err, dialled.Close())
	}

	f.stream.Store(&accepted)
	f.serving.Go(func() { f.ownersNode.Serve(accepted) })
	return dialled, nil
}

func (*linkedFleet) SuspectLink(string) {}

func (f *linkedFleet) cutLink() {
	if stream := f.stream.Load(); stream != nil {
		_ = (*stream).Close()
	}
}

func echoesLinkedTurn(_ *linkedFleet, w http.ResponseWriter, r *http.Request) { echoesTurn(w, r) }

func instanceProtocols() map[string]fsm.Service {
	return map[string]fsm.Service{"HTTP/1.1": {}, "h2c": h2cService()}
}

func TestTurnsAndStreamsGoThroughTheOwnersNode(t *testing.T) {
	for name, s := range instanceProtocols() {
		t.Run(name, func(t *testing.T) {
			f := newLinkedFleet(t, s, echoesLinkedTurn)
			f.refusals.Store(2)

			body := strings.Repeat("x", 1<<20)
			if r := f.ask(postTo("/lots/a", body)); r.StatusCode != 200 || r.body != "POST /|POST /lots/a "+body {
				t.Errorf("got %d with %d bytes: %.100q", r.StatusCode, len(r.body), r.body)
			}
			f.ask(getOf("/lots/a", "Accept: text/event-stream")).want(t, 200, "200 GET /lots/a|")

			if f.stream.Load() == nil {
				t.Error("the proxy has dialled the owner's address itself")
			}
			f.wantFailures("n", 0)
		})
	}
}

func TestATargetPortGoesThroughTheInstancesNode(t *testing.T) {
	const site, ssh = 3000, 22
	listeners, fronts := []fsm.Listener{{}}, map[int]string{}
	for _, target := range []int{site, ssh} {
		var port int
		port, fronts[target] = tcpPort(t)
		listeners = append(listeners, fsm.Listener{Port: port, Protocol: fsm.ProtocolTCP, TargetPort: target})
	}

	f := newLinkedFleet(t, fsm.Service{Listeners: listeners}, echoesLinkedTurn)
	owner, _ := f.State().Instances.Get("n")
	second := f.listenAt("127.0.0.1:0", func(c *rawConn) { c.say("SSH-2.0") }).addr

	var ports fsm.PublishedPorts
	for target, address := range map[int]string{site: owner.Address, ssh: second} {
		ports = append(ports, fsm.PublishedPort{Container: target, Node: int(netip.MustParseAddrPort(address).Port())})
	}
	f.Must(fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "n", Address: owner.Address, Ports: &ports}}})
	f.SetShare("web", 100)
	f.sync()

	dial(t, fronts[ssh]).expect("SSH-2.0")
	if f.stream.Load() == nil {
		t.Error("the proxy has dialled the further port itself")
	}

	toSite := dial(t, fronts[site])
	_, _ = io.WriteString(toSite, postTo("/", "{}")) // the proxy may have closed already
	if got, _ := io.ReadAll(toSite); len(got) > 0 {
		t.Errorf("raw bytes have reached the handler of turns: %q", got)
	}
}

func TestATurnIsSentAgainAfterItsLinkWasCut(t *testing.T) {
	for name, s := range instanceProtocols() {
		for _, cause := range []string{"", durablekeys.KindAlarm} {
			for _, hasBegunReply := range []bool{false, true} {
				t.Run(fmt.Sprint(name, " ", cause, " ", hasBegunReply), func(t *testing.T) {
					var runs atomic.Int64
					f := newLinkedFleet(t, s, func(f *linkedFleet, w http.ResponseWriter, r *http.Request) {
						_, _ = io.Copy(io.Discard, r.Body)
						if runs.Add(1) > 1 {
							_, _ = io.WriteString(w, "200 second run")
							return
						}

						if hasBegunReply {
							_, _ = io.WriteString(w, "200 first")
							_ = http.NewResponseController(w).Flush()
						}
						f.cutLink()
						<-r.Context().Done()
					})

					if reply, err := f.run(t.Context(), cause, "a", "{}"); reply != "200 second run" || err != nil || runs.Load() != 2 {
						t.Errorf("got %q, %v after %d runs", reply, err, runs.Load())
					}
					f.wantFailures("n", 0)
				})
			}
		}
	}
}

func TestACrashBehindANodeIsStillTheOwners(t *testing.T) {
	for name, s := range instanceProtocols() {
		t.Run(name, func(t *testing.T) {
			f := newLinkedFleet(t, s, func(*linkedFleet, http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
			_, err := f.run(t.Context(), "", "a", "{}")
			if lost, isLost := errors.AsType[*durablekeys.LostError](err); !isLost || lost.Instance != "n" {
				t.Errorf("got %v, want the loss of n", err)
			}
		})
	}
}

func TestAProxyWithoutPeerPortLetsAStreamReconnect(t *testing.T) {
	f := newLinkedFleet(t, fsm.Service{}, echoesLinkedTurn)
	f.isStopped.Store(true)

	conn, err := net.Dial("tcp", f.addr)
	must(t, err)
	defer conn.Close()
	_, err = io.WriteString(conn, getOf("/lots/a", "Accept: text/event-stream"))
	must(t, err)

	if response, _ := io.ReadAll(conn); len(response) > 0 {
		t.Errorf("got the response %q, after which a browser would not reconnect", response)
	}
}
