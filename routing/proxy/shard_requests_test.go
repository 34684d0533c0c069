package proxy_test

import (
	"maps"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

func TestShardRequestsCountArrivals(t *testing.T) {
	f := newShardFleet(t, byRoom(), twoRanges())
	var attempts atomic.Int32
	f.handler("i0", func(w http.ResponseWriter, _ *http.Request) {
		if attempts.Add(1) <= 2 {
			w.Header().Set("Paceline-Shard-Refused", "true")
			w.WriteHeader(http.StatusMisdirectedRequest)
		}
	})
	f.named("i1")
	f.planShard(0, "i0")
	f.planShard(1, "i1")
	wantCounts := func(when string, want map[int]uint64) {
		t.Helper()
		reports := f.p.ShardRequests(time.Minute, []string{"rooms", "other"})
		if got := reports["rooms"].Requests; len(reports) != 1 || !maps.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", when, reports, want)
		}
	}

	f.ask(getOf("/rooms/a")).want(t, 200, "")
	f.ask(getOf("/rooms/x")).want(t, 200, "i1")
	f.ask(getOf("/rooms")).wantProblem(t, 400, "is missing")
	wantCounts("after two refusals", map[int]uint64{0: 1, 1: 1})

	f.planShard(0, "i1")
	f.releaseShard(0)
	f.ask(getOf("/rooms/a")).want(t, 200, "i1")
	wantCounts("after a move", map[int]uint64{0: 2, 1: 1})

	f.Must(fsm.DeleteKeyspace{Keyspace: "rooms"}, fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "rooms", Owners: "web", Shards: 8}})
	f.sync()
	wantCounts("in another layout", nil)
}

// recordedShards gets the shard of each request in the access log, or -1.
type recordedShards chan int

func (r recordedShards) RecordAccess(a proxy.AccessRecord) {
	if !a.HasShard {
		a.Shard = -1
	}
	r <- a.Shard
}

func TestTheAccessLogHasTheShard(t *testing.T) {
	recorded := make(recordedShards, 1)
	f := newShardFleet(t, byRoom(), twoRanges(), withConfig(func(c *proxy.Config) { c.Recorder = recorded }))
	f.named("i0")
	f.planShard(0, "i0")
	f.planShard(1, "i0")

	for path, want := range map[string]int{"/rooms/a": 0, "/rooms/x": 1, "/rooms": -1} {
		f.ask(getOf(path))
		if got := <-recorded; got != want {
			t.Errorf("%s is recorded with shard %d, want %d", path, got, want)
		}
	}
}
