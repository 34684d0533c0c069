package cluster_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cluster"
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

// The loser wins the pre-vote of the next term, and its voter dies before the real vote. Raft's random timers decide
// whether it has conceded by then.
func TestALoserForgetsADeadWinnerInTheNextTerm(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := running(t, 3)
		winner, followers := f.leader(), f.followers()
		loser, voter := followers[0], followers[1]
		f.kill(voter)
		mustPut(t, loser.Cluster, "unknown-to-the-voter")
		f.kill(winner)
		synctest.Sleep(time.Second)
		f.start(voter)

		must(t, loser.LoseElectionTo(within(t), winner.name))
		term := loser.Status().Term
		for range 100_000 {
			if loser.Status().Term > term {
				break
			}
			synctest.Sleep(100 * time.Microsecond)
		}
		if loser.Status().Term == term {
			t.Fatal("the loser has begun no further term")
		}

		f.kill(voter)
		f.until("the loser forgets the winner", func() bool { return loser.Status().Leader == "" })
	})
}

// A follower could not store an entry whose commit the leader has announced. It must not go on telling its Raft of that
// commit in the dead leader's name.
func TestAFollowerWithoutTheLastEntryForgetsADeadLeader(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := running(t, 1)
		lacking := f.add(1, mayFail, func(c *cluster.Config) { c.NonVoter = true }) // a voter would see the exit, and end the term
		f.start(lacking)
		leader := f.leader()
		synctest.Sleep(2 * time.Second)

		disk := lacking.cfg.Storage.(*faultyStorage)
		disk.full.Store(true)
		mustPut(t, leader.Cluster, "not-stored")
		synctest.Sleep(100 * time.Millisecond)
		f.kill(leader)
		disk.full.Store(false)

		synctest.Sleep(patience)
		for range 10 {
			if name := lacking.Status().Leader; name != "" {
				t.Fatalf("%s still names %s as the leader", lacking.name, name)
			}
			synctest.Sleep(30 * time.Millisecond)
		}
	})
}
