package fsm_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestQuestionsNeedTheirFeatureLevel(t *testing.T) {
	put := fsm.PutTemplate{Template: fsm.Template{Name: "shop", Driver: "process", Command: fsm.SampleCommand, Turns: true, Handles: []string{fsm.HandlesQuestions}}}
	h := clusterAt(t, fsm.LevelDefaults-1)
	if err := h.m.State().CheckLevel(put); err == nil || !strings.Contains(err.Error(), "handles=questions needs level 17") {
		t.Errorf("below the level: %v", err)
	}

	h.must(fsm.RaiseLevel{To: fsm.LevelDefaults}, put)
}
