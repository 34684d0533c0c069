package turns

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// CutLost is the kind of error of a [Cut] whose shards a node no longer has. A new cut may succeed.
const CutLost fsm.Kind = "cut_lost"

// Cut has all shards of a group's durable keys, frozen so that they agree on every message. A restore of them loses no
// message, and repeats none.
type Cut interface {
	// ReadShard passes a shard's entries to take, page by page, in the order of their revisions. Read the shards in
	// ascending order, and each once: the earlier ones are freed.
	ReadShard(ctx context.Context, shard int, take func([]*replica.Entry) error) error
	// Close frees the remaining shards.
	Close()
}
