package fsm_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestQuestionsAndBatchesNeedTheirFeatureLevel(t *testing.T) {
	for _, work := range []string{fsm.HandlesQuestions, fsm.HandlesBatches} {
		put := fsm.PutTemplate{Template: fsm.Template{Name: "shop", Driver: "process", Command: fsm.SampleCommand, Turns: true, Handles: []string{work}}}
		h := clusterAt(t, fsm.LevelDefaults-1)
		if err := h.m.State().CheckLevel(put); err == nil || !strings.Contains(err.Error(), "handles="+work+" needs level 17") {
			t.Errorf("%s below the level: %v", work, err)
		}

		h.must(fsm.RaiseLevel{To: fsm.LevelDefaults}, put)
	}
}
