package cluster

import (
	"context"
	"maps"
	"slices"
	"time"
)

// surveyWait is how long [Cluster.LoglessVoters] waits for a node.
const surveyWait = 500 * time.Millisecond

// LoglessVoters returns the voters that run without a usable Raft log, if the other running voters are too few to elect a
// leader. Only a leader can admit such a node, so waiting does not help. newest is the running voter with the newest
// log, or "" if none has a log. It asks the other nodes, because a node without a log does not even know the voters.
func (c *Cluster) LoglessVoters(ctx context.Context) (names []string, newest string) {
	if !c.consensus.status().started || hasLeader(c.consensus) {
		return nil, ""
	}

	names, newest = findLogless(c.surveyLogs(ctx))
	if newest == "" && c.self.role() != roleDamaged { // the nodes of a new cluster have no logs either
		return nil, ""
	}
	return names, newest
}

// AwaitedVoters returns the voters that do not respond, if this node has no log, and no node has a leader. It learns who the voters
// are from the newest log of another node, and returns nil without one.
func (c *Cluster) AwaitedVoters(ctx context.Context) (names []string) {
	if !c.consensus.status().started || hasLeader(c.consensus) || len(c.consensus.servers()) > 0 {
		return nil
	}

	survey := c.surveyLogs(ctx)
	if knowsLeader(survey) {
		return nil
	}

	for _, voter := range survey[newestVoter(survey)].Voters {
		if _, hasResponded := survey[voter]; !hasResponded {
			names = append(names, voter)
		}
	}
	slices.Sort(names)
	return names
}

// surveyLogs returns the progress of this node, and of each running one that may be a voter.
func (c *Cluster) surveyLogs(ctx context.Context) map[string]progress {
	voters := c.consensus.servers().voters()
	var asked []string
	for _, row := range c.dir.all() {
		if c.isAlive(row) && (len(voters) == 0 || slices.Contains(voters, row.Name)) {
			asked = append(asked, row.Name)
		}
	}

	type response struct {
		progress
		node string
		err  error
	}
	ask := func(node string) response {
		its, err := c.peers.ask(ctx, surveyWait, node)
		return response{its, node, err}
	}

	survey := map[string]progress{c.cfg.Name: c.peers.ownProgress()}
	for r := range askAll(ctx, &c.wg, asked, ask) {
		if r.err == nil {
			survey[r.node] = r.progress
		}
	}
	return survey
}

// knowsLeader reports whether any node of a survey has a leader.
func knowsLeader(survey map[string]progress) bool {
	for _, its := range survey {
		if its.Leader != "" {
			return true
		}
	}
	return false
}

// newestVoter returns the node with the newest log among those that are voters by their own logs, or "".
func newestVoter(survey map[string]progress) (newest string) {
	var end logEnd
	for _, node := range slices.Sorted(maps.Keys(survey)) {
		its := survey[node]
		if own := (logEnd{its.LastTerm, its.Last}); slices.Contains(its.Voters, node) && end.isBehind(own) {
			end, newest = own, node
		}
	}
	return newest
}

// findLogless is [Cluster.LoglessVoters] for a survey. The newest log says who the voters are. Without one, all nodes count.
func findLogless(survey map[string]progress) (names []string, newest string) {
	if knowsLeader(survey) {
		return nil, ""
	}

	nodes := slices.Sorted(maps.Keys(survey))
	newest = newestVoter(survey)
	voters, end := nodes, logEnd{}
	if newest != "" {
		voters, end = survey[newest].Voters, logEnd{survey[newest].LastTerm, survey[newest].Last}
	}

	withLog := 0
	for _, node := range nodes {
		switch {
		case !slices.Contains(voters, node):
		case survey[node].LacksLog:
			names = append(names, node)
		default:
			withLog++
		}

		// A node may have a newer log in which it is no longer a voter.
		own := logEnd{survey[node].LastTerm, survey[node].Last}
		if newest != "" && slices.Contains(voters, node) && end.isBehind(own) {
			end, newest = own, node
		}
	}

	if len(names) == 0 || withLog > len(voters)/2 {
		return nil, ""
	}
	return names, newest
}
