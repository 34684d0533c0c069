package httpapi_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/kindtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// contract is the OpenAPI document as its readers see it, with a validator that
// knows nothing of how it was made.
type contract struct {
	compiler *jsonschema.Compiler
	Paths    map[string]map[string]struct {
		Responses map[string]response
	}
	Components struct {
		Responses map[string]response
		Schemas   map[string]struct {
			Description string
			Properties  map[string]struct {
				Description string
				Ref         string `json:"$ref"`
			}
		}
	}
}

type response struct {
	Ref     string `json:"$ref"`
	Headers map[string]any
	Content map[string]any
}

func readContract(t *testing.T, a *api) *contract {
	t.Helper()
	raw := a.do("GET", "/openapi.json", "").Body.Bytes()
	doc, err := jsonschema.UnmarshalJSON(bytes.NewReader(raw))
	must(t, err)
	closeSchemas(t, doc)
	c := &contract{compiler: jsonschema.NewCompiler()}
	must(t, json.Unmarshal(raw, c))
	must(t, c.compiler.AddResource("openapi.json", doc))
	return c
}

// ownHeaders are those that HTTP itself describes.
var ownHeaders = []string{"Content-Type", "Content-Length", "Cache-Control", "X-Content-Type-Options", "Content-Security-Policy", "Content-Disposition", "Vary", "X-Accel-Buffering"}

// escape makes a key a part of a JSON pointer in a URL.
var escape = strings.NewReplacer("~", "~0", "/", "~1", "{", "%7B", "}", "%7D")

// check compares an answer with what the document says of it.
func (c *contract) check(t *testing.T, method, path string, w *httptest.ResponseRecorder) {
	t.Helper()
	if err := c.mismatch(method, path, w); err != nil {
		t.Error(err)
	}
}

// mismatch returns how a response differs from what the document says of it; nil if it fits.
func (c *contract) mismatch(method, path string, w *httptest.ResponseRecorder) error {
	status := strconv.Itoa(w.Code)
	responses := c.Paths[path][strings.ToLower(method)].Responses
	response, ok := responses[status]
	if !ok {
		status = status[:1] + "XX"
		if response, ok = responses[status]; !ok {
			return fmt.Errorf("status %d is not described", w.Code)
		}
	}
	at := "/paths/" + escape.Replace(path) + "/" + strings.ToLower(method) + "/responses/" + status
	if name, ok := strings.CutPrefix(response.Ref, "#/components/responses/"); ok {
		response, at = c.Components.Responses[name], "/components/responses/"+name
	}
	for name := range w.Header() {
		described := func(d string) bool { return strings.EqualFold(d, name) }
		if !slices.ContainsFunc(ownHeaders, described) && !slices.ContainsFunc(slices.Collect(maps.Keys(response.Headers)), described) {
			return fmt.Errorf("header %s of status %d is not described", name, w.Code)
		}
	}
	media, _, _ := strings.Cut(w.Header().Get("Content-Type"), ";")
	if _, ok := response.Content[media]; !ok && media != "" && response.Content["*/*"] == nil {
		return fmt.Errorf("status %d has media type %q, described are %v", w.Code, media, slices.Collect(maps.Keys(response.Content)))
	}
	if !strings.HasSuffix(media, "json") || response.Content[media] == nil {
		return nil
	}

	schema, err := c.compiler.Compile("openapi.json#" + at + "/content/" + escape.Replace(media) + "/schema")
	if err != nil {
		return err
	}
	text := w.Body.String()
	if media == "application/x-ndjson" { // the document describes the lines as a list
		text = "[" + strings.ReplaceAll(strings.TrimSpace(text), "\n", ",") + "]"
	}
	body, err := jsonschema.UnmarshalJSON(strings.NewReader(text))
	if err != nil {
		return err
	}
	return schema.Validate(body)
}

// closeSchemas forbids the fields that the document leaves room for: today's responses have only those that it names.
func closeSchemas(t *testing.T, doc any) {
	for name, s := range doc.(map[string]any)["components"].(map[string]any)["schemas"].(map[string]any) {
		s := s.(map[string]any)
		if s["additionalProperties"] == false {
			t.Errorf("%s is closed to new fields", name)
		}
		s["additionalProperties"] = false
	}
}

// The answers to every GET, and to requests that fail, are as the document says.
func TestAnswersAreAsDescribed(t *testing.T) {
	tier.Require(t, tier.CI)
	tier.SkipWithRaceDetector(t)
	a := newAPI(t, withHistory(t), func(c *httpapi.Config) {
		c.Fleet, c.Notifiers = fakeFleet{}, anyURL{}
		c.ShardLoads = hotShard{}
		c.SetAside = noCopies{}
		c.NodeMetrics = func(context.Context, string) ([]byte, error) { return []byte("up 1\n"), nil }
		c.AcknowledgeLoss = func(context.Context, string) (int, error) { return 1, nil }
	})
	want[any](t, a.do("POST", "/v1/groups/web/history", "t_seconds,cpu\n0,1\n60,2", "Content-Type: text/csv"), 200)
	routeSession(t, a, "shared")
	want[any](t, a.do("PUT", "/v1/groups/web/sessions/alice/data", "x", "Content-Type: application/octet-stream"), 201)
	httpapitest.Orders(a.cluster)
	a.cluster.Must(fsm.StartRun{Group: "web", Command: []string{"/bin/true"}})
	a.cluster.Must(fsm.CloseCluster{Key: make([]byte, 32)}, fsm.PutSecret{Secret: "hook", Sealed: []byte{1}},
		fsm.PutCron{Cron: fsm.Cron{Group: "web", Name: "nightly", At: "0 3 * * *", Command: []string{"/bin/true"}}},
		fsm.PutBackupSchedule{Schedule: fsm.BackupSchedule{Name: "nightly", At: "0 3 * * *", Dir: "backups", Paused: true}},
		fsm.PutNodePool{Pool: workersPool}, fsm.PutSecret{Secret: "beat", Sealed: []byte{1}})
	shop := &fsm.Service{Hosts: []string{"shop.example.com"}, HTTPS: &fsm.HTTPS{}}
	a.cluster.Must(fsm.PutGroup{Group: fsm.Group{Name: "shop", Template: "web", MaxSize: 1, Service: shop}})
	a.cluster.VolumeGroup("db")
	c := readContract(t, a)
	real := strings.NewReplacer("{run}", "1", "{decision}", "1", "{rollout}", "1", "{version}", "1", "{group}", "web", "{template}", "web", "{policy}", "busy", "{instance}", httpapitest.InstanceID(1),
		"{node}", "n1", "{service}", "web", "{session}", "alice", "{keyspace}", "orders", "{shard}", "1", "{key}", "alice", "{cron}", "nightly", "{schedule}", "nightly", "{host}", "shop.example.com", "{pool}", "workers")
	for _, r := range httpapi.Routes() {
		t.Run(r.ID, func(t *testing.T) {
			if r.ID == "get-session" { // shared ones have no place to tell
				routeSession(t, a, "sticky")
				defer routeSession(t, a, "shared")
			}
			if r.ID == "get-keyspace-load" { // only the proxies count an owner's requests
				routed := &fsm.Service{RouteByShard: &fsm.ShardRoute{Keyspace: "orders", Key: "path:1"}}
				a.cluster.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MinSize: 1, MaxSize: 5, Desired: 2, Service: routed}})
				defer routeSession(t, a, "shared")
			}
			if r.ID == "get-maintenance" {
				routeSession(t, a, "shared")
				c.check(t, http.MethodPut, r.Path, a.do(http.MethodPut, real.Replace(r.Path), ""))
			}
			isWebSocket := strings.HasSuffix(r.Path, "/console")                  // a recorder cannot be upgraded
			needsShards := r.ID == "export-keys" || r.ID == "export-durable-keys" // which the fake store lacks
			if r.Method == http.MethodGet && !isWebSocket && !needsShards {
				path := real.Replace(r.Path)
				if strings.Contains(path, "{") && r.ID != "get-volume" {
					path = putSample(a, r.Path)
				}
				if r.ID == "get-volume" {
					path = dataVolume
				}
				if r.ID == "get-reshard" {
					a.cluster.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "events", Shards: 32}})
					path = "/v1/keyspaces/events/reshard"
					want[any](t, a.do(http.MethodPost, path, `{"shards":16}`), 200)
				}
				if strings.Contains(r.ID, "-durable-") {
					path = strings.Replace(r.Path, "{keyspace}", "lots-data", 1)
				}
				if r.ID == "lookup-key" || r.ID == "get-key-copies" || r.ID == "get-durable-key" || r.ID == "list-durable-messages" || r.ID == "list-durable-tasks" {
					path += "?key=alice"
				}
				if strings.HasSuffix(r.ID, "-index-entries") {
					path = strings.Replace(r.Path, "{keyspace}", "lots-data", 1) + "?index=by-bidder"
				}
				w := a.do(r.Method, path, "")
				if w.Code != 200 {
					t.Fatalf("status %d: %s", w.Code, w.Body)
				}
				c.check(t, r.Method, r.Path, w)
			}
			c.check(t, r.Method, r.Path, a.do(r.Method, none.Replace(r.Path), "[]"))
		})
	}
}

// routeSession gives the group sessions of a strategy, and one of them a place.
func routeSession(t *testing.T, a *api, strategy string) {
	t.Helper()
	a.cluster.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MinSize: 1, MaxSize: 5, Desired: 2,
		Service: &fsm.Service{Stickiness: fsm.Stickiness{Strategy: strategy}}}})
	want[any](t, a.do("POST", "/v1/groups/web/sessions/alice/route", ""), 200)
}

// Whoever reads the document alone finds out what each field is.
func TestEveryFieldIsDescribed(t *testing.T) {
	for name, s := range readContract(t, newAPI(t)).Components.Schemas {
		if strings.HasPrefix(name, "Consul") {
			continue // Consul's documentation describes them
		}
		if s.Description == "" {
			t.Errorf("%s has no description", name)
		}
		for field, p := range s.Properties {
			if p.Description == "" && p.Ref == "" {
				t.Errorf("%s.%s has no description", name, field)
			}
		}
	}
}

type fakeFleet struct{}

func (fakeFleet) PreviewDrain(*fsm.State, string) ([]client.DrainMove, error) {
	return []client.DrainMove{{To: map[string]int{"n2": 1}}}, nil
}

func (fakeFleet) Checks(context.Context, *fsm.Instance) ([]client.CheckResult, error) {
	return []client.CheckResult{{}}, nil
}

// putSample creates the sample of the kind that has a route, and returns its path.
func putSample(a *api, route string) string {
	for _, s := range kindtest.Samples() {
		if s.Kind.Path == route {
			want[any](a.t, a.do(http.MethodPut, s.Path(), string(s.Fields)), 201)
			return s.Path()
		}
	}
	return route
}
