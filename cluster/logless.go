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

// findLogless is [Cluster.LoglessVoters] for a survey. The newest log says who the voters are. Without one, all nodes count.
func findLogless(survey map[string]progress) (names []string, newest string) {
	nodes := slices.Sorted(maps.Keys(survey))
	voters, end := nodes, logEnd{}
	for _, node := range nodes {
		its := survey[node]
		if its.Leader != "" {
			return nil, ""
		}
		if own := (logEnd{its.LastTerm, its.Last}); slices.Contains(its.Voters, node) && end.isBehind(own) {
			voters, end, newest = its.Voters, own, node
		}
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

		// Releases up to 0.6.0 report the end of their log, but not its voters.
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
