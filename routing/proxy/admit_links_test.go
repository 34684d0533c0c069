package proxy_test

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// blogCalls takes every caller for an instance of the group blog, until that is linked.
type blogCalls struct {
	isLinked atomic.Bool
	lookups  atomic.Int64
}

func (b *blogCalls) Refused(context.Context, string, netip.AddrPort, netip.AddrPort) string {
	b.lookups.Add(1)
	if b.isLinked.Load() {
		return ""
	}
	return "blog"
}

func (b *blogCalls) option() option { return withConfig(func(c *proxy.Config) { c.Callers = b }) }

func TestAnUnlinkedRequestIsForbidden(t *testing.T) {
	port, addr := tcpPort(t)
	blog := new(blogCalls)
	s := newSite(t, internalService(port, ""), blog.option())
	s.script("i1", answers(ok))
	s.awaitInternal(port)

	refused := dial(t, addr)
	refused.ask(getAt("web", "/")).wantProblem(t, 403, "deploy it with --link web")
	refused.ended()

	blog.isLinked.Store(true)
	linked := dial(t, addr)
	for range 2 {
		linked.ask(getAt("web", "/")).want(t, 200, "ok")
	}
	if n := blog.lookups.Load(); n != 2 {
		t.Errorf("%d lookups for 2 connections", n)
	}
}

func TestAnUnlinkedConnectionReachesNoInstance(t *testing.T) {
	port, addr := tcpPort(t)
	s := newSite(t, internalService(port, fsm.ProtocolTCP), new(blogCalls).option())
	s.script("i1", func(c *rawConn) { c.say("welcome") })
	s.awaitInternal(port)

	conn, err := net.Dial("tcp", addr)
	if err != nil { // the reset can arrive before the dial returns
		return
	}
	defer conn.Close()
	if n, err := conn.Read(make([]byte, 1)); n > 0 || err == nil {
		t.Error("the instance has responded")
	}
}

// firstHangs admits every caller, but the first lookup waits until it is released.
type firstHangs struct {
	hasBegun       atomic.Bool
	begun, release chan struct{}
}

func (f *firstHangs) Refused(context.Context, string, netip.AddrPort, netip.AddrPort) string {
	if !f.hasBegun.Swap(true) {
		close(f.begun)
		<-f.release
	}
	return ""
}

func TestALookupDelaysOnlyItsOwnConnection(t *testing.T) {
	port, addr := tcpPort(t)
	callers := &firstHangs{begun: make(chan struct{}), release: make(chan struct{})}
	defer close(callers.release)
	s := newSite(t, internalService(port, ""), withConfig(func(c *proxy.Config) { c.Callers = callers }))
	s.script("i1", answers(ok))
	s.awaitInternal(port)

	dial(t, addr)
	<-callers.begun
	dial(t, addr).ask(getAt("web", "/")).want(t, 200, "ok")
}

func TestARelayNeedsNoLookup(t *testing.T) {
	port, _ := tcpPort(t)
	addr, hasRelayAddr := routing.RelayAddr(loopback)
	if !hasRelayAddr {
		t.Skip("needs Linux")
	}

	blog := new(blogCalls)
	s := newSite(t, internalService(port, fsm.ProtocolTCP), blog.option())
	s.script("i1", echoes)
	s.awaitInternal(port)

	c := dial(t, at(addr.String(), port))
	c.send("hello")
	c.expect("hello")
	_ = c.Close()
	if blog.lookups.Load() > 0 {
		t.Error("the caller was looked up")
	}
}
