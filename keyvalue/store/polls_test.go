package store_test

import (
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

func TestEvictionGetsRecentReports(t *testing.T) {
	for name, tt := range map[string]struct {
		keyspace fsm.Keyspace
		bytes    int64
		want     bool
	}{
		"nothing to evict": {fsm.Keyspace{Name: "k", Shards: 16}, 10, false},
		"a quota":          {fsm.Keyspace{Name: "k", Shards: 16, QuotaMiB: 64}, 10, true},
		"short of memory":  {fsm.Keyspace{Name: "k", Shards: 16}, 99, true},
	} {
		c := fsmtest.New()
		c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel}, fsm.PutKeyspace{Keyspace: tt.keyspace})
		if got := store.NeedsRecentReports(c.State(), tt.bytes, 100); got != tt.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestAStoreThatHasNotReportedDoesNotWaitForItsTurn(t *testing.T) {
	if asked := store.FirstIdlePoll(50, 40); !slices.Contains(asked, 40) || len(asked) > 10 {
		t.Errorf("asked: %v", asked)
	}
}
