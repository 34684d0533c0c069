package durablekeys

import "github.com/pacelinehq/paceline/fsm"

// LacksStorage reports whether an instance is older than the shard map of its group's durable keys. It either has no
// address of the storage, or has sent its token to a port that was closed since, where another program may have collected it.
func LacksStorage(i *fsm.Instance, shardMap *fsm.Keyspace) bool {
	return i.LaunchedAt.Before(shardMap.CreatedAt)
}

// ClientTracker is a [Server] that knows whether an instance of its node may still call it.
type ClientTracker interface {
	HasClients(s *fsm.State) bool
}
