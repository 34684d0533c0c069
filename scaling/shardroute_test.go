package scaling_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func routeByShard(g *fsm.Group) {
	g.Update.Canary = nil
	g.Service = &fsm.Service{RouteByShard: &fsm.ShardRoute{Keyspace: "rooms", Key: "path:1"}}
}

func TestACanaryOfAGroupThatRoutesByShardSaysWhyItWaits(t *testing.T) {
	w := onCanary(t, good, func(w *world) { w.noTraffic = true })
	w.change(routeByShard)
	w.until(fsm.RolloutStalled)
	w.says("the group routes by shard")
}

func TestTheWatchOfAGroupThatRoutesByShardReportsAtOnce(t *testing.T) {
	w := watched(t, quick)
	w.change(routeByShard)
	w.behaves[4] = failsSome
	w.untilWatch(fsm.WatchReported, "the group routes by shard")
	w.want("comparisons", w.watch().Comparisons, 0)
}
