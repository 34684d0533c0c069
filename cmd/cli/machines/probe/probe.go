// Package probe tests the ports between machines that run no node yet. All machines run a probe at the same time.
//
// A caller sends the session and its own address, and a listener replies with the session and its address. So a reply from
// another machine or program does not count.
package probe

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// Timeout is how long a probe should try. It covers the repeated handshakes of a new tunnel.
	Timeout = 15 * time.Second
	tryTime = time.Second
	pause   = 200 * time.Millisecond
	// linger is how long a listener stays after its last caller, whose reply may have been lost.
	linger     = tryTime + 2*pause
	maxMessage = 256
)

// Port is a TCP or UDP port.
type Port struct {
	Protocol string `json:"protocol"`
	Number   int    `json:"number"`
}

// Endpoint is a port of another machine.
type Endpoint struct {
	Address netip.Addr `json:"address"`
	Port    Port       `json:"port"`
}

// String describes the endpoint for an error.
func (e Endpoint) String() string {
	return fmt.Sprintf("%s, %s port %d", e.Address, strings.ToUpper(e.Port.Protocol), e.Port.Number)
}

// Request is one machine's part in a test.
type Request struct {
	// Session is the same on all machines.
	Session string     `json:"session"`
	Address netip.Addr `json:"address"`
	// Listen has the ports to serve, each until that many Callers have reached it.
	Listen  []Port     `json:"listen"`
	Callers int        `json:"callers"`
	Dial    []Endpoint `json:"dial"`
}

// Run serves and calls until all have succeeded or the context ends. It returns the endpoints that have not replied.
// It listens at host, which is empty for all addresses.
func Run(ctx context.Context, host string, r Request) ([]Endpoint, error) {
	var group sync.WaitGroup
	defer group.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	for _, port := range r.Listen {
		serve, socket, err := r.listen(ctx, host, port)
		if err != nil {
			return nil, err
		}
		group.Go(func() { r.serveCallers(ctx, serve, socket) })
	}

	isReached := make([]bool, len(r.Dial))
	for k, endpoint := range r.Dial {
		group.Go(func() {
			for !isReached[k] && async.Sleep(ctx, pause) {
				isReached[k] = r.call(ctx, endpoint)
			}
		})
	}
	group.Wait()

	failed := []Endpoint{}
	for k, endpoint := range r.Dial {
		if !isReached[k] {
			failed = append(failed, endpoint)
		}
	}
	return failed, nil
}

func (r Request) greeting(address netip.Addr) string { return r.Session + " " + address.String() }

func (r Request) isGreeting(message []byte) bool {
	return strings.HasPrefix(string(message), r.Session+" ")
}

// listen opens a port. Each call of serve waits for one message, replies if it is a greeting, and returns it.
func (r Request) listen(ctx context.Context, host string, port Port) (serve func() ([]byte, error), socket io.Closer, err error) {
	var config net.ListenConfig
	address, reply := net.JoinHostPort(host, strconv.Itoa(port.Number)), []byte(r.greeting(r.Address))
	buffer := make([]byte, maxMessage)

	if port.Protocol == "udp" {
		conn, err := config.ListenPacket(ctx, "udp", address)
		return func() ([]byte, error) {
			n, caller, err := conn.ReadFrom(buffer)
			if r.isGreeting(buffer[:n]) {
				_, _ = conn.WriteTo(reply, caller)
			}
			return buffer[:n], err
		}, conn, err
	}

	listener, err := config.Listen(ctx, "tcp", address)
	return func() ([]byte, error) {
		conn, err := listener.Accept()
		if err != nil {
			return nil, err
		}
		defer func() { _ = conn.Close() }()

		_ = conn.SetDeadline(time.Now().Add(tryTime))
		n, _ := conn.Read(buffer)
		if r.isGreeting(buffer[:n]) {
			_, _ = conn.Write(reply)
		}
		return buffer[:n], nil
	}, listener, err
}

// serveCallers serves a port until all callers have reached it, or the context ends.
func (r Request) serveCallers(ctx context.Context, serve func() ([]byte, error), socket io.Closer) {
	closeSocket := func() { _ = socket.Close() }
	defer context.AfterFunc(ctx, closeSocket)()

	callers := map[string]bool{}
	for {
		message, err := serve()
		if err != nil {
			return
		}
		if !r.isGreeting(message) || callers[string(message)] {
			continue
		}

		callers[string(message)] = true
		if len(callers) == r.Callers {
			time.AfterFunc(linger, closeSocket)
		}
	}
}

// call reports whether the probe at an endpoint replies.
func (r Request) call(ctx context.Context, e Endpoint) bool {
	dialer := net.Dialer{Timeout: tryTime}
	conn, err := dialer.DialContext(ctx, e.Port.Protocol, net.JoinHostPort(e.Address.String(), strconv.Itoa(e.Port.Number)))
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()

	_ = conn.SetDeadline(time.Now().Add(tryTime))
	_, _ = io.WriteString(conn, r.greeting(r.Address))
	reply := make([]byte, maxMessage)
	n, _ := conn.Read(reply)
	return string(reply[:n]) == r.greeting(e.Address)
}
