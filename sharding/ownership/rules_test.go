package ownership_test

import (
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// rules has one mutation for each case of judge, and for each way in which a reason is waived.
var rules = []fsmtest.Rule{
	{Name: "unreachable", File: "decide.go", With: "case d.isUnreachable(m):", Without: "case false:"},
	{Name: "hung", File: "decide.go", With: "case d.Verdicts[m.ID] == Hung:", Without: "case false:"},
	{Name: "being checked", File: "decide.go", With: "case d.Verdicts[m.ID] == BeingChecked:", Without: "case false:"},
	{Name: "not running", File: "decide.go", With: "case m.State != fsm.Running:", Without: "case false:"},
	{Name: "out of service", File: "decide.go", With: "case !d.isInService[m.ID]:", Without: "case false:"},
	{Name: "its node stops", File: "decide.go", With: "case d.losesStorage(m):", Without: "case false:"},
	{Name: "unhealthy and idle", File: "decide.go", With: "case m.Health != fsm.Healthy && len(m.Shards) == 0:", Without: "case false:"},
	{Name: "replaced", File: "decide.go", With: "d.rolloutRoles[m.ID] == shardtrial.Yields", Without: "false"},
	{Name: "cold for too long", File: "decide.go", With: "d.hasHadTimeToLoad(m)", Without: "false"},
	{Name: "cold", File: "decide.go", With: "case d.isCold(m):", Without: "case false:"},
	{Name: "unhealthy owner", File: "decide.go", With: "case m.Health != fsm.Healthy:", Without: "case false:"},
	{Name: "rolled back", File: "decide.go", With: "d.rolloutRoles[m.ID] == shardtrial.Keeps", Without: "false"},
	{Name: "on hold", File: "decide.go", With: "!m.HoldEnd.IsZero()", Without: "false"},
	{Name: "slow", File: "decide.go", With: "!m.AvoidanceEnd.IsZero()", Without: "false"},

	{Name: "somebody must accept", File: "decide.go", With: "len(accepting(stricter)) > 0", Without: "true"},
	{Name: "cold is waived before a rollout", File: "decide.go", With: "{Rollout, Cold,", Without: "{Cold, Rollout,"},
	{Name: "a hold is waived before cold", File: "decide.go", With: "Cold, RecentOutage,", Without: "RecentOutage, Cold,"},
	{Name: "slow is waived before a hold", File: "decide.go", With: "RecentOutage, Slow}", Without: "Slow, RecentOutage}"},
	{Name: "a slow instance needs a faster peer", File: "decide.go", With: " && d.hasFasterPeer(m)", Without: ""},
	{Name: "a hold needs a stand-in", File: "decide.go", With: " && d.hasStandIn(m)", Without: ""},
}

// TestRules proves that the table of TestDecide finds each rule's absence.
func TestRules(t *testing.T) { fsmtest.CheckRules(t, rules, "TestDecide") }
