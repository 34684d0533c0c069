package cluster_test

import (
	"testing"
)

// A node loses an election, and the winner dies after one heartbeat. While the node names the winner, it reports itself
// ready without a quorum, and refuses its vote to the next candidate.
func TestALoserForgetsADeadWinner(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := running(t, 3)
		winner, followers := f.leader(), f.followers()
		loser := followers[0]
		f.kill(followers[1])
		f.kill(winner)
		f.until("the loser has no leader", func() bool { return loser.Status().Leader == "" })

		must(t, loser.LoseElectionTo(within(t), winner.name))
		if leader := loser.Status().Leader; leader != winner.name {
			t.Fatalf("the loser names %q as the leader, want %s", leader, winner.name)
		}
		f.until("the loser forgets the winner", func() bool { return loser.Status().Leader == "" })
	})
}
