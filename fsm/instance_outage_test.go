package fsm_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// goldenOutage is an entry with an outage that has ended.
func goldenOutage(t *testing.T, index uint64) fsm.LogEntry {
	return entryOf(t, index,
		fsm.LaunchStandalone{Template: "alone", Group: "alone-2", ID: "01OUTAGE", Node: "alone"},
		fsm.RecordOutages{Term: 1, Begin: []string{"01OUTAGE", "01ALONE", "unknown"}},
		fsm.RecordOutages{Term: 1, End: []string{"01OUTAGE"}},
	)
}
