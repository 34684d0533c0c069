package cluster_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster"
)

func TestANodeThatDiesJustAfterGossipsVerdictIsDead(t *testing.T) {
	verdict := time.Now().Add(-2 * time.Hour)

	for heard, want := range map[time.Time]cluster.MemberStatus{
		verdict.Add(-time.Second): cluster.StatusDead,
		verdict.Add(time.Second):  cluster.StatusDead,
		time.Now():                cluster.StatusAlive,
	} {
		if got := cluster.StatusAfterVerdict(verdict, heard, time.Hour); got != want {
			t.Errorf("heard %v after the verdict: %s, want %s", heard.Sub(verdict), got, want)
		}
	}
}
