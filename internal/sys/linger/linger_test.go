package linger_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/linger"
)

// size is more than the buffers of a socket hold.
const size = 24 << 20

func refuse(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no", http.StatusForbidden) }

// countAfterFlush begins its response before it reads the body.
func countAfterFlush(w http.ResponseWriter, r *http.Request) {
	_ = http.NewResponseController(w).Flush()
	n, _ := io.Copy(io.Discard, r.Body)
	fmt.Fprintln(w, n)
}

func serve(t *testing.T, h http.Handler) *httptest.Server {
	s := httptest.NewServer(linger.Handler(h))
	t.Cleanup(s.Close)
	return s
}

func proxyTo(t *testing.T, h http.HandlerFunc) http.Handler {
	target, err := url.Parse(serve(t, h).URL)
	must(t, err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.FlushInterval = -1
	return proxy
}

func TestAClientThatReadsLastGetsItsResponse(t *testing.T) {
	zeros := string(make([]byte, size))
	requests := map[string]string{
		"length": fmt.Sprintf("Content-Length: %d\r\n\r\n%s", size, zeros),
		"chunks": fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", size, zeros),
	}
	for _, c := range []struct {
		name    string
		handler http.Handler
		want    string
	}{
		{"refusal", http.HandlerFunc(refuse), "403 no"},
		{"early response", http.HandlerFunc(countAfterFlush), fmt.Sprint("200 ", size)},
		{"early response through a proxy", proxyTo(t, countAfterFlush), fmt.Sprint("200 ", size)},
	} {
		for framing, request := range requests {
			t.Run(c.name+"/"+framing, func(t *testing.T) {
				conn, err := net.Dial("tcp", serve(t, c.handler).Listener.Addr().String())
				must(t, err)
				defer conn.Close()
				must(t, conn.SetDeadline(time.Now().Add(time.Minute)))

				_, err = io.WriteString(conn, "PUT / HTTP/1.1\r\nHost: a.test\r\n"+request)
				must(t, err)
				response, err := http.ReadResponse(bufio.NewReader(conn), nil)
				must(t, err)
				body, err := io.ReadAll(response.Body)
				must(t, err)

				if got := fmt.Sprint(response.StatusCode, " ", strings.TrimSpace(string(body))); got != c.want {
					t.Errorf("got %q, want %q", got, c.want)
				}
			})
		}
	}
}

func TestNothingAfterAMalformedTrailerIsARequest(t *testing.T) {
	const requests = "PUT / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\nbad\r\n" +
		"GET /second HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n"

	for name, handler := range map[string]http.HandlerFunc{"unread": refuse, "read": countAfterFlush} {
		t.Run(name, func(t *testing.T) {
			conn, err := net.Dial("tcp", serve(t, handler).Listener.Addr().String())
			must(t, err)
			defer conn.Close()
			must(t, conn.SetDeadline(time.Now().Add(time.Minute)))

			_, err = io.WriteString(conn, requests)
			must(t, err)
			responses, err := io.ReadAll(conn)
			must(t, err)
			if strings.Count(string(responses), "HTTP/1.1 ") != 1 {
				t.Errorf("got %q", responses)
			}
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
