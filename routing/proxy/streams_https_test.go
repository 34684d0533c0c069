package proxy_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// beginCall begins a call of gRPC on the HTTPS listener.
func (s *site) beginCall(path string, messages io.Reader) (*http.Response, error) {
	tr := &http.Transport{TLSClientConfig: clientConfig("a.test"), ForceAttemptHTTP2: true}
	s.t.Cleanup(tr.CloseIdleConnections)
	req, err := http.NewRequestWithContext(s.t.Context(), "POST", "https://"+s.p.HTTPSAddr()+path, messages)
	if err != nil {
		return nil, err
	}
	req.Host = "a.test"
	req.Header.Set("Content-Type", "application/grpc")
	return tr.RoundTrip(req)
}

// A call flows over HTTPS until its service turns internal. One that only sends has no response head by then.
func TestTurningInternalClosesCalls(t *testing.T) {
	web := secure("a.test")
	web.InstanceProtocol, web.Timeouts = fsm.InstanceH2C, h2cService().Timeouts
	s := newSite(t, web, withoutProbes())
	called := make(chan bool, 2)
	s.h2cHandler("i1", func(w http.ResponseWriter, r *http.Request) {
		called <- true
		for b, n := make([]byte, 1), 1; n > 0; {
			n, _ = r.Body.Read(b)
			if r.URL.Path == "/echo" {
				_, _ = w.Write(b[:n])
				w.(http.Flusher).Flush()
			}
		}
	})
	open := func() io.Reader {
		messages, send := io.Pipe()
		t.Cleanup(func() { _ = send.Close() })
		go func() { _, _ = io.WriteString(send, "a") }()
		return messages
	}

	echo, err := s.beginCall("/echo", open())
	must(t, err)
	defer echo.Body.Close()
	_, err = io.ReadFull(echo.Body, make([]byte, 1))
	must(t, err)

	ended, upload := make(chan error, 2), open()
	go func() {
		_, err := io.ReadAll(echo.Body)
		ended <- err
	}()
	go func() {
		resp, err := s.beginCall("/upload", upload)
		if err == nil {
			_ = resp.Body.Close()
		}
		ended <- err
	}()
	eventually(t, "both calls have arrived", func() bool { return len(called) == 2 })

	port, _ := tcpPort(t)
	s.service("web", internalService(port, ""))
	eventually(t, "both calls have ended", func() bool { return len(ended) == 2 })
	for range 2 {
		if <-ended == nil {
			t.Error("a call has ended as if it were whole")
		}
	}
	s.quiet()
	s.wantFailures("i1", 0)
}

// An event does not wait for the next one, and the stream ends with its client.
func TestEventStreamOverHTTPS(t *testing.T) {
	s := newSite(t, secure("a.test"))
	s.handler("i1", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		_, _ = io.WriteString(w, "data: a\n\n")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	})

	for _, rt := range roundTrippers {
		if rt.scheme != "https" {
			continue
		}
		tr := rt.transport()
		tr.TLSClientConfig.ServerName = "a.test"
		req, err := http.NewRequestWithContext(t.Context(), "GET", "https://"+s.p.HTTPSAddr(), nil)
		must(t, err)
		req.Host = "a.test"
		resp, err := (&http.Client{Transport: tr, Timeout: patience}).Do(req)
		must(t, err)
		_, err = io.ReadFull(resp.Body, make([]byte, len("data: a\n\n")))
		must(t, err)

		_ = resp.Body.Close()
		s.quiet()
		tr.CloseIdleConnections()
	}
}

func TestCookieIsSecureOverHTTPS(t *testing.T) {
	web := secure("a.test")
	web.Stickiness, web.HTTPS.AllowHTTP = fsm.Stickiness{Strategy: fsm.StickyHash}, true
	s := newSite(t, web)
	s.script("i1", answers(ok))

	s.overHTTPS(t, func(t *testing.T, get func(string, string) reply) {
		if cookie := get("a.test", "/").Header.Get("Set-Cookie"); !strings.HasSuffix(cookie, "; Secure") {
			t.Errorf("the cookie is %q", cookie)
		}
	})
	if cookie := dial(t, s.p.HTTPAddr()).ask(get).Header.Get("Set-Cookie"); cookie == "" || strings.Contains(cookie, "Secure") {
		t.Errorf("the cookie of plain HTTP is %q", cookie)
	}
}
