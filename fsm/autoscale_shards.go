package fsm

// RoutedShards describes the keyspace by which a group routes its requests.
type RoutedShards struct {
	// Keyspace is its name, and Count its number of shards.
	Keyspace string `json:"keyspace,omitempty"`
	Count    int    `json:"count,omitempty"`
	// Busiest is the shard with the most requests, and Share its part of all requests, from 0 to 1. Share is absent if
	// too few requests were counted.
	Busiest int     `json:"busiest,omitempty"`
	Share   float64 `json:"share,omitempty"`
	// FrozenOwners is present if the shard map is frozen. It is the number of instances that own shards, and at least 1.
	FrozenOwners int `json:"frozenOwners,omitempty"`
}

// Values of [Evaluation.ShardLimit], which also name a [Clamp].
const (
	// LimitShards is for a group that has an instance for each shard.
	LimitShards = "shards"
	// LimitHotShard is for a group in which only the owner of the busiest shard needs help.
	LimitHotShard = "hotShard"
)
