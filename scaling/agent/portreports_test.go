package agent_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/agent"
)

func TestPromptPortReportsRefill(t *testing.T) {
	var reports agent.PortReports
	now := time.Unix(1000, 0)

	for _, step := range []struct {
		pause time.Duration
		want  int
	}{{0, 20}, {30 * time.Second, 3}, {time.Hour, 20}} {
		now = now.Add(step.pause)
		sent := 1
		for sent < 100 && !reports.Record(fsm.Listening{Ports: []int{sent}}, now) {
			sent++
		}

		if sent != step.want {
			t.Errorf("%d prompt reports after a pause of %v, want %d", sent, step.pause, step.want)
		}
	}
}

func TestAListOfPortsIsRepeatedOnlySlowly(t *testing.T) {
	var reports agent.PortReports
	now, web := time.Unix(1000, 0), fsm.Listening{Ports: []int{80}}
	reports.Record(web, now)

	if !reports.IsRepeat(web, now.Add(time.Second)) {
		t.Error("the same list is sent again at once")
	}
	if reports.IsRepeat(fsm.Listening{Ports: []int{81}}, now) {
		t.Error("another list is held back")
	}
	if reports.IsRepeat(web, now.Add(agent.PortsSlowEvery)) {
		t.Error("a list that has not arrived is never sent again")
	}
}
