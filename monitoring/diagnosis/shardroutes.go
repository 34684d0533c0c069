package diagnosis

import (
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// shardRouteBroken reports a group whose route does not fit its keyspace. The keyspace may have been created, deleted or
// resharded after the route was checked.
func shardRouteBroken(d *diagnosis) {
	for name, g := range d.State.Groups.All() {
		if g.Deleting || g.Service == nil || g.Service.RouteByShard == nil {
			continue
		}

		route := g.Service.RouteByShard
		k, exists := d.State.Keyspaces.Get(route.Keyspace)
		switch {
		case route.Durable:
			d.reportMissingDurableKeyspace(name)
		case !exists:
			d.report(name, time.Time{}, "create it: paceline keyspace create "+route.Keyspace+" --owners "+name,
				"group %s routes by keyspace %s, which does not exist, so its requests get 503", name, route.Keyspace)
		case k.Owners != name:
			d.report(name, time.Time{}, "route by a keyspace that it owns: paceline group update "+name+" --route-by-shard KEYSPACE",
				"group %s routes by keyspace %s, whose shards it does not own, so its requests get 503", name, k.Name)
		case route.Key == "" && k.Shards > 1:
			d.report(name, time.Time{}, "say where requests have their key, for example: paceline group update "+name+" --shard-key path:1",
				"group %s has no shard key, but keyspace %s has %d shards, so its requests get 503", name, k.Name, k.Shards)
		}
	}
}

// reportMissingDurableKeyspace reports a group that lacks a keyspace of its durable keys. Only a restore causes that: it
// keeps the live keyspaces, and one of them may have the name.
func (d *diagnosis) reportMissingDurableKeyspace(group string) {
	for _, name := range []string{group, fsm.DurableDataName(group)} {
		k, exists := d.State.Keyspaces.Get(name)
		switch {
		case !exists:
			d.report(group, time.Time{}, "create it: paceline keyspace create "+name,
				"group %s lacks keyspace %s, so its durable keys do not work", group, name)
		case k.Durable != group:
			d.report(group, time.Time{}, "save what you need of that keyspace, delete it, and then run: paceline keyspace create "+name,
				"group %s needs the name of keyspace %s, which has other data, so its durable keys do not work", group, name)
		}
	}
}

// ownersLackStorage reports a group that keeps instances from before its keys became durable, as it does when the rollout
// that would have replaced them is rolled back. The storage refuses their tokens.
func ownersLackStorage(d *diagnosis) {
	for name, g := range d.State.Groups.All() {
		owners, _, isDurable := d.State.DurableKeyspaces(name)
		if !isDurable || g.Deleting {
			continue
		}

		for _, i := range d.State.InstancesOf(name) {
			if i.State.Active() && i.Release() == g.Release() && durablekeys.LacksStorage(i, owners) {
				d.report(name, time.Time{}, "replace them: paceline group restart "+name,
					"group %s has instances that started before its keys became durable, so they cannot reach the storage", name)
				break
			}
		}
	}
}
