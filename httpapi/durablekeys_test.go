package httpapi_test

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

const durablePath = "/v1/keyspaces/lots-data"

func TestDurableKeysInPages(t *testing.T) {
	a := newAPI(t)
	first := want[client.List[client.DurableKey]](t, a.do(http.MethodGet, durablePath+"/durable-keys?limit=2", ""), 200)
	rest := want[client.List[client.DurableKey]](t, a.do(http.MethodGet, durablePath+"/durable-keys?cursor="+first.Next, ""), 200)
	if len(first.Items) != 2 || len(rest.Items) != 1 || rest.Next != "" || rest.Items[0].KeyBase64 == "" {
		t.Fatalf("the pages are %+v and %+v", first, rest)
	}
	if set, failing := first.Items[0].Alarm, first.Items[1].Alarm; !set.NextTry.IsZero() || failing.NextTry.IsZero() || failing.LastStatus != 500 {
		t.Errorf("the alarms are %+v and %+v", set, failing)
	}

	high := want[client.DurableState](t, a.do(http.MethodGet, durablePath+"/durable-state?key=alice&limit=1", ""), 200)
	who := want[client.DurableState](t, a.do(http.MethodGet, durablePath+"/durable-state?key=alice&cursor="+high.Next, ""), 200)
	values := []client.DurableValue{{Name: "high", JSON: "9007199254740993"}, {Name: "who", JSON: `"carol"`}}
	if got := slices.Concat(high.Values, who.Values); !slices.Equal(got, values) || who.Next != "" {
		t.Errorf("the values are %v", got)
	}

	want[client.DurableState](t, a.do(http.MethodGet, durablePath+"/durable-state?key="+url.QueryEscape("x\x1b[2J\xff"), ""), 200)
	problem(t, a.do(http.MethodGet, durablePath+"/durable-state?key=nobody", ""), 404, fsm.NotFound)
	problem(t, a.do(http.MethodGet, durablePath+"/durable-state?key=", ""), 422, fsm.Invalid)
	problem(t, a.do(http.MethodGet, "/v1/keyspaces/carts/durable-keys", ""), 422, fsm.Invalid)
	problem(t, a.do(http.MethodGet, durablePath+"/export", ""), 409, fsm.Conflict)
}

func TestDurableKeysWithFailingAlarms(t *testing.T) {
	reportOf := func(group string, keys ...[]byte) (r diagnosis.Report) {
		r.AddWork(group, durablekeys.KindAlarm, diagnosis.Work{Failing: len(keys), Keys: keys})
		return r
	}
	a := newAPI(t, func(c *httpapi.Config) {
		c.Evidence = func(context.Context) diagnosis.Evidence {
			reports := map[string]diagnosis.Report{"n1": reportOf("lots", []byte("bob"), []byte("alice")), "n2": reportOf("lots", []byte("bob"))}
			return diagnosis.Evidence{Reports: reports}
		}
	})

	list := want[client.List[client.DurableKey]](t, a.do(http.MethodGet, durablePath+"/durable-keys?failing=true", ""), 200)
	if len(list.Items) != 1 || list.Items[0].Key != "bob" {
		t.Errorf("the failing keys are %+v", list.Items)
	}
	if other := want[client.List[client.DurableKey]](t, a.do(http.MethodGet, "/v1/keyspaces/chat-data/durable-keys?failing=true", ""), 200); len(other.Items) != 0 {
		t.Errorf("another group has the failing keys %+v", other.Items)
	}
}

func TestDurableCountsAddTheRecentReports(t *testing.T) {
	var now func() time.Time
	reportOf := func(age time.Duration, alarms, messages int) diagnosis.Report {
		r := diagnosis.Report{At: now().Add(-age)}
		r.AddWork("lots", durablekeys.KindAlarm, diagnosis.Work{Failing: alarms})
		r.AddWork("chat", durablekeys.KindAlarm, diagnosis.Work{Failing: 100})
		r.AddWork("lots", durablekeys.KindMessage, diagnosis.Work{Failing: messages})
		return r
	}
	a := newAPI(t, func(c *httpapi.Config) {
		now = c.Cluster.Now
		c.Evidence = func(context.Context) diagnosis.Evidence {
			return diagnosis.Evidence{Reports: map[string]diagnosis.Report{"n1": reportOf(0, 1, 4), "n2": reportOf(0, 2, 0), "n3": reportOf(time.Hour, 50, 50)}}
		}
	})

	got := want[client.List[client.DurableCounts]](t, a.do(http.MethodGet, "/v1/durable-counts", ""), 200)
	counts := client.DurableCounts{Group: "lots", Keys: 3, Messages: 2, LateAlarms: 1, FailingAlarms: 3, FailingMessages: 4, Partial: true}
	counts.Receipts, counts.ReceiptBytes, counts.MessageBytes = 11, 2<<20, 300
	if !slices.Equal(got.Items, []client.DurableCounts{counts}) {
		t.Errorf("the counts are %+v", got.Items)
	}
}

func TestDurableKeysWithFailingMessages(t *testing.T) {
	reportOf := func(failures int, from ...string) (r diagnosis.Report) {
		var m diagnosis.Work
		for _, key := range from {
			m.Examples = append(m.Examples, diagnosis.FailingMessage{From: []byte(key), To: []byte("\xff"), Failures: failures, NextTry: time.Unix(int64(failures), 0)})
		}
		r.AddWork("lots", durablekeys.KindMessage, m)
		return r
	}
	a := newAPI(t, func(c *httpapi.Config) {
		c.Evidence = func(context.Context) diagnosis.Evidence {
			return diagnosis.Evidence{Reports: map[string]diagnosis.Report{"n1": reportOf(5, "alice", "empty"), "n2": reportOf(6, "alice")}}
		}
	})

	first := want[client.List[client.DurableKey]](t, a.do(http.MethodGet, durablePath+"/durable-keys?failing=true&limit=1", ""), 200)
	rest := want[client.List[client.DurableKey]](t, a.do(http.MethodGet, durablePath+"/durable-keys?failing=true&cursor="+first.Next, ""), 200)
	if len(first.Items) != 1 || len(rest.Items) != 1 || rest.Items[0].Key != "empty" {
		t.Fatalf("the pages are %+v and %+v", first, rest)
	}
	if got := first.Items[0].Outbox.Failing; len(got) != 1 || got[0].Failures != 6 || got[0].ToBase64 != "/w==" {
		t.Errorf("the failing messages of alice are %+v", got)
	}
}

func TestPagesOfAGroupsTasksHaveEachTaskOnce(t *testing.T) {
	a := newAPI(t)
	all := []string{"alice1a", "alice2b", "bob/11a", "bob/12b", "eBtbMkr/1a", "eBtbMkr/2b"}
	for limit := 1; limit <= len(all)+1; limit++ {
		var got []string
		path := durablePath + "/durable-tasks?limit=" + strconv.Itoa(limit)
		for cursor := ""; len(got) <= len(all); {
			page := want[client.List[client.DurableTask]](t, a.do(http.MethodGet, path+cursor, ""), 200)
			for _, task := range page.Items {
				got = append(got, cmp.Or(task.KeyBase64, task.Key)+task.ID[:2])
			}
			if len(page.Items) == 0 || len(page.Items) > limit {
				t.Fatalf("a page for %d tasks has %d", limit, len(page.Items))
			}
			if page.Next == "" {
				break
			}
			cursor = "&cursor=" + page.Next
		}
		if !slices.Equal(got, all) {
			t.Errorf("pages of %d have the tasks %q", limit, got)
		}
	}

	ofKey := want[client.List[client.DurableTask]](t, a.do(http.MethodGet, durablePath+"/durable-tasks?key=alice&limit=1", ""), 200)
	problem(t, a.do(http.MethodGet, durablePath+"/durable-tasks?cursor="+ofKey.Next, ""), 422, fsm.Invalid)
	problem(t, a.do(http.MethodGet, durablePath+"/durable-tasks?key=", ""), 422, fsm.Invalid)
}

func TestReadsOfDurableKeysAreAudited(t *testing.T) {
	trail := &httpapitest.Audit{}
	a := newAPI(t, func(c *httpapi.Config) { c.Audit = trail })
	route := &fsm.ShardRoute{Key: "path:2", Durable: true}
	a.cluster.Must(fsm.PutGroup{Group: fsm.Group{Name: "lots", Template: "web", MaxSize: 1, Service: &fsm.Service{Hosts: []string{"lots.test"}, RouteByShard: route}}})

	for _, path := range []string{durablePath + "/durable-keys", durablePath + "/durable-state?key=alice", durablePath + "/keys", durablePath, "/v1/keyspaces/orders/keys"} {
		a.do(http.MethodGet, path, "")
	}

	records, err := trail.List(t.Context(), client.AuditQuery{})
	must(t, err)
	var noted []string
	for _, r := range records.Items {
		noted = append(noted, r.Client.Route+" "+r.Client.Name)
	}
	if !slices.Equal(noted, []string{"list-durable-keys lots-data", "get-durable-key lots-data", "list-keys lots-data"}) {
		t.Errorf("the trail has %q", noted)
	}
}

func TestStatusExplainsWhyAnInstanceHasNoDurableKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t)
		a.cluster.Template()
		a.cluster.Group("lots", &fsm.Service{RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}})
		a.cluster.Run("lots", "owner", "n1", fsmtest.Address, fsm.Healthy)
		a.cluster.Run("lots", "idle", "n1", fsmtest.Address, fsm.Healthy)
		a.cluster.Must(fsm.PlanShards{Term: fsmtest.Term, Keyspace: "lots", Plans: []fsm.ShardPlan{{To: "owner"}}})
		check := func(wanted string) {
			t.Helper()
			for _, path := range []string{"/v1/groups/lots/status", "/v1/keyspaces/lots/status"} {
				got := want[struct{ Explanation string }](t, a.do(http.MethodGet, path, ""), 200).Explanation
				if !strings.Contains(got, wanted) || strings.Contains(got, "durable keys") != (wanted != "") {
					t.Errorf("%s says %q, want %q", path, got, wanted)
				}
			}
		}
		check("")

		both := []string{"owner", "idle"}
		a.cluster.Must(fsm.RecordOutages{Term: fsmtest.Term, Begin: both})
		check("; 1 instance without durable keys while the leader cannot reach node n1")

		a.cluster.Must(fsm.RecordOutages{Term: fsmtest.Term, End: both})
		time.Sleep(10 * time.Second) //archtest:ok virtual time
		check("; 1 instance without durable keys for another 20s, because the leader could not reach node n1")

		time.Sleep(21 * time.Second) //archtest:ok virtual time
		check("")
	})
}
