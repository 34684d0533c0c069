package proxy_test

import (
	"io"
	"net/http"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/durablekeys"
	"github.com/pacelinehq/paceline/routing/internal/budget"
)

// stream opens an event stream.
func (f *listenFleet) stream(t *testing.T, transport *http.Transport, cookies ...*http.Cookie) (*http.Response, *fakeListener) {
	t.Helper()
	r, _ := http.NewRequestWithContext(t.Context(), "GET", "http://"+f.addr+"/lots/a", nil)
	r.Header.Set("Accept", "text/event-stream")
	for _, c := range cookies {
		r.AddCookie(c)
	}

	response, err := transport.RoundTrip(r)
	must(t, err)
	t.Cleanup(func() { _ = response.Body.Close() })
	return response, <-f.opened
}

func TestIdleListenersAreNoDemandAndTakeOnlyTheirConnections(t *testing.T) {
	f := newListenFleet(t, fsm.Service{})
	h2 := &http.Transport{Protocols: &http.Protocols{}}
	h2.Protocols.SetUnencryptedHTTP2(true)

	socket, _ := f.connect(t)
	first, _ := f.stream(t, &http.Transport{})
	second, _ := f.stream(t, h2)
	third, _ := f.stream(t, h2)
	if used, busy := f.p.Used(), f.p.UnderWay(); used.Files != 3 || busy.Requests+busy.Instances != 0 {
		t.Errorf("they take %+v, and %+v is under way", used, busy)
	}

	_ = socket.CloseNow()
	for _, response := range []*http.Response{first, second, third} {
		_ = response.Body.Close()
	}
	eventually(t, "the budget is free", func() bool {
		h2.CloseIdleConnections()
		return f.p.Used() == budget.Cost{}
	})
}

func TestAListenerRenewsItsSessionAsAnyStreamDoes(t *testing.T) {
	f := newListenFleet(t, fsm.Service{Stickiness: fsm.Stickiness{Strategy: fsm.StickyShared}})
	page := f.ask(getOf("/lots/a"))
	response, _ := f.stream(t, &http.Transport{}, page.Cookies()...)

	isRenewed := func(c *http.Cookie) bool { return c.Name == "paceline" && c.MaxAge > 0 }
	if !slices.ContainsFunc(response.Cookies(), isRenewed) {
		t.Errorf("the page has set %v, and the stream %v", page.Cookies(), response.Cookies())
	}
}

func TestAConnectionEndsBeforeItsKeyLearnsOfThat(t *testing.T) {
	f := newListenFleet(t, fsm.Service{})
	c := f.begin(getOf("/lots/a", "Accept: text/event-stream"))
	l := <-f.opened
	l.ended <- "" // End now waits, as in an outage

	l.to.Close(durablekeys.Lost)
	if _, err := io.ReadAll(c.r); err != nil {
		t.Error(err)
	}
	<-l.ended
}
