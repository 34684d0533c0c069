package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/oapi-codegen/nullable"

	"github.com/pacelinehq/paceline/e2e/openapi/testdata/api"
)

const strong = "strong"

var users = []string{"anna", "ben", "cleo"}

// create makes the group with its policies, the shard map and the sessions.
func (t tour) create() {
	ok(t.PutTemplateWithResponse(t.ctx, "web", nil, api.Template{
		Driver: new("process"), Command: new("@sample"), HealthCheck: &api.HealthCheck{Type: "http", Path: new("/healthz")},
	}))
	ok(t.PutGroupWithResponse(t.ctx, "web", nil, api.Group{
		Template: "web", MinSize: new(int64(3)), MaxSize: new(int64(9)),
		Service: &api.Service{Stickiness: &api.Stickiness{Strategy: new(api.StickinessStrategy("sticky"))}},
	}))
	t.putPolicy("busy", "greater", 100, "up", "1h")
	t.putPolicy("quiet", "less", 10, "down", "5s")
	t.until("3 healthy instances", func() bool { return t.groupStatus().Healthy == 3 })

	ok(t.PutKeyspaceWithResponse(t.ctx, "orders", nil, api.Keyspace{Owners: new("web"), Shards: new(int64(16)), ReleaseTimeout: new("1s")}))
	t.awaitShards(3)
	shard := ok(t.LookupKeyWithResponse(t.ctx, "orders", &api.LookupKeyParams{Key: "order-42"})).JSON200
	check(shard.Keyspace == "orders" && shard.Owner != nil, "the key's shard is %+v", shard)

	for _, user := range users {
		ok(t.RouteSessionWithResponse(t.ctx, "web", user, nil))
	}
}

func (t tour) putPolicy(name string, operator api.PolicyOperator, threshold float64, direction api.PolicyDirection, cooldown string) {
	ok(t.PutPolicyWithResponse(t.ctx, "web", name, nil, api.Policy{
		Metric: new("queue"), Operator: &operator, Threshold: &threshold, Direction: &direction, Adjustment: new(int64(3)), Cooldown: &cooldown,
	}))
}

func (t tour) groupStatus() *api.GroupStatus {
	return ok(t.GetGroupStatusWithResponse(t.ctx, "web", &api.GetGroupStatusParams{Consistency: new(api.GetGroupStatusParamsConsistency(strong))})).JSON200
}

func (t tour) awaitShards(owners int) {
	t.until("the shards", func() bool {
		status := ok(t.GetKeyspaceStatusWithResponse(t.ctx, "orders", nil)).JSON200
		list, _ := status.Owners.Get()
		return len(list) == owners && strings.Contains(status.Explanation, "all shards are in place")
	})
}

// scale reports the length of a queue until a policy has changed the group's size.
func (t tour) scale(queue float64, size int64, policy string) {
	samples := nullable.NewNullableWithValue([]api.MetricSample{{Metric: "queue", Value: queue}})
	t.until("the policy "+policy, func() bool {
		ok(t.PushMetricsWithResponse(t.ctx, "web", api.MetricsRequest{Samples: samples}))
		return t.groupStatus().Desired == size
	})

	change := t.groupStatus().LastChange
	check(change.To == size && *change.Policy == policy, "the last change is %+v", change)
}

func (t tour) scaleOut() {
	t.scale(500, 6, "busy")
	t.awaitShards(6)
}

func (t tour) scaleIn() { t.scale(0, 3, "quiet") }

func (t tour) printLeader() {
	fmt.Println(ok(t.GetClusterWithResponse(t.ctx, &api.GetClusterParams{Consistency: new(api.GetClusterParamsConsistency(strong))})).JSON200.Leader)
}

// printState prints the size and the cooldown in one line, then each shard and session, and last the nodes that are down.
func (t tour) printState() {
	policy := ok(t.GetPolicyWithResponse(t.ctx, "web", "busy", &api.GetPolicyParams{Consistency: new(api.GetPolicyParamsConsistency(strong))})).JSON200
	fmt.Println("desired", t.groupStatus().Desired, "cooldown", *policy.Cooldown, "since", *policy.LastTriggeredAt)

	owners := map[int64]string{}
	page := &api.ListShardsParams{Limit: new(int64(10))}
	for isFirst := true; isFirst || page.Cursor != nil; isFirst = false {
		list := ok(t.ListShardsWithResponse(t.ctx, "orders", page)).JSON200
		for _, shard := range list.Items.MustGet() {
			owners[shard.Shard] = valueOf(shard.Owner)
		}
		page.Cursor = list.Next
	}
	check(len(owners) == 16, "the pages have %d shards", len(owners))
	for _, shard := range slices.Sorted(maps.Keys(owners)) {
		fmt.Println("shard", shard, owners[shard])
	}

	for _, user := range users {
		fmt.Println("session", user, ok(t.GetSessionWithResponse(t.ctx, "web", user, nil)).JSON200.Instance)
	}
	for _, node := range ok(t.ListNodesWithResponse(t.ctx, nil)).JSON200.Items.MustGet() {
		if node.State == "down" {
			fmt.Println(node.Name, "is down")
		}
	}
}

func valueOf(optional *string) string {
	if optional == nil {
		return ""
	}
	return *optional
}
