package entries_test

import (
	"testing"

	"github.com/pacelinehq/paceline/internal/fsmtest"
)

// rules are those that hold within one key. The store tests the fence.
var rules = []fsmtest.Rule{
	{Name: "the floor rises", File: "key.go", With: "k.head.revision > floor", Without: "false"},
	{Name: "an alarm's path is checked", File: "key.go", With: "r.Alarm != 0", Without: "false"},
	{Name: "no alarm is early", File: "alarm.go", With: "a.nextTry > k.now.UnixMilli()", Without: "false"},
	{Name: "a delivery leaves a newer alarm alone", File: "alarm.go", With: "!k.rings(o.ID)", Without: "false"},
	{Name: "a ringing alarm is hidden", File: "../inspect.go", With: "!d.Alarm.IsRinging", Without: "true"},
}

func TestRules(t *testing.T) { fsmtest.CheckRules(t, rules, "Model|Alarm|LateWrite") }
