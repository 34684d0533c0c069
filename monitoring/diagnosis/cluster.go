package diagnosis

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// lastHeard is when this node last had all that a leader had; zero if it never had.
func (d *diagnosis) lastHeard() time.Time {
	if d.State.Index() == 0 {
		return time.Time{}
	}
	return d.Now.Add(-d.Age)
}

func noLeader(d *diagnosis) {
	const effect = "no leader: nothing can be changed, started or replaced"
	q := d.Cluster.Quorum
	blocked := d.linksTo(d.Node, PeerPortBlocked)

	switch {
	case d.Cluster.Leader != "":
	case len(d.LoglessVoters) > 0:
		d.report("", d.lastHeard(), d.loglessHint(),
			"%s; %s cannot vote with an outdated, damaged or empty Raft log, and too few other voters are running to repair that%s",
			effect, format.Noun(len(d.LoglessVoters), "node")+" "+listNames(d.LoglessVoters), d.ownLogProblem())
	case d.State.Index() == 0 && d.Cluster.ID != "" && len(d.Cluster.Members) == 0:
		d.reportRejoining()
	case d.State.Index() == 0:
		d.report("", d.lastHeard(), "start the other nodes, and check this node's --join and --bootstrap-expect",
			"node %s has no leader and no state: it has not joined a cluster yet%s", d.Node, because(d.Cluster.Problem))
	case len(blocked.from) > 0 && len(d.unreachedVoters()) == 0:
		d.report("", d.lastHeard(), blocked.hint(), "%s; %s cannot connect to node %s, and may have a leader without it", effect, listNames(blocked.from), d.Node)
	case len(d.unreachedVoters()) > 0:
		d.report("", d.lastHeard(), "repair the network; the other nodes may have a leader: paceline status --endpoint ADDRESS",
			"%s; node %s is cut off from running voters (%s)", effect, d.Node, listNames(d.unreachedVoters()))
	case q.CanLose >= 0: // a quorum is up, so an election should end within a second
		d.report("", d.lastHeard(), "check again in a few seconds",
			"%s; an election is in progress, or node %s has not yet detected which voters are down", effect, d.Node)
	default:
		d.report("", d.lastHeard(), "bring a majority of the voters back; if they are permanently lost: paceline recover --help",
			"%s; %d of %d voters are reachable from node %s", effect, q.Healthy, q.Voters, d.Node)
	}
}

// reportRejoining describes a node that has been in a cluster, and has no log now. Only a leader can admit it.
func (d *diagnosis) reportRejoining() {
	awaited, hint := "a leader", "check whether the other nodes have a leader (paceline status --endpoint ADDRESS), and if not, start a majority of the voters"
	if count := len(d.AwaitedVoters); count > 0 {
		awaited = format.Noun(count, "voter") + " " + listNames(d.AwaitedVoters)
		hint = "start " + awaited + "; if that is not possible: paceline recover --help"
	}
	hint += ". Do not empty this node's data directory"

	var dirs []string
	for _, l := range d.Reports[d.Node].Losses {
		dirs = append(dirs, l.Dir)
	}

	how := "with an empty log"
	if len(dirs) > 0 {
		how = "after a fork of the log"
		hint += ": the only copy of the lost changes may be in " + listNames(dirs)
	}
	d.report("", time.Time{}, hint, "node %s has no leader: it is rejoining its cluster %s, and waits for %s%s", d.Node, how, awaited, because(d.Cluster.Problem))
}

// loglessHint returns the remedy for a quorum that is lost because voters have no usable log.
func (d *diagnosis) loglessHint() string {
	const steps = "docs/backup-and-recovery.md#recover-from-a-lost-quorum"
	if d.NewestLog == "" {
		return "start the voters whose logs are intact; if there is none, restore a backup into a new cluster"
	}
	return "start any voter that is down or cut off; if that is not enough, compare the logs of all nodes, and run paceline recover on the newest; " +
		"of the voters that respond, node " + d.NewestLog + " has the newest log; see " + steps
}

// ownLogProblem returns, as the end of a sentence, what is wrong with this node's log if it is one of the logless voters.
func (d *diagnosis) ownLogProblem() string {
	if !slices.Contains(d.LoglessVoters, d.Node) {
		return ""
	}
	return because(d.Cluster.Problem)
}

func quorumAtRisk(d *diagnosis) {
	q := d.Cluster.Quorum
	if d.Cluster.Leader == "" || q.Voters <= 1 || q.CanLose > 0 {
		return
	}

	var since time.Time
	for _, n := range d.nodes {
		if n.isVoter {
			since = latest(since, n.failedAt())
		}
	}

	if q.Healthy <= q.Voters/2 {
		d.report("", since, d.quorumHint(), "changes are blocked, or soon will be: they need %d healthy voters, and there are %d of %d", q.Voters/2+1, q.Healthy, q.Voters)
		return
	}
	d.report("", since, d.quorumHint(), "losing one more voter would block all changes: %d of %d are healthy", q.Healthy, q.Voters)
}

// singleVoter describes a cluster of two machines, which looks redundant but is not.
func singleVoter(d *diagnosis) {
	if d.Cluster.Leader == "" || d.Cluster.Quorum.Voters != 1 || len(d.Cluster.Members) < 2 {
		return
	}

	d.report("", time.Time{}, "three voters tolerate one failure; add nodes that may vote: paceline node invite --help",
		"node %s is the only voter of %d nodes: if it fails, instances keep serving, but nothing can be changed, started or replaced",
		d.Cluster.Leader, len(d.Cluster.Members))
}

// frequentElections returns the times of the recent unplanned elections if they are unusually many, or else nil.
func (d *diagnosis) frequentElections() (recent []time.Time) {
	for _, e := range d.History.elections {
		if d.Now.Sub(e.at) <= electionWindow && !slices.Contains(d.TransferredTerms, e.endedTerm) {
			recent = append(recent, e.at)
		}
	}

	if len(recent) <= usualElections || d.Now.Sub(recent[len(recent)-1]) > loopEndsAfter {
		return nil
	}
	return recent
}

func frequentElections(d *diagnosis) {
	recent := d.frequentElections()
	if len(recent) == 0 {
		return
	}

	d.report("", d.onset(losingLeader, "", recent[0]), "look for an overloaded machine, disk or network: paceline events --type leader",
		"%d unplanned leader elections in the last 10 minutes: writes pause during each", len(recent))
}

func nodeState(d *diagnosis) {
	if d.Cluster.Leader != "" && d.Cluster.Problem != "" && d.problemCondition() == "" {
		d.report(d.Node, time.Time{}, "check the log of node "+d.Node, "node %s: %s", d.Node, d.Cluster.Problem)
	}
}

func staleState(d *diagnosis) {
	if d.Age >= staleAfter && d.State.Index() > 0 {
		d.report(d.Node, d.lastHeard(), "query another node with --endpoint", "the data from node %s is stale: it has not heard from a leader", d.Node)
	}
}

func commandQuarantined(d *diagnosis) {
	for _, q := range d.State.Quarantine.All() {
		if d.Now.Sub(q.At) < quarantineTold {
			d.report(q.Command, q.At, "this is a bug; please report it with a node's log",
				"command %s in entry %d panicked and was skipped: %s", q.Command, q.Index, q.Panic)
		}
	}
}

// nonMembers lists the nodes that count as up although Raft does not know them, as after a recovery.
func nonMembers(s *fsm.State, cluster client.ClusterStatus) (names []string) {
	if cluster.Leader == "" {
		return nil
	}

	for name, row := range s.Nodes.All() {
		isMember := slices.ContainsFunc(cluster.Members, func(m client.Member) bool { return m.Name == name })
		if !isMember && row.State != fsm.NodeStateDown {
			names = append(names, name)
		}
	}
	return names
}
