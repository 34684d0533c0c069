package proxy_test

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/pacelinehq/paceline/fsm"
)

// HTTP/2 sends each cookie as a field of its own, and an instance gets them as one.
func TestCookiesOverHTTP2CountOnlyByTheirSize(t *testing.T) {
	const cookies = 1000
	f := newFleet(t, fsm.Service{})
	heads := f.heads("i1")

	fields := []string{":method", "GET", ":scheme", "http", ":path", "/", ":authority", "a.test"}
	for n := range cookies {
		fields = append(fields, "cookie", fmt.Sprintf("c%d=v", n))
	}
	fr, head := h2frames(t, f)
	head(true, fields...)

	if got := outcome(t, fr); got != "200" {
		t.Fatalf("got %s", got)
	}
	if got := strings.Count(<-heads, "=v"); got != cookies {
		t.Errorf("the instance has got %d cookies", got)
	}
}

func TestAnUrgentStreamDoesNotStarveAnother(t *testing.T) {
	const urgent, other, firstWindow = 1, 3, 65535
	f := newFleet(t, fsm.Service{})
	f.handler("i1", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 1<<20)) })

	fr, head := h2frames(t, f)
	must(t, fr.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1 << 20}))
	head(true, ":method", "GET", ":scheme", "http", ":path", "/", ":authority", "a.test", "priority", "u=0")
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	for _, field := range [][2]string{{":method", "GET"}, {":scheme", "http"}, {":path", "/"}, {":authority", "a.test"}, {"priority", "u=7"}} {
		must(t, encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1], Sensitive: true}))
	}
	must(t, fr.WriteHeaders(http2.HeadersFrameParam{StreamID: other, BlockFragment: block.Bytes(), EndHeaders: true, EndStream: true}))

	// Both responses begin, and use up the connection's window.
	received, begun := map[uint32]int{}, 0
	read := func() {
		frame, err := fr.ReadFrame()
		must(t, err)
		switch frame := frame.(type) {
		case *http2.MetaHeadersFrame:
			begun++
		case *http2.DataFrame:
			received[frame.StreamID] += len(frame.Data())
		}
	}
	for begun < 2 || received[urgent]+received[other] < firstWindow {
		read()
	}

	// From now on, the two compete for each byte.
	clear(received)
	for granted := 1; received[other] < 100; granted++ {
		if granted > 10_000 {
			t.Fatalf("the urgent stream has got %d bytes, and the other %d", received[urgent], received[other])
		}
		must(t, fr.WriteWindowUpdate(0, 1))
		for received[urgent]+received[other] < granted {
			read()
		}
	}
}
