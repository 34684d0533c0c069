//go:build linux

package volumemove_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/volumes"
	"github.com/pacelinehq/paceline/volumes/volumemove"
)

func TestSourceRefusesBelowTheOldestLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &process{Cluster: fsmtest.New(), handlers: map[string]func(context.Context, []byte) ([]byte, error){}}
		p.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.OldestLevel - 1})
		manager := volumes.NewManager(volumes.Config{Node: source, Cluster: p.Cluster, Store: volumes.NewStore(t.TempDir())})
		defer volumemove.New(volumemove.Config{Node: source, Cluster: p, Volumes: manager}).Close()

		if len(p.handlers) == 0 {
			t.Fatal("the mover has no handlers")
		}
		for method, serve := range p.handlers {
			if _, err := serve(t.Context(), []byte("{}\n")); err == nil || !strings.Contains(err.Error(), "below feature level") {
				t.Errorf("%s: %v", method, err)
			}
		}
	})
}
