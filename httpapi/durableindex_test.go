package httpapi_test

import (
	"net/http"
	"net/url"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func TestIndexEntriesInPages(t *testing.T) {
	a := newAPI(t)
	at := durablePath + "/index-entries?index=by-bidder&reverse=true&limit=1&prefix=" + url.QueryEscape(` ["carol"] `)
	first := want[client.List[client.IndexEntry]](t, a.do(http.MethodGet, at, ""), 200)
	rest := want[client.List[client.IndexEntry]](t, a.do(http.MethodGet, at+"&cursor="+first.Next, ""), 200)
	entries := []client.IndexEntry{
		{Index: "by-bidder", Key: "alice", At: `["carol",10]`, JSON: `{"bid":0.5}`},
		{Index: "by-bidder", Key: "alice", At: `["carol",9]`, JSON: `{"bid":9007199254740993}`},
	}
	if got := slices.Concat(first.Items, rest.Items); !slices.Equal(got, entries) || rest.Next != "" {
		t.Errorf("the pages are %+v and %+v", first, rest)
	}

	counted := want[client.IndexCount](t, a.do(http.MethodGet, durablePath+"/index-count?index=by-bidder&sum=bid", ""), 200)
	if counted.Count != 3 || counted.Sum != "9007199254740993.5" {
		t.Errorf("the count is %+v", counted)
	}
}

func TestIndexRoutesRefuseBadSelections(t *testing.T) {
	a := newAPI(t)
	otherCursor := want[client.List[client.DurableKey]](t, a.do(http.MethodGet, durablePath+"/durable-keys?limit=1", ""), 200).Next
	for _, query := range []string{
		"index=", "index=a%7Bb", "index=open&prefix=ann", `index=open&prefix=%5B%22ann`, "index=open&from=%5Bnull%5D", "index=open&before=%5B%22%FF%22%5D",
		"index=open&prefix=%5B1%5D&from=%5B2%5D", "index=open&cursor=" + otherCursor,
	} {
		problem(t, a.do(http.MethodGet, durablePath+"/index-entries?"+query, ""), 422, fsm.Invalid)
	}
	problem(t, a.do(http.MethodGet, "/v1/keyspaces/carts/durable-indexes", ""), 422, fsm.Invalid)
}
