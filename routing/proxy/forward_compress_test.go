package proxy_test

import (
	"bufio"
	"compress/gzip"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/pacelinehq/paceline/fsm"
)

// decoded returns the body of a response without its coding.
func decoded(t *testing.T, resp *http.Response) io.Reader {
	t.Helper()
	switch resp.Header.Get("Content-Encoding") {
	case "gzip":
		r, err := gzip.NewReader(resp.Body)
		must(t, err)
		return r
	case "zstd":
		r, err := zstd.NewReader(resp.Body, zstd.WithDecoderConcurrency(1))
		must(t, err)
		t.Cleanup(r.Close)
		return r
	}
	return resp.Body
}

func numberedLines(size int) string {
	var b strings.Builder
	for k := 0; b.Len() < size; k++ {
		b.WriteString("line " + strconv.Itoa(k*k) + "\n")
	}
	return b.String()[:size]
}

func TestCompression(t *testing.T) {
	s, _ := newWebsite(t, fsm.Service{Compress: true})
	s.handler("i1", func(w http.ResponseWriter, r *http.Request) {
		size, _ := strconv.Atoi(r.URL.Path[1:])
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Header().Set("Content-Length", strconv.Itoa(size))
		w.Header().Set("Etag", `"v1"`)
		if name, value, has := strings.Cut(r.Header.Get("Respond"), "="); has {
			w.Header()[name] = strings.Fields(value)
		}
		_, _ = io.WriteString(w, numberedLines(size))
	})

	overBothProtocols(t, s.addr, func(t *testing.T, get func(string, ...string) *http.Response) {
		for _, c := range []struct {
			size                  int
			accept, respond, want string
		}{
			{1024, "gzip", "", "gzip"},
			{400_000, "gzip, deflate, br, zstd", "", "zstd"},
			{400_000, "zstd;q=0.5, GZIP ; q=0.6", "Content-Length=", "gzip"},
			{5000, "zstd", "Content-Type=image/svg+xml", "zstd"},
			{1023, "gzip", "", ""},
			{5000, "gzip;q=0, br", "", ""},
			{5000, "gzip", "Content-Type=image/png", ""},
			{5000, "gzip", "Content-Type=text/event-stream", ""},
			{5000, "gzip", "Content-Range=0-4999/9000", ""},
			{5000, "gzip", "Cache-Control=no-transform", ""},
			{5000, "gzip", "Content-Encoding=br", "br"},
		} {
			resp := get("/"+strconv.Itoa(c.size), "Accept-Encoding: "+c.accept, "Respond: "+c.respond)
			want := map[string]string{"Content-Encoding": c.want, "Etag": `"v1"`}
			if len(c.want) == len("gzip") {
				want["Etag"], want["Vary"] = `W/"v1"`, "Accept-Encoding"
			}
			wantFields(t, resp, want)

			if body, err := io.ReadAll(decoded(t, resp)); err != nil || string(body) != numberedLines(c.size) {
				t.Errorf("%+v: %d bytes, %v", c, len(body), err)
			}
		}
	})

	old := s.ask("GET /5000 HTTP/1.0\r\nAccept-Encoding: gzip\r\n\r\n")
	old.want(t, 200, numberedLines(5000))
	wantFields(t, old.Response, map[string]string{"Vary": "Accept-Encoding"})
	s.ask("HEAD /5000 HTTP/1.1\r\nHost: a.test\r\nAccept-Encoding: gzip\r\n\r\n").want(t, 200, "")
}

func TestResetContentIsNotCompressed(t *testing.T) {
	s, _ := newWebsite(t, fsm.Service{Compress: true})
	s.script("i1", answers("HTTP/1.1 205 Reset Content\r\nContent-Type: text/plain\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"))

	r := s.ask("GET / HTTP/1.1\r\nHost: a.test\r\nAccept-Encoding: gzip\r\n\r\n")
	r.want(t, http.StatusResetContent, "")
	wantFields(t, r.Response, map[string]string{"Content-Encoding": ""})
}

func TestTextWithoutRepeatsIsCompressed(t *testing.T) {
	var text strings.Builder
	for k := range 3000 {
		text.WriteString(strconv.Itoa(k+1) + "\n")
	}
	s, _ := newWebsite(t, fsm.Service{Compress: true})
	s.handler("i1", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain")
		_, _ = io.WriteString(w, text.String())
	})

	overBothProtocols(t, s.addr, func(t *testing.T, get func(string, ...string) *http.Response) {
		for _, coding := range []string{"gzip", "zstd"} {
			body, err := io.ReadAll(get("/", "Accept-Encoding: "+coding).Body)
			if err != nil || len(body) > text.Len()*2/3 {
				t.Errorf("%s: %d bytes became %d, %v", coding, text.Len(), len(body), err)
			}
		}
	})
}

func TestCompressedStreamFlowsAndBreaksOff(t *testing.T) {
	s, _ := newWebsite(t, fsm.Service{Compress: true})
	seen := make(chan bool)
	s.script("i1", func(c *rawConn) {
		c.head()
		c.say("HTTP/1.1 200 OK\r\nContent-Type: application/x-ndjson\r\nTransfer-Encoding: chunked\r\n\r\n3\r\n{}\n\r\n")
		select {
		case <-seen:
		case <-c.over:
		}
	})

	overBothProtocols(t, s.addr, func(t *testing.T, get func(string, ...string) *http.Response) {
		for _, coding := range []string{"gzip", "zstd"} {
			resp := get("/", "Accept-Encoding: "+coding)
			wantFields(t, resp, map[string]string{"Content-Encoding": coding})

			body := bufio.NewReader(decoded(t, resp))
			if line, err := body.ReadString('\n'); line != "{}\n" {
				t.Fatalf("%s: %q, %v", coding, line, err)
			}
			seen <- true
			if _, err := io.ReadAll(body); err == nil {
				t.Errorf("%s: a part looks like the whole", coding)
			}
		}
	})
}
