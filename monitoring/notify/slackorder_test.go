package notify_test

import (
	"fmt"
	"regexp"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/notify"
)

func TestLongSlackPostListsOpenProblemsFirst(t *testing.T) {
	var events []client.NotifierEvent
	add := func(kind, severity, name string) {
		problem := client.StatusProblem{Code: "crash_loop", Severity: severity, Name: name, Message: name}
		events = append(events, client.NotifierEvent{Type: kind, StatusProblem: problem})
	}
	expectFirst := func(want ...string) {
		t.Helper()
		body, _, err := notify.EncodeSlack(client.NotifierMessage{Events: events})
		got := regexp.MustCompile(`[A-Z]+: \w+`).FindAllString(string(body), len(want))
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("got %q, want %q: %v", got, want, err)
		}
	}

	add(fsm.NotifyResolved, fsm.SeverityProblem, "again")
	add(fsm.NotifyFiring, fsm.SeverityWarning, "mild")
	add(fsm.NotifyFiring, fsm.SeverityProblem, "again")
	expectFirst("RESOLVED: again", "WARNING: mild", "PROBLEM: again")

	for n := range 90 {
		add(fsm.NotifyFiring, fsm.SeverityProblem, fmt.Sprint("over", n))
		add(fsm.NotifyResolved, fsm.SeverityProblem, fmt.Sprint("over", n))
	}
	add(fsm.NotifyFailed, "", "run")
	add(fsm.NotifyFailed, "", "run")
	add(fsm.NotifyFiring, fsm.SeverityProblem, "open")
	expectFirst("PROBLEM: again", "PROBLEM: open", "FAILED: run", "FAILED: run", "WARNING: mild", "RESOLVED: over0")
}
