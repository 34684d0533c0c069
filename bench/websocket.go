package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"
)

const browserAgent = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/130.0.0.0 Safari/537.36"

// upgradeRequest has the fields that a browser sends.
const upgradeRequest = "GET /echo HTTP/1.1\r\nHost: %[1]s\r\nConnection: Upgrade\r\nPragma: no-cache\r\nCache-Control: no-cache\r\n" +
	"User-Agent: " + browserAgent + "\r\n" +
	"Upgrade: websocket\r\nOrigin: https://%[1]s\r\nSec-WebSocket-Version: 13\r\nAccept-Encoding: gzip, deflate, br, zstd\r\n" +
	"Accept-Language: en-US,en;q=0.9\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"

// measureWebSockets measures the memory of WebSockets over TLS that have carried one message each way, and are quiet since.
func measureWebSockets(ctx context.Context, o *routeOptions, st *stage, r *report) error {
	settledMB := func() (float64, error) {
		if err := pause(ctx, settleMemory); err != nil {
			return 0, err
		}
		return st.rssMB()
	}
	before, err := settledMB()
	if err != nil {
		return err
	}

	open := &idlers{}
	defer open.close()
	for n := range webSockets {
		conn, err := openWebSocket(ctx, st)
		if err != nil {
			return fmt.Errorf("WebSocket %d: %w", n+1, err)
		}
		open.conns = append(open.conns, conn)
	}
	after, err := settledMB()
	if err != nil {
		return err
	}

	for n, conn := range open.conns {
		if err := echo(conn); err != nil {
			return fmt.Errorf("WebSocket %d after its pause: %w", n+1, err)
		}
	}
	each := (after - before) * 1e6 / 1024 / webSockets
	r.add(st.name, key{"websocket", "RSS a connection", "KiB", median}, each)
	o.log("  %s: RSS %.1f MB, with %d WebSockets %.1f MB: %.1f KiB each", st.name, before, webSockets, after, each)
	return nil
}

func openWebSocket(ctx context.Context, st *stage) (net.Conn, error) {
	host := st.certs.hosts[0]
	d := tls.Dialer{NetDialer: &net.Dialer{Timeout: attemptDeadline}, Config: st.certs.clientConfig(host)}
	conn, err := d.DialContext(ctx, "tcp", st.addr)
	if err != nil {
		return nil, err
	}

	if err := upgrade(conn, host); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

func upgrade(conn net.Conn, host string) error {
	if err := conn.SetDeadline(time.Now().Add(attemptDeadline)); err != nil {
		return err
	}
	if _, err := fmt.Fprintf(conn, upgradeRequest, host); err != nil {
		return err
	}

	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	_ = res.Body.Close() // a 101 has none
	if res.StatusCode != http.StatusSwitchingProtocols {
		return fmt.Errorf("status %d", res.StatusCode)
	}
	return echo(conn)
}

// echo sends a short message and reads it back. The proxy does not look at frames, so it has none.
func echo(conn net.Conn) error {
	if err := conn.SetDeadline(time.Now().Add(attemptDeadline)); err != nil {
		return err
	}

	message := make([]byte, originBytes)
	if _, err := conn.Write(message); err != nil {
		return err
	}
	_, err := io.ReadFull(conn, message)
	return err
}
