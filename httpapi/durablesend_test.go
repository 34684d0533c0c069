package httpapi_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/async"
)

const durableSendPath = durablePath + "/durable-requests"

func durableRequestFor(keys int, change func(*client.DurableRequest)) string {
	r := client.DurableRequest{Path: "/lots/{key}", ID: "1"}
	for n := range keys {
		r.KeysBase64 = append(r.KeysBase64, base64.StdEncoding.EncodeToString(fmt.Append(nil, "secret \xff", n)))
	}
	change(&r)

	body, _ := json.Marshal(r)
	return string(body)
}

// newDurableAPI returns an API whose cluster has the durable group lots.
func newDurableAPI(t *testing.T, change ...func(*httpapi.Config)) *api {
	a := newAPI(t, change...)
	a.putDurableGroup("lots")
	return a
}

func (a *api) putDurableGroup(name string) {
	service := &fsm.Service{Hosts: []string{name + ".test"}, RouteByShard: &fsm.ShardRoute{Key: "path:2", Durable: true}}
	a.cluster.Must(fsm.PutGroup{Group: fsm.Group{Name: name, Template: "web", MaxSize: 1, Service: service}})
}

func TestARequestToManyDurableKeysHasOneAuditRecord(t *testing.T) {
	trail := &httpapitest.Audit{}
	a := newDurableAPI(t, func(c *httpapi.Config) { c.Audit = trail })

	got := want[client.DurableResponses](t, a.do(http.MethodPost, durableSendPath, durableRequestFor(50, func(*client.DurableRequest) {})), 200)
	if len(got.Items) != 50 || got.Items[49].Text != "run 1: POST /lots/secret%20%FF49 " {
		t.Errorf("the responses are %+v", got.Items)
	}

	records, err := trail.List(t.Context(), client.AuditQuery{})
	must(t, err)
	if text := fmt.Sprintf("%+v", records.Items); len(records.Items) != 1 || !strings.Contains(text, "send-to-durable-keys") || strings.Contains(text, "secret") {
		t.Errorf("the trail has %s", text)
	}
}

func TestInvalidRequestsToDurableKeys(t *testing.T) {
	a := newDurableAPI(t)
	for _, change := range []func(*client.DurableRequest){
		func(r *client.DurableRequest) { r.KeysBase64 = []string{} },
		func(r *client.DurableRequest) { r.KeysBase64[1] = "" },
		func(r *client.DurableRequest) { r.Method = "CONNECT" },
		func(r *client.DurableRequest) { r.Path = "/a b" },
		func(r *client.DurableRequest) { r.Path = "/a\r\nb" },
		func(r *client.DurableRequest) { r.Path = "/100%" },
		func(r *client.DurableRequest) { r.Headers = map[string]string{"A": "1\r\nB: 2"} },
		func(r *client.DurableRequest) { r.Headers = map[string]string{"content-length": "1"} },
		func(r *client.DurableRequest) { r.Headers = map[string]string{"paceline-shard-alarm": "1"} },
		func(r *client.DurableRequest) { r.Base64 = "?" },
		func(r *client.DurableRequest) { r.ID = "" },
		func(r *client.DurableRequest) { r.Concurrency = -1 },
	} {
		problem(t, a.do(http.MethodPost, durableSendPath, durableRequestFor(2, change)), 422, fsm.Invalid)
	}

	a.cluster.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "carts"}})
	problem(t, a.do(http.MethodPost, "/v1/keyspaces/carts/durable-requests", durableRequestFor(1, func(*client.DurableRequest) {})), 422, fsm.Invalid)
}

func TestARequestToDurableKeysNeedsTheirGroup(t *testing.T) {
	a, scoped := newWithCopy(t)
	a.cluster.Template()
	a.putDurableGroup("lots")
	a.putDurableGroup("test-lots")
	body := durableRequestFor(1, func(*client.DurableRequest) {})
	want[client.DurableResponses](t, a.do(http.MethodPost, "/v1/keyspaces/test-lots-data/durable-requests", body, scoped), 200)

	onlyData := a.makeToken(`{"name":"data","role":"deployer","groups":["lots-data"],"data":["lots-data:rw"]}`)
	problem(t, a.do(http.MethodPost, durableSendPath, body, onlyData), 403, fsm.Forbidden)
}

// sendFunc is a function as the proxy that sends operators' requests.
type sendFunc func()

func (f sendFunc) SendOperatorRequest(context.Context, durablekeys.OperatorRequest) (durablekeys.OperatorResponse, error) {
	f()
	return durablekeys.OperatorResponse{Status: http.StatusOK}, nil
}

func TestARequestToDurableKeysIsAuditedBeforeItIsSent(t *testing.T) {
	trail, recorded := &httpapitest.Audit{}, 0
	sender := sendFunc(func() {
		records, _ := trail.List(t.Context(), client.AuditQuery{})
		recorded = len(records.Items)
	})
	a := newDurableAPI(t, func(c *httpapi.Config) { c.Audit, c.DurableSender = trail, sender })

	want[client.DurableResponses](t, a.do(http.MethodPost, durableSendPath, durableRequestFor(1, func(*client.DurableRequest) {})), 200)
	if recorded != 1 {
		t.Errorf("the trail had %d records when the key got the request", recorded)
	}
}

// cutOff is a node that cannot learn whether a token has been revoked.
type cutOff struct{ *httpapitest.Cluster }

func (cutOff) StrongState(context.Context) (*fsm.State, error) {
	return nil, fsm.Errorf(fsm.NoLeader, "cluster", "", "has no leader")
}

func TestANodeThatIsCutOffSendsNoRequestToDurableKeys(t *testing.T) {
	a := newDurableAPI(t, func(c *httpapi.Config) {
		c.Cluster = cutOff{c.Cluster.(*httpapitest.Cluster)}
		c.DurableSender = sendFunc(func() { t.Error("the request was sent") })
	})
	problem(t, a.do(http.MethodPost, durableSendPath, durableRequestFor(1, func(*client.DurableRequest) {})), 503, fsm.NoLeader)
}

// slowSender takes a time for each request, and counts them.
type slowSender struct {
	takes time.Duration
	begun atomic.Int64
}

func (s *slowSender) SendOperatorRequest(ctx context.Context, _ durablekeys.OperatorRequest) (durablekeys.OperatorResponse, error) {
	s.begun.Add(1)
	if !async.Sleep(ctx, s.takes) {
		return durablekeys.OperatorResponse{}, ctx.Err()
	}
	return durablekeys.OperatorResponse{Status: http.StatusOK}, nil
}

func TestRequestsToDurableKeysKeepTheirLimits(t *testing.T) {
	for _, c := range []struct {
		rate, concurrency int
		takes             time.Duration
		begun             int
	}{{rate: 7, concurrency: 16, begun: 70}, {concurrency: 4, takes: 3 * time.Second, begun: 16}} {
		synctest.Test(t, func(t *testing.T) {
			sender := &slowSender{takes: c.takes}
			a := newDurableAPI(t, func(cfg *httpapi.Config) { cfg.DurableSender = sender })
			body := durableRequestFor(100, func(r *client.DurableRequest) { r.Rate, r.Concurrency = c.rate, c.concurrency })

			got := want[client.DurableResponses](t, a.do(http.MethodPost, durableSendPath, body), 200).Items
			if len(got) != c.begun || int(sender.begun.Load()) != c.begun || got[c.begun-1].Status != http.StatusOK {
				t.Errorf("%+v: %d keys were begun, and the responses are %+v", c, sender.begun.Load(), got)
			}
		})
	}
}
