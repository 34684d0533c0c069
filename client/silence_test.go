package client_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/async"
)

// conduct is how a node of [quietNodes] treats requests.
type conduct int

const (
	responds conduct = iota
	frozen
	freezesInBody // and ignores probes
	pausesInBody  // for 8 seconds, and ignores probes
	slow          // but responds to probes
)

// quietNodes is a transport to the nodes a, b, c and so on.
type quietNodes struct {
	conducts []conduct

	mu      sync.Mutex
	visited string   // the nodes that got a request other than a probe
	keys    []string // the idempotency keys of those requests
}

// hanging is a reader that fails when its context ends.
type hanging struct{ ctx context.Context }

func (h hanging) Read([]byte) (int, error) {
	<-h.ctx.Done()
	return 0, h.ctx.Err()
}

// pausing is a reader that ends after 8 seconds, or fails when its context ends.
type pausing struct{ ctx context.Context }

func (p pausing) Read([]byte) (int, error) {
	if !async.Sleep(p.ctx, 8*time.Second) {
		return 0, p.ctx.Err()
	}
	return 0, io.EOF
}

func (q *quietNodes) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, node := r.Context(), r.URL.Hostname()
	conduct, isProbe := q.conducts[node[0]-'a'], r.URL.Path == "/livez"
	if !isProbe {
		q.mu.Lock()
		q.visited += node
		q.keys = append(q.keys, r.Header.Get(client.HeaderIdempotencyKey))
		q.mu.Unlock()
	}

	switch {
	case conduct == frozen, conduct == freezesInBody && isProbe, conduct == pausesInBody && isProbe:
		<-ctx.Done()
		return nil, ctx.Err()
	case conduct == slow && !isProbe && !async.Sleep(ctx, 12*time.Second):
		return nil, ctx.Err()
	}

	text := "{}"
	if r.URL.Path == "/v1/events" {
		id := r.Header.Get("Last-Event-ID") + "x"
		text = fmt.Sprintf("id: %s\ndata: {\"type\": %q}\n\n", id, id)
	}
	var body io.Reader = strings.NewReader(text)
	if conduct == freezesInBody {
		body = io.MultiReader(body, hanging{ctx})
	}
	if conduct == pausesInBody {
		body = io.MultiReader(body, pausing{ctx})
	}
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: io.NopCloser(body), Request: r}, nil
}

func TestARequestLeavesOnlyANodeThatHasStoppedResponding(t *testing.T) {
	type call func(context.Context, *client.Client) error
	raw := func(method, path string, opts ...client.Option) call {
		return func(ctx context.Context, c *client.Client) error {
			_, err := c.Raw(ctx, method, path, nil, opts...)
			return err
		}
	}
	twice := func(once call) call {
		return func(ctx context.Context, c *client.Client) error {
			_ = once(ctx, c)
			return once(ctx, c)
		}
	}
	watch := func(ctx context.Context, c *client.Client) error {
		_, err := client.WaitFor(ctx, 7, c.Status, func(*client.Status) bool { return true })
		return err
	}
	events := func(ctx context.Context, c *client.Client) error {
		ctx, cancel := context.WithTimeout(ctx, 7*time.Second)
		defer cancel()

		var seen string
		for e := range c.Events(ctx, "") {
			seen += fmt.Sprint(e.Type, " ")
			if seen == "x xx " {
				return nil
			}
		}
		return fmt.Errorf("the events are %q", seen)
	}
	browse := func(ctx context.Context, c *client.Client) error {
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://ui/v1/status", nil)
		resp, err := c.RoundTrip(req)
		if err != nil {
			return err
		}
		return resp.Body.Close()
	}
	read, write, unkeyedWrite := raw(http.MethodGet, "/v1/status"), raw(http.MethodPut, "/v1/groups/web"), raw(http.MethodPut, "/v1/keyspaces/k/keys/x")

	for name, c := range map[string]struct {
		nodes   []conduct
		call    call
		visited string
		fails   bool
	}{
		"a watch":                     {[]conduct{frozen, responds}, watch, "ab", false},
		"a watch in its body":         {[]conduct{freezesInBody, responds}, watch, "ab", false},
		"past a second frozen node":   {[]conduct{frozen, frozen, responds}, watch, "abc", false},
		"events":                      {[]conduct{freezesInBody, responds}, events, "ab", false},
		"a write":                     {[]conduct{frozen, responds}, write, "ab", false},
		"a browser":                   {[]conduct{frozen, responds}, browse, "ab", false},
		"after a single attempt":      {[]conduct{frozen, responds}, twice(raw(http.MethodGet, "/v1/status", client.Once())), "ab", false},
		"after a write without a key": {[]conduct{frozen, responds}, twice(unkeyedWrite), "ab", false},
		"a slow node":                 {[]conduct{slow, responds}, read, "a", false},
		"no node responds":            {[]conduct{frozen, frozen}, read, "a", true},
		"one endpoint":                {[]conduct{frozen}, read, "a", true},
		"a write without a key":       {[]conduct{frozen, responds}, unkeyedWrite, "a", true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes := &quietNodes{conducts: c.nodes}
				api, err := client.New(client.Config{Endpoints: []string{"a:1", "b:1", "c:1"}[:len(c.nodes)], Token: "t", HTTP: &http.Client{Transport: nodes}})
				if err != nil {
					t.Fatal(err)
				}

				err = c.call(t.Context(), api)
				if (err != nil) != c.fails || nodes.visited != c.visited || len(slices.Compact(nodes.keys)) != 1 {
					t.Errorf("error %v after requests to %q with the keys %q; want requests to %q", err, nodes.visited, nodes.keys, c.visited)
				}
			})
		})
	}
}

func TestADownloadOutlastsAPauseOfItsNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := &quietNodes{conducts: []conduct{pausesInBody, responds}}
		api, err := client.New(client.Config{Endpoints: []string{"a:1", "b:1"}, Token: "t", HTTP: &http.Client{Transport: nodes}})
		if err != nil {
			t.Fatal(err)
		}

		snapshot, err := api.SaveSnapshot(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer snapshot.Close()

		if data, err := io.ReadAll(snapshot); err != nil || string(data) != "{}" {
			t.Errorf("it has read %q, and returned %v", data, err)
		}
	})
}
