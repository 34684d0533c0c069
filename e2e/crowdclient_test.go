//go:build linux

package e2e_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/pacelinehq/paceline/internal/async"
)

// crowdKind is many clients of one kind. Each holds its connection, and comes back when it has lost it.
type crowdKind struct {
	name      string
	clients   int
	addresses int
	// protocol is that of ALPN; without one, the clients use a plain port.
	protocol string
	// request is sent on each new connection, after which the client only reads.
	request string
	// isDeaf clients read only now and then.
	isDeaf bool
	// finding is a part of what the status is to say.
	finding string
}

// gather runs the crowd against a node until the returned function is called. A client connects at most once in a pause.
func (c crowdKind) gather(n *node, pause time.Duration) (disperse func()) {
	ctx, cancel := context.WithCancel(n.f.t.Context())
	var clients sync.WaitGroup
	for k := range c.clients {
		from := net.IPv4(127, 63, 1, byte(1+k%c.addresses))
		clients.Go(func() {
			wait := crowdArrival * time.Duration(k) / time.Duration(c.clients)
			for async.Sleep(ctx, wait) {
				began := time.Now()
				c.visit(ctx, from, n)
				wait = pause - time.Since(began)
			}
		})
	}
	return func() {
		cancel()
		clients.Wait()
	}
}

// visit holds one connection until either side ends it. Failures are what a crowd is to expect.
func (c crowdKind) visit(ctx context.Context, from net.IP, n *node) {
	addr := n.traffic()
	if c.protocol == "" {
		addr = net.JoinHostPort(n.ip, crowdPort)
	}
	conn, err := dialFrom(ctx, from, addr)
	if err != nil {
		return
	}
	defer func() { _ = conn.Close() }()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()

	speaker := conn
	if c.protocol != "" {
		speaker = trustingClient(conn, c.protocol)
	}
	_, err = io.WriteString(speaker, c.request)
	for err == nil && (!c.isDeaf || async.Sleep(ctx, time.Second)) {
		_, err = io.CopyN(io.Discard, speaker, 1<<10)
	}
}

// dialFrom opens a connection whose port is free as soon as it is closed.
func dialFrom(ctx context.Context, from net.IP, addr string) (net.Conn, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: from}}
	conn, err := dialer.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	if err := conn.(*net.TCPConn).SetLinger(0); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

func trustingClient(conn net.Conn, protocol string) *tls.Conn {
	return tls.Client(conn, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{protocol}, CurvePreferences: []tls.CurveID{tls.X25519}})
}

// streamsOf returns the bytes of a connection of HTTP/2 that opens as many streams as it may. Each
// has the same cookie several times, which HPACK sends as a single byte.
func streamsOf(host, path string, window uint32, cookies int) string {
	wire := bytes.NewBufferString(http2.ClientPreface)
	framer := http2.NewFramer(wire, nil)
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)

	fields := [][2]string{{":method", "GET"}, {":scheme", "https"}, {":path", path}, {":authority", host}}
	for range cookies {
		fields = append(fields, [2]string{"cookie", strings.Repeat("x", 3000)})
	}

	// Nothing fails to write to a buffer.
	_ = framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: window})
	for k := range uint32(250) {
		block.Reset()
		for _, f := range fields {
			_ = encoder.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]})
		}
		_ = framer.WriteHeaders(http2.HeadersFrameParam{StreamID: 2*k + 1, BlockFragment: block.Bytes(), EndHeaders: true, EndStream: true})
	}
	return wire.String()
}

// crowdHead is the head of a request to the crowded site.
func crowdHead(method, path string, fields ...string) string {
	return fmt.Sprintf("%s %s HTTP/1.1\r\n%s\r\n\r\n", method, path, strings.Join(append(fields, "Host: crowded.test"), "\r\n"))
}
