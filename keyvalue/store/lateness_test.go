package store_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

func TestPatienceGrowsOnlyInLargeClusters(t *testing.T) {
	const ms = time.Millisecond

	for name, tt := range map[string]struct {
		stores          int
		took, ago, want time.Duration
	}{
		"quick responses":  {9, 100 * ms, 0, 500 * ms},
		"a late one":       {9, 400 * ms, 0, 1600 * ms},
		"a very late one":  {9, time.Minute, 0, 6 * time.Second},
		"a late one, past": {9, 400 * ms, 61 * time.Second, 500 * ms},
		"a small cluster":  {8, 400 * ms, 0, 500 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := fsmtest.New()
			c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
			for n := range tt.stores {
				node := fmt.Sprint("n", n)
				c.Must(
					fsm.RegisterNode{Node: fsm.Node{Name: node, Incarnation: 1}},
					fsm.AttachStore{Node: node, Incarnation: 1, Store: "store-" + node, Process: 1},
				)
			}

			var l store.Lateness
			l.Note(tt.took)
			l.Note(ms)
			<-time.After(tt.ago)
			if got := l.Patience(c.State()); got != tt.want {
				t.Errorf("%s: got %v, want %v", name, got, tt.want)
			}
		})
	}
}
