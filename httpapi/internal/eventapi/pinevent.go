package eventapi

import (
	"fmt"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// pinEvents returns an event for each pin that a change of a row of shards has set or removed.
func pinEvents(c fsm.Change) (events []client.Event) {
	if c.Table != fsm.TableShards || c.Created() {
		return nil
	}

	old := c.Old().(*fsm.ShardRow)
	row, _ := c.New().(*fsm.ShardRow)
	for n, before := range old.Shards {
		pin := ""
		if row != nil && n < len(row.Shards) {
			pin = row.Shards[n].Pin
		}
		if pin != before.Pin {
			events = append(events, pinEvent(c, n, pin))
		}
	}
	return events
}

// pinEvent describes the new pin of the nth shard of a row; "" for none.
func pinEvent(c fsm.Change, n int, pin string) client.Event {
	old := c.Old().(*fsm.ShardRow)
	shard := fmt.Sprintf("shard %d of keyspace %s", old.First+n, old.Keyspace)
	if pin != "" {
		return client.Event{Type: "shard.pinned", Group: c.New().(*fsm.ShardRow).Owners, Instance: pin, Message: shard + " was pinned to instance " + pin}
	}

	ended := old.Shards[n].Pin
	return client.Event{Type: "shard.unpinned", Group: old.Owners, Instance: ended, Message: shard + " is no longer pinned to instance " + ended}
}
