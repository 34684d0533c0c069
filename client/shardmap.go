package client

import "github.com/pacelinehq/paceline/fsm"

// ShardMap is a picture of a whole keyspace whose size does not grow with the number of shards.
type ShardMap struct {
	// Parts are at most 128 runs of neighbouring shards, in order.
	Parts []ShardRun `json:"parts"`
	// Shards are those of the part that was asked for, or else the 8 busiest.
	Shards []LoadedShard `json:"shards"`
	// Moves are the first 20 shards that are on their way to other nodes or owners.
	Moves []ShardMove `json:"moves"`
	// Moving counts all such shards.
	Moving int `json:"moving"`
	// Silent are nodes that lead shards and did not answer.
	Silent []string `json:"silent,omitempty"`
}

// ShardUse is the size and the load of some shards.
type ShardUse struct {
	// Keys is how many values there are.
	Keys int `json:"keys"`
	// Bytes is what they take in the memory of each replica.
	Bytes int `json:"bytes"`
	// Requests is how many came to the leaders each second, as an average of the last ten seconds.
	Requests float64 `json:"requests"`
}

// ShardRun is a run of neighbouring shards.
type ShardRun struct {
	// First is the number of the first shard.
	First int `json:"first"`
	// Last is the number of the last shard.
	Last int `json:"last"`
	// States counts the shards by their state.
	States map[string]int `json:"states"`
	// Measured counts the shards whose use is known. It is 0 if instances keep the data.
	Measured int `json:"measured"`
	// Use is the sum of the measured shards.
	Use ShardUse `json:"use"`
}

// LoadedShard is a shard with its size and load.
type LoadedShard struct {
	fsm.ShardView
	// Use is left out if it is not known.
	Use *ShardUse `json:"use,omitempty"`
}

// ShardMove is a shard on its way to other nodes or to another owner.
type ShardMove struct {
	LoadedShard
	// Copied is how many keys each new node has so far. A node that did not answer is absent.
	Copied map[string]int `json:"copied,omitempty"`
}

// KeyCopies is a key's shard, and what each of its nodes holds of the key.
type KeyCopies struct {
	fsm.ShardView
	// Copies are by node. A node that did not answer, or does not know the shard yet, is absent.
	Copies map[string]KeyCopy `json:"copies"`
}

// KeyCopy is the newest value of a key on one node. Its write may not be acknowledged yet.
type KeyCopy struct {
	// Revision is that of the write, as text because it may have more than 53 bits. It is left out if the node has no value.
	Revision string `json:"revision,omitempty"`
	// Bytes is the size of the value.
	Bytes int `json:"bytes"`
	// Preview has the first 256 bytes of the value, with U+FFFD for those that are not text.
	Preview string `json:"preview"`
}
