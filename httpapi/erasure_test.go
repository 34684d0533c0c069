package httpapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/durablekeystest"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

const erasurePath = durablePath + "/durable-erasure"

func TestErasureIsConfirmedOnlyByAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ownName := path.Base(durablePath)
		nodes := durablekeystest.Eraser{{Node: "n1", IsConfirmed: true, SetAside: []string{"/data/store.set-aside"}}, {Node: "n2", Percent: 40}}
		nodes[0].Lost = []string{"another-data", "unknown-7", ownName}
		a := newAPI(t, func(c *httpapi.Config) { c.Eraser = nodes })

		first := want[client.Erasure](t, a.do(http.MethodPost, erasurePath, ""), 200)
		if first.Confirmed || !first.Nodes[0].Confirmed || first.Nodes[1].Percent != 40 {
			t.Errorf("while a node works, the erasure is %+v", first)
		}

		var kinds []string
		for _, place := range first.Remaining {
			kinds = append(kinds, place.Kind+place.Name)
		}
		wanted := []string{"set_aside/data/store.set-aside", "lost_keyspaceunknown-7", "lost_keyspace" + ownName, "backups", "logs", "other_keys", "removed_nodes"}
		if !slices.Equal(kinds, wanted) {
			t.Errorf("the remaining places are %q", kinds)
		}

		nodes[1].IsConfirmed = true
		if next := want[client.Erasure](t, a.do(http.MethodPost, erasurePath+"?id="+first.ID, ""), 200); !next.Confirmed || next.ID != first.ID {
			t.Errorf("the erasure %s goes on as %+v", first.ID, next)
		}
		if other := want[client.Erasure](t, a.do(http.MethodPost, erasurePath, ""), 200); other.ID == first.ID {
			t.Error("a new erasure has the ID of the last one")
		}
	})
}

// namedEraser keeps the keys of its last erasure.
type namedEraser struct {
	durablekeystest.Eraser
	keys durablekeys.ErasedKeys
}

func (e *namedEraser) Force(_ context.Context, _ string, keys durablekeys.ErasedKeys) ([]durablekeys.NodeErasure, error) {
	e.keys = keys
	return e.Eraser, nil
}

func TestAnErasureNamesKeysOfItsOwnGroup(t *testing.T) {
	eraser, trail := &namedEraser{}, &httpapitest.Audit{}
	a := newAPI(t, func(c *httpapi.Config) { c.Eraser, c.Audit = eraser, trail })

	want[client.Erasure](t, a.do(http.MethodPost, "/v1/keyspaces/gone-data/durable-erasure", `{"keysBase64": ["YW5uYQ==", "/w=="]}`), 200)
	if got := fmt.Sprintf("%q", eraser.keys); got != `{"gone" ["anna" "\xff"]}` {
		t.Errorf("the erasure has named %s", got)
	}
	records, err := trail.List(t.Context(), client.AuditQuery{})
	must(t, err)
	if text, _ := json.Marshal(records); strings.Contains(string(text), "anna") || strings.Contains(string(text), "YW5uYQ") {
		t.Errorf("the trail has %s", text)
	}

	for _, keys := range []string{`""`, `"?"`, strings.Repeat(`"YQ==",`, 256) + `"YQ=="`} {
		problem(t, a.do(http.MethodPost, erasurePath, `{"keysBase64": [`+keys+`]}`), 422, fsm.Invalid)
	}
}

// `set-aside list` never shows the files of a damaged store, so it must not be the way to check them.
func TestErasureNamesADamagedStore(t *testing.T) {
	nodes := durablekeystest.Eraser{{Node: "n1", IsConfirmed: true, SetAside: []string{"/data/store.damaged-1"}}}
	a := newAPI(t, func(c *httpapi.Config) { c.Eraser = nodes })

	place := want[client.Erasure](t, a.do(http.MethodPost, erasurePath, ""), 200).Remaining[0]
	if !strings.Contains(place.Description, "damaged store in /data/store.damaged-1 on node n1, with old values of all keyspaces") {
		t.Errorf("the first remaining place is %+v", place)
	}
}

func TestErasureIsCheckedAndAudited(t *testing.T) {
	trail := &httpapitest.Audit{}
	a := newAPI(t, func(c *httpapi.Config) { c.Audit = trail })
	want[client.Erasure](t, a.do(http.MethodPost, erasurePath, ""), 200)

	records, err := trail.List(t.Context(), client.AuditQuery{})
	must(t, err)
	if len(records.Items) != 1 || records.Items[0].Client.Route != "erase-durable-values" {
		t.Errorf("the trail has %+v", records.Items)
	}

	problem(t, a.do(http.MethodPost, erasurePath+"?id=1", ""), 422, fsm.Invalid)
	a.cluster.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "carts", Shards: 1}})
	problem(t, a.do(http.MethodPost, "/v1/keyspaces/carts/durable-erasure", ""), 422, fsm.Invalid)
	problem(t, a.do(http.MethodPost, "/v1/keyspaces/nothing/durable-erasure", ""), 404, fsm.NotFound)
}

func TestFindErasedKeys(t *testing.T) {
	const at, anna, binary, ben = durablePath + "/durable-erased-keys", "YW5uYQ==", "/w==", "YmVu"
	trail := &httpapitest.Audit{}
	a := newAPI(t, func(c *httpapi.Config) { c.Audit = trail })
	a.cluster.Group("lots", &fsm.Service{Hosts: []string{"lots.test"}, RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}})
	erase := func(key string) {
		data, _ := a.cluster.State().DurableData("lots")
		a.cluster.Must(fsm.RecordErasures{Group: "lots", Keyspace: data.ID, Hashes: []string{a.cluster.State().ErasureHash("lots", key)}})
	}
	wantErased := func(at, period string, erased ...string) {
		t.Helper()
		body := fmt.Sprintf(`{"keysBase64": [%q, %q, %q]%s}`, anna, binary, ben, period)
		if got := want[client.ErasedKeys](t, a.do(http.MethodPost, at, body), 200); !got.Complete || got.KeysBase64 == nil || !slices.Equal(got.KeysBase64, erased) {
			t.Errorf("got %+v, want %q", got, erased)
		}
	}

	wantErased(at, "")
	a.cluster.Must(fsm.InitErasures{Secret: "secret"})
	erase("anna")
	saved := a.cluster.State()
	erase("\xff")

	wantErased(at, "", anna, binary)
	wantErased(at, fmt.Sprintf(`, "after": %q, "afterIndex": %d`, saved.Time().Format(time.RFC3339Nano), saved.Index()), binary)
	wantErased("/v1/keyspaces/gone-data/durable-erased-keys", "")

	records, err := trail.List(t.Context(), client.AuditQuery{})
	must(t, err)
	if text, _ := json.Marshal(records); len(records.Items) == 0 || strings.Contains(string(text), "anna") || strings.Contains(string(text), anna) {
		t.Errorf("the trail has %s", text)
	}

	for _, keys := range []string{"", `"?"`, strings.Repeat(`"YQ==",`, 256) + `"YQ=="`} {
		problem(t, a.do(http.MethodPost, at, `{"keysBase64": [`+keys+`]}`), 422, fsm.Invalid)
	}
	problem(t, a.do(http.MethodPost, "/v1/keyspaces/carts/durable-erased-keys", `{"keysBase64": ["YQ=="]}`), 422, fsm.Invalid)
}
