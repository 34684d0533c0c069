package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"
)

// listenerWith returns a listener that has got some frames, the first at 10 ms, and each further one step later.
func listenerWith(t *testing.T, step time.Duration, frames ...string) *listener {
	l := &listener{}
	for n, frame := range frames {
		got, err := parseArrival([]byte(frame), time.UnixMilli(10).Add(time.Duration(n)*step))
		if err != nil {
			t.Fatal(err)
		}
		l.arrivals = append(l.arrivals, got)
	}
	return l
}

func TestRoomLedger(t *testing.T) {
	for name, c := range map[string]struct {
		first, second []string
		closed        error
		want          string
	}{
		"posts overtake each other": {first: []string{"1 1", "2 0"}, second: []string{"1 1", "2 0"}},
		"the last post is missing":  {first: []string{"1 0"}, second: []string{"1 0", "2 1"}, want: errBehind.Error()},
		"a gap":                     {first: []string{"1 0"}, second: []string{"2 1"}, want: "number 2 after 0"},
		"a repeated frame":          {first: []string{"1 0", "2 1"}, second: []string{"1 0", "1 0"}, want: "number 1 after 1"},
		"a repeated turn":           {first: []string{"1 0", "2 0"}, second: []string{"1 0", "2 0"}, want: "taken effect twice"},
		"two orders":                {first: []string{"1 0", "2 1"}, second: []string{"1 1", "2 0"}, want: "at another"},
		"an unknown post":           {first: []string{"1 0", "2 2"}, want: "nobody has sent"},
		"a closed listener":         {first: []string{"1 0", "2 1"}, second: []string{"1 0", "2 1"}, closed: io.EOF, want: "was closed"},
	} {
		room := &roomLedger{sent: make([]time.Time, 2), listeners: []*listener{listenerWith(t, 0, c.first...), listenerWith(t, 0, c.second...)}}
		room.listeners[1].err = c.closed

		err := room.check()
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestTheSlowestListenerDecidesDelaysAndPauses(t *testing.T) {
	const milli = time.Millisecond
	at := time.UnixMilli
	room := &roomLedger{
		sent:      []time.Time{at(1), at(2)},
		listeners: []*listener{listenerWith(t, 30*milli, "1 1", "2 0"), listenerWith(t, 5*milli, "1 1", "2 0")},
	}

	if got, want := room.delays(), []time.Duration{39 * milli, 8 * milli}; !slices.Equal(got, want) {
		t.Errorf("got the delays %v, want %v", got, want)
	}
	if before, after := room.longestPause(at(0), at(20)), room.longestPause(at(20), at(50)); before != 5*milli || after != 30*milli {
		t.Errorf("got pauses of %s and %s, want 5ms and 30ms", before, after)
	}
}

func TestChatWithTurns(t *testing.T) {
	older := strings.Repeat(`"b",`, keptPosts-1)
	for _, c := range []struct{ turn, want string }{
		{`{"kind":"open","values":{"count":7,"posts":["a","b"]}}`, `{"text":"7 a\nb"}`},
		{`{"kind":"close","values":{}}`, `{}`},
		{
			`{"kind":"frame","text":"c","values":{"count":70,"posts":["a",` + strings.TrimSuffix(older, ",") + `]}}`,
			`{"publish":[{"text":"71 c"}],"values":{"count":71,"posts":[` + older + `"c"]}}`,
		},
	} {
		res := httptest.NewRecorder()
		serveTurns(replyInChat).ServeHTTP(res, httptest.NewRequest(http.MethodPost, "/", strings.NewReader(c.turn)))
		if got := strings.TrimSpace(res.Body.String()); got != c.want {
			t.Errorf("%s: got %s, want %s", c.turn, got, c.want)
		}
	}
}
