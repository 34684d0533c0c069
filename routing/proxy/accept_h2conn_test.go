package proxy_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/pacelinehq/paceline/routing/proxy"
)

// frames is a client of HTTP/2 that costs little, and sees each TLS record.
type frames struct {
	*client
	fr      *http2.Framer
	stream  uint32
	block   bytes.Buffer
	encoder *hpack.Encoder
}

// dialFrames connects to the HTTPS listener, and waits until the settings are acknowledged.
func (s *site) dialFrames(settings ...http2.Setting) *frames {
	c := &frames{client: s.dialTLS("a.test", "h2"), stream: 1}
	c.fr, c.encoder = http2.NewFramer(c, c.r), hpack.NewEncoder(&c.block)
	c.fr.SetReuseFrames()
	c.send(http2.ClientPreface)
	must(c.t, c.fr.WriteSettings(settings...))
	must(c.t, c.fr.WriteWindowUpdate(0, 1<<30))
	c.await(http2.FrameSettings, http2.FlagSettingsAck)
	must(c.t, c.fr.WriteSettingsAck())
	must(c.t, c.fr.WritePing(false, [8]byte{}))
	c.await(http2.FramePing, http2.FlagPingAck)
	return c
}

// await reads up to a frame of a type that has some flags.
func (c *frames) await(kind http2.FrameType, flags http2.Flags) {
	for {
		f, err := c.fr.ReadFrame()
		if err != nil {
			c.t.Fatalf("no %v frame: %v", kind, err)
		}
		if h := f.Header(); h.Type == kind && h.Flags.Has(flags) {
			return
		}
	}
}

func (c *frames) get() { c.getWith("user-agent", "test") }

func (c *frames) getWith(name, value string) {
	c.block.Reset()
	for _, f := range [][2]string{{":method", "GET"}, {":scheme", "https"}, {":path", "/"}, {":authority", "a.test"}, {name, value}} {
		_ = c.encoder.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]})
	}
	err := c.fr.WriteHeaders(http2.HeadersFrameParam{StreamID: c.stream, BlockFragment: c.block.Bytes(), EndHeaders: true, EndStream: true})
	if err != nil {
		c.t.Fatal(err)
	}
	c.stream += 2
}

// record returns the next TLS record: a read never returns more than one.
func (c *client) record() string {
	b := make([]byte, 1<<15)
	n, err := c.Conn.Read(b)
	must(c.t, err)
	return string(b[:n])
}

func responseOf(body string) string {
	return fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nDate: Thu, 01 Jan 2026 00:00:00 GMT\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
}

func TestSmallResponseIsOneRecord(t *testing.T) {
	body := strings.Repeat("x", 2000)
	s := newSite(t, secure("a.test"))
	s.script("i1", answers(responseOf(body)))

	h1 := s.dialTLS("a.test")
	h1.send(get)
	if got := h1.record(); got != responseOf(body) {
		t.Errorf("HTTP/1.1: the first record has %d bytes", len(got))
	}
}

// A client that opens its window only after the head gets the head, and then the body.
func TestHeadDoesNotWaitForAWindow(t *testing.T) {
	s := newSite(t, secure("a.test"))
	s.script("i1", answers(ok))
	c := s.dialFrames(http2.Setting{ID: http2.SettingInitialWindowSize})
	c.get()
	c.await(http2.FrameHeaders, 0)
	s.quiet()
	must(t, c.fr.WriteWindowUpdate(1, 100))
	c.await(http2.FrameData, http2.FlagDataEndStream)
}

// A small response has no deadline, but a client that never takes it loses its connection.
func TestAbandonedStream(t *testing.T) {
	s := newSite(t, secure("a.test"), withTiming(func(p *proxy.Proxy) { p.AbandonedAfter(100 * time.Millisecond) }))
	s.script("i1", answers(ok))
	c := &frames{client: s.dialTLS("a.test", "h2"), stream: 1}
	var b bytes.Buffer
	c.fr, c.encoder = http2.NewFramer(&b, nil), hpack.NewEncoder(&c.block)
	must(t, c.fr.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize}))
	c.get()
	_, _ = io.WriteString(c, http2.ClientPreface+b.String()) // on a starved machine, it may be closed already

	_, err := io.Copy(io.Discard, c)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("the connection is still open")
	}
}

func TestRepeatedFieldsOverHTTP2(t *testing.T) {
	s := newSite(t, secure("a.test"))
	s.script("i1", answers("HTTP/1.1 200 OK\r\nset-cookie: a=1\r\nX-Empty:\r\nX-B: b\r\nKeep-Alive: timeout=5\r\nSet-Cookie: c=2\r\nContent-Length: 2\r\n\r\nok"))
	s.overHTTPS(t, func(t *testing.T, get func(string, string) reply) {
		h := get("a.test", "/").Header
		h.Del("Date")
		want := http.Header{"Set-Cookie": {"a=1", "c=2"}, "X-Empty": {""}, "X-B": {"b"}, "Content-Length": {"2"}}
		if fmt.Sprint(h) != fmt.Sprint(want) {
			t.Errorf("got %v", h)
		}
	})
}
