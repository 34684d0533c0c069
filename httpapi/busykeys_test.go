package httpapi_test

import (
	"net/http"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/client"
)

func TestBusiestDurableKeys(t *testing.T) {
	a := newAPI(t)
	byTurns, byWaiting := client.BusyKey{Key: "alice", Turns: 900}, client.BusyKey{Key: "\uFFFD", KeyBase64: "/w==", Turns: 5, WaitedSeconds: 2, Queued: 3}
	for query, keys := range map[string][]client.BusyKey{"": {byTurns, byWaiting}, "?by=waiting&limit=1": {byWaiting}, "?prefix=%FF": {byWaiting}} {
		got := want[client.BusyKeys](t, a.do(http.MethodGet, durablePath+"/durable-busiest"+query, ""), 200)
		if !slices.Equal(got.Keys, keys) || !slices.Equal(got.MissingNodes, []string{"n3"}) {
			t.Errorf("%q ranks %+v", query, got)
		}
	}
}
