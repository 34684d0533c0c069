package httpapi_test

import (
	"context"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

func TestJobs(t *testing.T) {
	a := newAPI(t)
	const orders, plain, stream = "/v1/keyspaces/orders/jobs", "Accept: application/json", "Accept: text/event-stream"
	for _, c := range []struct {
		path, body, accept string
		status             int
		says               string
	}{
		{orders, `{"map":{"value":"/total"},"reduce":"sum"}`, plain, 200, `{"result":1204.5,"keys":4,"skipped":1,"skippedKey":"alice","skippedReason":"it has no /total","tasks":16,"retried":2}`},
		{orders, `{"map":{"value":"/total"},"reduce":"sum"}`, stream, 200, "event: progress\ndata: {\"done\":8,\"shards\":16,\"keys\":2}\n\nevent: result\ndata: {\"result\":1204.5,"},
		{orders, `{"map":{"value":"total","x":1},"reduce":"summ"}`, plain, 422, `"map.value"`},
		{orders, `{"map":{"value":"total","x":1},"reduce":"summ"}`, plain, 422, `"map.x"`},
		{orders, `{}`, plain, 422, `"reduce"`},
		{"/v1/keyspaces/none/jobs", `{"reduce":"count"}`, plain, 404, "none"},
		{"/v1/keyspaces/none/jobs", `{"reduce":"count"}`, stream, 200, "event: problem\ndata: {"},
	} {
		w := a.do("POST", c.path, c.body, c.accept)
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.says) {
			t.Errorf("POST %s %s: %d %s; want %d with %q", c.path, c.body, w.Code, w.Body, c.status, c.says)
		}
	}
}

// TestJobEndsWithItsClient goes away during a job, after some progress and before any.
func TestJobEndsWithItsClient(t *testing.T) {
	jobs := httpapitest.Jobs{Ended: make(chan struct{}, 1)}
	a := newAPI(t, func(c *httpapi.Config) { c.Jobs = jobs })
	c, _ := live(t, a)
	ctx, cancel := context.WithCancel(t.Context())
	_, err := c.RunJob(ctx, "endless", client.Job{Reduce: "count"}, func(client.JobProgress) { cancel() })
	if client.CodeOf(err) != client.CodeTimeout {
		t.Errorf("an interrupted job ends with %v", err)
	}
	<-jobs.Ended
	if _, err := c.RunJob(t.Context(), "none", client.Job{Reduce: "count"}, nil); client.CodeOf(err) != fsm.NotFound {
		t.Errorf("a job over nothing ends with %v", err)
	}
	r, err := c.RunJob(t.Context(), "orders", client.Job{Reduce: "sum"}, nil)
	if err != nil || r.Result != 1204.5 || r.Retried != 2 {
		t.Errorf("%+v, %v", r, err)
	}
}
