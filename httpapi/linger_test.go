package httpapi_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// Many clients write their whole body before they read. A pipe holds nothing, so such a client fails unless the
// server reads on.
func TestARefusedBodyGetsItsResponse(t *testing.T) {
	const size = 2 << 20
	length := fmt.Sprint("Content-Length: ", size)
	for name, c := range map[string]struct {
		path, before, after string
		headers             []string
		want                int
	}{
		"by its length": {"/v1/groups/web", "", "", []string{length, asAdmin}, 413},
		"last request":  {"/v1/groups/web", "", "", []string{length, asAdmin, "Connection: close"}, 413},
		"in chunks":     {"/v1/groups/web", fmt.Sprintf("%x\r\n", size), "\r\n0\r\n\r\n", []string{"Transfer-Encoding: chunked", asAdmin}, 413},
		"no token":      {"/v1/groups/web", "", "", []string{length}, 401},
		"no route":      {"/v1/nothing", "", "", []string{length, asAdmin}, 404},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, dial := overPipes(t, func(c *httpapi.Config) { c.TokenFile = tokenFile(t, goodTokens) })
				l := dial()
				l.ask("PUT", c.path, append(c.headers, "Content-Type: application/json")...)

				sent := make(chan error, 1)
				go func() { // a socket would hold the response meanwhile
					_, err := io.WriteString(l.conn, c.before+string(make([]byte, size))+c.after)
					sent <- err
				}()
				if got := l.status(); got != c.want {
					t.Errorf("got %d", got)
				}
				must(t, <-sent)
			})
		})
	}
}

func TestDiscardingABodyIsBounded(t *testing.T) {
	for name, c := range map[string]struct {
		piece       int
		pause, want time.Duration
	}{
		"a client that stops":    {1, time.Minute, 3 * time.Second},
		"a client that trickles": {1, time.Second, 32 * time.Second},
		"a fast client":          {1 << 20, time.Millisecond, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := piped(t, newAPI(t))
				l.ask("PUT", "/v1/groups/web", "Content-Type: application/json", "Content-Length: 99999999999")
				l.status()
				must(t, l.conn.SetReadDeadline(time.Now().Add(c.want))) // of the bubble

				go func() {
					for piece := make([]byte, c.piece); ; {
						_, _ = l.conn.Write(piece)
						select {
						case <-time.After(c.pause):
						case <-t.Context().Done():
							return
						}
					}
				}()
				if _, err := l.r.ReadByte(); err != io.EOF {
					t.Errorf("the connection is still open: %v", err)
				}
			})
		})
	}
}

func TestARefusedUploadIsNotAskedForAndDelaysNoShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t)
		l := piped(t, a)
		l.ask("PUT", "/v1/groups/web", "Content-Type: application/json", "Content-Length: 9999999", "Expect: 100-continue")
		if got := l.status(); got != http.StatusRequestEntityTooLarge {
			t.Errorf("got %d", got)
		}

		go func() {
			for t.Context().Err() == nil {
				_, _ = io.WriteString(l.conn, "x")
				select {
				case <-time.After(time.Second):
				case <-t.Context().Done():
				}
			}
		}()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second) // of the bubble
		defer cancel()
		must(t, a.server.Shutdown(ctx))
	})
}

// socketBuffer keeps the kernel from holding an upload that the server does not read.
const socketBuffer = 128 << 10

// smallBuffers gives each connection a receive buffer of socketBuffer.
type smallBuffers struct{ *net.TCPListener }

func (l smallBuffers) Accept() (net.Conn, error) {
	conn, err := l.AcceptTCP()
	if err != nil {
		return nil, err
	}
	return conn, conn.SetReadBuffer(socketBuffer)
}

// uploadThenRead sends 10 MiB in chunks, which is more than any JSON body may have, and only then reads the response.
func uploadThenRead(t *testing.T, addr, method, path string, headers ...string) int {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	must(t, err)
	defer conn.Close()
	must(t, conn.(*net.TCPConn).SetWriteBuffer(socketBuffer))
	must(t, conn.SetDeadline(time.Now().Add(patience)))

	l := &line{t, conn, bufio.NewReader(conn)}
	l.ask(method, path, append(headers, "Transfer-Encoding: chunked")...)
	chunk := fmt.Appendf(nil, "%x\r\n%s\r\n", 1<<20, make([]byte, 1<<20))
	for range 10 {
		_, err := conn.Write(chunk)
		must(t, err)
	}
	_, err = io.WriteString(conn, "0\r\n\r\n")
	must(t, err)

	return l.status()
}

func TestEveryRouteRespondsToALargeUpload(t *testing.T) {
	tier.Require(t, tier.CI)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	configure := func(c *httpapi.Config) {
		c.TokenFile = tokenFile(t, goodTokens)
		c.Secrets = recoverableSecrets{}
	}
	serveOn(t, newAPI(t, configure), smallBuffers{l.(*net.TCPListener)})
	addr := l.Addr().String()

	for _, r := range httpapi.Routes() {
		if r.Method == http.MethodGet {
			continue
		}
		t.Run(r.ID, func(t *testing.T) {
			path := none.Replace(r.Path)
			if got := uploadThenRead(t, addr, r.Method, path); got != http.StatusUnauthorized {
				t.Errorf("without a token: got %d", got)
			}

			// The other routes have a limit of their own, look for their resource first, or ignore a body.
			got := uploadThenRead(t, addr, r.Method, path, asAdmin)
			readsJSONFirst := r.Body != nil && r.ID != "import-keys"
			if readsJSONFirst && got != http.StatusRequestEntityTooLarge {
				t.Errorf("with a token: got %d", got)
			}
		})
	}

	t.Run("a success that ignores its body", func(t *testing.T) {
		for _, path := range []string{"/v1/groups", "/openapi.json"} {
			if got := uploadThenRead(t, addr, "GET", path, asAdmin); got != http.StatusOK {
				t.Errorf("%s: got %d", path, got)
			}
		}
	})
	t.Run("a client that does not wait for 100 Continue", func(t *testing.T) {
		if got := uploadThenRead(t, addr, "PUT", "/v1/groups/web", "Expect: 100-continue"); got != http.StatusUnauthorized {
			t.Errorf("got %d", got)
		}
	})
}
