package entries_test

import (
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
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
	{Name: "a message has a receipt", File: "received.go", With: `return "", isDone, nil`, Without: `return "", false, nil`},
	{Name: "a released receipt outlives the deliveries", File: "received.go", With: "DeliveryWindow+ClockMargin", Without: "0"},
	{Name: "no message is early", File: "message.go", With: "m.Due.After(now)", Without: "false"},

	{Name: "a repair takes effect once", File: "repair.go", With: "isDone || err != nil", Without: "isDone && err != nil"},
	{Name: "an emptied head outlasts its old values", File: "key.go", With: " && !k.keepsEmptyHead()", Without: ""},
	{Name: "a sweep spares the upload", File: "cleanup.go", With: " || generation == upload", Without: ""},
	{Name: "only a later renewal counts", File: "cleanup.go", With: " && c.unrenewed <= renewed", Without: ""},
	{Name: "a job sees one generation", File: "generation.go", With: "generation != c.generation", Without: "generation > 0 && c.generation == 0"},
}

func TestRules(t *testing.T) {
	fsmtest.CheckRules(t, rules, "Model|Alarm|LateWrite|Receipt|Turn|Repair")
}
