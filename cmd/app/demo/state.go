package demo

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// The keyspace of the failover: its shard map fits on a line.
const (
	failoverShards = 16
	failoverKeys   = 1000
)

// shardsListed fits all shards of a keyspace of the demo on one page.
const shardsListed = 1000

// state is what a failover must keep: a scaling group, a shard map, sticky sessions and a bank.
type state struct {
	group    *client.GroupStatus
	shards   []fsm.ShardView
	sessions *client.SessionStats
	// users has the instance that served each user last.
	users []string
	bank  audit
}

// showState prints the state, once it has settled without a lost node, or on all nodes for "".
func (s *story) showState(ctx context.Context, when, lost string) (st state, err error) {
	began := time.Now()
	err = s.until(ctx, "the state "+when, func() (bool, error) {
		var err error
		st, err = s.readState(ctx, began, lost)
		return err == nil, err
	})
	if err != nil {
		return st, err
	}

	g := st.group
	s.say("%s:", when)
	s.say("  scaling group    %s: %d to %d instances, desired %d, healthy %d on %s", g.Group, g.MinSize, g.MaxSize, g.Desired, g.Healthy, places(g))
	s.say("  shard map        %s: %s", keyspaceName, st.shardLeaders())
	s.say("  sticky sessions  %d on %s", st.sessions.Sessions, st.sessionPlaces())
	s.say("  bank             sum %d: %s", st.bank.sum(), st.bank.places())
	return st, nil
}

// readState fails until every user was served again since a time, and the shards have settled.
func (s *story) readState(ctx context.Context, since time.Time, lost string) (st state, err error) {
	for _, l := range s.loads {
		st.users = append(st.users, l.places(since)...)
	}
	if user := slices.Index(st.users, ""); user >= 0 {
		return st, fmt.Errorf("user %d has had no response", user)
	}

	st.shards, err = s.settledShards(ctx, keyspaceName, lost)
	if err != nil {
		return st, err
	}

	st.bank, err = s.auditBank(ctx, lost)
	if err != nil {
		return st, err
	}

	c, strong := s.fleet.client, client.WithConsistency(client.Strong)
	st.sessions, err = c.SessionStats(ctx, groupName, strong)
	if err != nil {
		return st, err
	}

	// The group comes last, so that an instance that runs now did so when its users were served.
	st.group, err = c.GroupStatus(ctx, groupName, strong)
	return st, err
}

// settledShards fails until the shards of a stored keyspace are led without a lost node, or are on all nodes for "".
func (s *story) settledShards(ctx context.Context, keyspace, lost string) ([]fsm.ShardView, error) {
	shards, err := s.fleet.client.ListShards(ctx, keyspace, client.WithConsistency(client.Strong), client.WithLimit(shardsListed))
	if err != nil {
		return nil, err
	}

	for _, shard := range shards.Items {
		isLed := shard.Node != "" && shard.Node != lost
		isWhole := shard.State == "settled" && len(shard.InSync) == nodeCount
		if !isLed || (lost == "" && !isWhole) {
			return nil, fmt.Errorf("shard %d of %s is %s, with the leader %q", shard.Shard, keyspace, shard.State, shard.Node)
		}
	}
	return shards.Items, nil
}

// shardLeaders lists the shards of each node: "n1 leads 0 2, n2 leads 1 3".
func (st state) shardLeaders() string {
	led := map[string][]string{}
	for _, shard := range st.shards {
		led[shard.Node] = append(led[shard.Node], strconv.Itoa(shard.Shard))
	}

	var parts []string
	for _, node := range slices.Sorted(maps.Keys(led)) {
		parts = append(parts, node+" leads "+strings.Join(led[node], " "))
	}
	return strings.Join(parts, ", ")
}

// sessionPlaces counts the sessions of each node's instances.
func (st state) sessionPlaces() string {
	count := map[string]int{}
	for _, slot := range st.sessions.Slots {
		if slot.Sessions > 0 {
			count[st.instance(slot.Instance).Node] += slot.Sessions
		}
	}
	return perNode(count)
}

// instance returns an instance of the group, or the zero value.
func (st state) instance(id string) fsm.Instance {
	for _, i := range st.group.Instances {
		if i.ID == id {
			return i
		}
	}
	return fsm.Instance{}
}

// compare prints what a failover has changed, and fails if it has lost anything.
func (s *story) compare(before, after state) error {
	was, is := before.group, after.group
	switch {
	case was.MinSize != is.MinSize || was.MaxSize != is.MaxSize || was.Version != is.Version:
		return fmt.Errorf("the settings of group %s have changed", is.Group)
	case len(before.shards) != len(after.shards):
		return fmt.Errorf("the shard map has %d shards, but had %d", len(after.shards), len(before.shards))
	case after.sessions.Sessions < before.sessions.Sessions:
		return fmt.Errorf("the cluster has %d sessions, but had %d", after.sessions.Sessions, before.sessions.Sessions)
	}

	moved := 0
	for user, id := range before.users {
		if after.users[user] == id {
			continue
		}
		if after.instance(id).State == fsm.Running {
			return fmt.Errorf("a session moved to %s although its instance %s still runs", after.users[user], id)
		}
		moved++
	}

	newLeaders := 0
	for k, shard := range after.shards {
		if shard.Node != before.shards[k].Node {
			newLeaders++
		}
	}

	stayed := len(before.users) - moved
	s.say("%d sessions stayed on their instance; the %d whose instance is gone moved to another", stayed, moved)
	s.say("%d of %d shards have a new leader", newLeaders, len(after.shards))
	s.fact("sticky sessions            %d stayed, %d moved because their instance is gone", stayed, moved)
	return nil
}
