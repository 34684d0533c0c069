package artifact_test

import (
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/nofiles"
)

func TestShortageLosesNoArtifact(t *testing.T) {
	inWorld(t, "a1", func(t *testing.T, w *world) {
		n, a := w.nodes["a1"], w.uploadTo(script(1), "a1")
		w.start()

		nofiles.During(t, func() {
			_, err := n.Dir(t.Context(), a.Digest)
			refused(t, err, fsm.Unavailable, "too many open files")

			w.pass(time.Minute)
			if row, _ := w.State().Artifacts.Get(a.Digest); !slices.Contains(row.Nodes, "a1") {
				t.Error("the node has reported its copy as lost")
			}
		})
	})
}
