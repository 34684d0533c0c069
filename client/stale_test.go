package client_test

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// aged gives a response the age of a node that lost the cluster 11 seconds ago.
func aged(respond func(http.ResponseWriter)) func(http.ResponseWriter) {
	return func(w http.ResponseWriter) {
		w.Header().Set(client.HeaderStale, "11000")
		respond(w)
	}
}

func streams(id, eventType string) func(http.ResponseWriter) {
	return func(w http.ResponseWriter) {
		_, _ = fmt.Fprintf(w, "id: %s\nevent: %s\ndata: {\"id\":%[1]q,\"type\":%[2]q}\n\n", id, eventType)
	}
}

// lostNode is not ready, and gives one response to all other requests.
func lostNode(t *testing.T, respond func(http.ResponseWriter)) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/readyz" {
			fails(http.StatusServiceUnavailable, fsm.Unavailable)(w)
			return
		}
		respond(w)
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func firstEvents(t *testing.T, c *client.Client, count int) (types []string) {
	for e, err := range c.Events(t.Context(), "") {
		must(t, err)
		types = append(types, e.Type)
		if len(types) == count {
			break
		}
	}
	return types
}

func TestEventsLeaveANodeThatLostTheCluster(t *testing.T) {
	lost := lostNode(t, streams("5.1", client.EventStale))
	alsoLost := lostNode(t, aged(streams("5.1", client.EventStale)))
	good := newNode(t, ok("ready"), streams("6.1", "group.scaled"))

	got := firstEvents(t, connect(t, lost, alsoLost, good.URL), 2)
	if !slices.Equal(got, []string{client.EventStale, "group.scaled"}) {
		t.Errorf("events %v", got)
	}
}

func TestEventsReportAnOutageOnce(t *testing.T) {
	stale := streams("5.1", client.EventStale)
	only := newNode(t, stale, aged(stale), aged(stale), streams("6.1", "group.scaled"), stale)

	got := firstEvents(t, connect(t, only.URL), 3)
	if !slices.Equal(got, []string{client.EventStale, "group.scaled", client.EventStale}) {
		t.Errorf("events %v", got)
	}
}

func TestABlockingReadLeavesANodeThatLostTheCluster(t *testing.T) {
	good := newNode(t, ok("ready"), view(7, 10))
	c := connect(t, lostNode(t, aged(view(5, 9))), good.URL)

	var got []uint64
	for _, opts := range [][]client.Option{nil, nil, {client.WithIndex(5, time.Minute)}} {
		v, err := c.Service(t.Context(), "web", opts...)
		must(t, err)
		got = append(got, v.Index)
	}
	if !slices.Equal(got, []uint64{5, 5, 7}) {
		t.Errorf("indexes %v: plain reads should stay, and the blocking one should move", got)
	}
}

// slowNodes wait as long as a read asks, except the node "dies", which fails after 40 s. They refuse wait without index.
type slowNodes struct{}

func (slowNodes) RoundTrip(r *http.Request) (*http.Response, error) {
	query := r.URL.Query()
	if query.Has("wait") && !query.Has("index") {
		return nil, errors.New("wait is not a known parameter")
	}

	wait, err := time.ParseDuration(cmp.Or(query.Get("wait"), "0"))
	if strings.HasPrefix(r.Host, "dies") {
		wait, err = 40*time.Second, http.ErrServerClosed
	}

	select {
	case <-time.After(wait):
	case <-r.Context().Done():
	}
	if err := cmp.Or(err, r.Context().Err()); err != nil {
		return nil, err
	}

	w := httptest.NewRecorder()
	view(5, 9)(w)
	return w.Result(), nil
}

func TestABlockingReadSurvivesALateFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := client.New(client.Config{Endpoints: []string{"dies:7700", "lives:7700"}, HTTP: &http.Client{Transport: slowNodes{}}})
		must(t, err)

		_, err = c.Service(t.Context(), "web", client.WithIndex(5, 50*time.Second))
		must(t, err)
	})
}

// An upload, a backtest and an audit's verification also take long, but their routes refuse the parameter wait.
func TestALongCallIsRepeatedUnchanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := client.New(client.Config{Endpoints: []string{"dies:7700", "lives:7700"}, HTTP: &http.Client{Transport: slowNodes{}}})
		must(t, err)

		_, err = c.VerifyAudit(t.Context())
		must(t, err)
	})
}
