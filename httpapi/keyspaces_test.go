package httpapi_test

import (
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

func TestKeyspaces(t *testing.T) {
	a := newAPI(t)
	k := want[fsm.Keyspace](t, a.do("PUT", "/v1/keyspaces/regions", `{"owners":"web","strategy":"range","splits":["h","p"]}`), http.StatusCreated)
	if k.Shards != 3 || k.Placement != fsm.Balanced {
		t.Errorf("got %+v", k)
	}
	k = want[fsm.Keyspace](t, a.do("PATCH", "/v1/keyspaces/regions", `{"frozen":true}`), http.StatusOK)
	if !k.Frozen || k.Shards != 3 {
		t.Errorf("got %+v", k)
	}
	p := problem(t, a.do("PATCH", "/v1/keyspaces/regions", `{"splits":["m"]}`), http.StatusUnprocessableEntity, fsm.Invalid)
	if !strings.Contains(p.Errors[0].Message, "can only change by a reshard") {
		t.Errorf("got %+v", p)
	}
	s := want[fsm.ShardView](t, a.do("GET", "/v1/keyspaces/regions/lookup?key=hello", ""), http.StatusOK)
	if s.Shard != 1 || s.From != "h" || s.To != "p" || s.State != fsm.ShardUnowned {
		t.Errorf("got %+v", s)
	}
	problem(t, a.do("GET", "/v1/keyspaces/regions/lookup", ""), http.StatusUnprocessableEntity, fsm.Invalid)
	st := want[client.KeyspaceStatus](t, a.do("GET", "/v1/keyspaces/regions/status", ""), http.StatusOK)
	if st.Unowned != 3 || st.Explanation != "3 shards about to be assigned an owner" {
		t.Errorf("got %+v", st)
	}
	want[any](t, a.do("DELETE", "/v1/keyspaces/regions", ""), http.StatusNoContent)
	problem(t, a.do("GET", "/v1/keyspaces/regions", ""), http.StatusNotFound, fsm.NotFound)
}

// An instance sees what it owns, waits for changes of that only, and gives shards up.
func TestShardsOfAnInstance(t *testing.T) {
	a := newAPI(t)
	httpapitest.Orders(a.cluster)
	path := "/v1/instances/" + httpapitest.InstanceID(1) + "/shards"
	w := a.do("GET", path, "")
	mine := want[fsm.InstanceShards](t, w, http.StatusOK)
	if len(mine.Shards) != 16 || len(mine.Keyspaces) != 1 || *mine.Shards[15].LastSlot != fsm.HashSlots-1 {
		t.Fatalf("got %+v", mine)
	}
	waiting := path + "?wait=10ms&index=" + w.Header().Get(client.HeaderIndex)
	a.cluster.Must(fsm.SetDesired{Group: "web", To: 4}) // changes nothing of the answer
	if w := a.do("GET", waiting, "", "If-None-Match: "+w.Header().Get("ETag")); w.Code != http.StatusNotModified {
		t.Errorf("status %d: %s", w.Code, w.Body)
	}
	answer := make(chan int, 1)
	waiting = strings.Replace(waiting, "10ms", "1m", 1)
	go func() {
		answer <- len(want[fsm.InstanceShards](t, a.do("GET", waiting, "", "If-None-Match: "+w.Header().Get("ETag")), http.StatusOK).Shards)
	}()
	epoch := strconv.FormatUint(mine.Shards[0].Epoch, 10)
	body := `{"shards":[{"shard":3,"epoch":` + epoch + `},{"shard":4,"epoch":7}]}`
	left := want[fsm.InstanceShards](t, a.do("POST", path+"/orders/release", body), http.StatusOK)
	if len(left.Shards) != 15 || <-answer != 15 {
		t.Errorf("%d shards are left", len(left.Shards))
	}
	if s := a.cluster.State().ShardsOf("orders")[3]; s.Owner != "" || s.Epoch <= mine.Shards[3].Epoch {
		t.Errorf("got %+v", s)
	}
	a.cluster.Unconfirmed.Store(true) // a shard that is missing here may have been given since
	problem(t, a.do("GET", path, ""), http.StatusServiceUnavailable, fsm.Unavailable)
}

func TestCopiesInADamagedStoreAreNotCounted(t *testing.T) {
	for kind, replicas := range map[fsm.ConditionType]int{fsm.ConditionStoreDamaged: 0, fsm.ConditionDiskFull: 16} {
		a := newAPI(t)
		keepOnThreeNodes(a.cluster.Cluster, fsm.Keyspace{})
		a.cluster.Must(condition("s1", kind))

		st := want[client.KeyspaceStatus](t, a.do("GET", "/v1/keyspaces/kept/status", ""), http.StatusOK)
		faulty, sound := st.Nodes[0], st.Nodes[1]
		if faulty.Replicas != replicas || faulty.Leads > replicas || sound.Replicas != 16 {
			t.Errorf("with %s: %+v", kind, st)
		}
	}
}

func TestARefusalOfDataNamesATokenThatWouldDo(t *testing.T) {
	a := newClosed(t)
	want[any](t, a.do("PUT", "/v1/keyspaces/orders", `{"owners":"web"}`, asAdmin), http.StatusCreated)
	deployer := a.makeToken(`{"name":"ci","role":"deployer"}`)

	for path, flags := range map[string]string{
		"/v1/keyspaces/orders":        "--role deployer --data orders:rw",
		"/v1/keyspaces/orders/keys/k": "--role viewer --data orders:rw",
	} {
		if p := problem(t, a.do("DELETE", path, "", deployer), http.StatusForbidden, fsm.Forbidden); !strings.HasSuffix(p.Hint, flags) {
			t.Errorf("%s: got %q, want %q", path, p.Hint, flags)
		}
	}
}
