package entries

import (
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// listBacklogs responds with the shard's next keys that have tasks, up to a limit and within a budget. It reads one entry for
// each key, however many tasks that has.
func (k *key) listBacklogs(after string, limit int) {
	const prefix = taskCountKind + "{"
	from := prefix
	if after != "" {
		from = taskCountKind + tagOf(HeadName(after)) + afterTag
	}

	var b budget
	var rows []byte
	hasMore := false
	k.shard.Scan(from, prefix, func(name, stored string) bool {
		hasMore = b.entries == limit || b.isSpent()
		if hasMore {
			return false
		}

		b.spend(name)
		if owner, isValid := keyIn(name); isValid {
			rows = appendSize(replica.AppendText(rows, owner), readSize(&replica.Reader{B: []byte(stored)}))
		}
		return true
	})
	k.result.Response = append(appendFlag(nil, hasMore), rows...)
}

// DecodeBacklogs decodes the response to ListBacklogs. With hasMore, the next step goes on after the last key.
func DecodeBacklogs(b []byte) (list []durablekeys.Backlog, hasMore bool, err error) {
	in := replica.Reader{B: b}
	hasMore = in.Uint() != 0
	for len(in.B) > 0 && !in.Bad {
		list = append(list, durablekeys.Backlog{Key: string(in.Bytes()), Size: readSize(&in)})
	}

	if in.Bad || (hasMore && len(list) == 0) {
		return nil, false, errDamaged()
	}
	return list, hasMore, nil
}
