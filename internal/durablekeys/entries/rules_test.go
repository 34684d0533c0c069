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

	{Name: "a late copy of a request is refused", File: "turn.go", With: "now.After(t.StartBy)", Without: "false"},
	{Name: "a turn commits only on what it has seen", File: "turn.go", With: "!k.isAt(seen)", Without: "false"},
	{Name: "a message has a receipt", File: "receipt.go", With: `return "", isDone, nil`, Without: `return "", false, nil`},
	{Name: "a released receipt outlives the deliveries", File: "receipt.go", With: "DeliveryWindow+ClockMargin", Without: "0"},
	{Name: "no message is early", File: "message.go", With: "l.Due.After(now)", Without: "false"},
}

func TestRules(t *testing.T) { fsmtest.CheckRules(t, rules, "Model|Alarm|LateWrite|Receipt|Turn") }
