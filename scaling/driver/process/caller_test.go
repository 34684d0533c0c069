//go:build linux

package process_test

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"time"
)

// callerConnections is the size of a caller's pool.
const callerConnections = 20

// beCaller connects to an address, and waits until that closes. Its child has left the session and the environment.
func beCaller(mode, address string) int {
	if mode == "child-calls" {
		child := exec.Command("/proc/self/exe", helperArg, "call", address)
		child.Env, child.SysProcAttr = []string{}, &syscall.SysProcAttr{Setsid: true}
		fmt.Println(child.Run())
		return 0
	}

	var pool []net.Conn
	for range callerConnections {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return 1
		}
		pool = append(pool, conn)
	}
	for _, conn := range pool {
		_ = conn.SetDeadline(time.Now().Add(helperLife))
		_, _ = io.Copy(io.Discard, conn)
	}
	return 0
}

func listenForCallers(t *testing.T) *net.TCPListener {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	must(t, l.SetDeadline(time.Now().Add(helperLife)))
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func acceptCaller(t *testing.T, l net.Listener) (from, to netip.AddrPort) {
	conn, err := l.Accept()
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return netip.MustParseAddrPort(conn.RemoteAddr().String()), netip.MustParseAddrPort(conn.LocalAddr().String())
}

func suspectAll(string) bool { return true }

func TestEveryConnectionOfAPoolIsTracedToItsInstance(t *testing.T) {
	n := open(t)
	n.serve(t, "bystander")

	for _, mode := range []string{"call", "child-calls"} {
		l := listenForCallers(t)
		var wg sync.WaitGroup
		wg.Go(func() { // the first connection may arrive before Start returns
			if _, err := n.Start(t.Context(), sample(mode, mode, l.Addr().String())); err != nil {
				t.Error(err)
			}
		})

		for range callerConnections {
			from, to := acceptCaller(t, l)
			wg.Go(func() {
				if got := n.FindCaller(t.Context(), from, to, suspectAll); got != mode {
					t.Errorf("%s: found %q", mode, got)
				}
			})
		}
		wg.Wait()
	}
}

func TestAnAdoptedCallerIsFoundOnlyAsASuspect(t *testing.T) {
	n, l := open(t), listenForCallers(t)
	n.run(t, sample("old", "call", l.Addr().String()))
	from, to := acceptCaller(t, l)
	n.reopen(t)

	if got := n.FindCaller(t.Context(), from, to, func(string) bool { return false }); got != "" {
		t.Errorf("a search without a suspect has found %q", got)
	}
	if got := n.FindCaller(t.Context(), from, to, suspectAll); got != "old" {
		t.Errorf("found %q", got)
	}
}

func TestAnotherProgramIsNoCaller(t *testing.T) {
	n, l := open(t), listenForCallers(t)
	n.serve(t, "bystander")

	other := exec.CommandContext(t.Context(), "/proc/self/exe", helperArg, "call", l.Addr().String())
	must(t, other.Start())
	t.Cleanup(func() { _ = other.Wait() })

	from, to := acceptCaller(t, l)
	if got := n.FindCaller(t.Context(), from, to, suspectAll); got != "" {
		t.Errorf("found %q", got)
	}
}
