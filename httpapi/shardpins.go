package httpapi

import (
	"fmt"
	"net/http"
	"strconv"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// shardOfPin returns the number of the request's shard, and the generation that it refers to; nil for the present one.
func (c *call) shardOfPin() (shard int, generation *uint64, err error) {
	shard, err = c.shardNumber()
	if err != nil || !c.query.Has("generation") {
		return shard, nil, err
	}

	n, err := strconv.ParseUint(c.query.Get("generation"), 10, 64)
	if err != nil {
		return 0, nil, invalidField("query", "", "generation", "must be a non-negative integer")
	}
	return shard, &n, nil
}

func pinShard(c *call) error {
	var req client.PinRequest
	if err := c.body(&req, nil); err != nil {
		return err
	}
	if req.Instance == "" {
		return invalidField("body", "", "instance", "is required").WithHint("to unpin the shard, send DELETE")
	}
	n, generation, err := c.shardOfPin()
	if err != nil {
		return err
	}

	res, err := c.write(fsm.PinShard{Keyspace: c.param("keyspace"), Shard: n, Generation: generation, Instance: req.Instance})
	if err != nil {
		return err
	}
	if shard, is := res.Value.(*fsm.ShardView); is {
		return c.json(http.StatusOK, shard)
	}

	s := c.s.cfg.Cluster.State() // a repeated request has no value
	if s.Index() < res.Index {
		return errOutcomeLost()
	}
	shard, err := c.shard(s)
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, shard)
}

func unpinShard(c *call) error {
	n, generation, err := c.shardOfPin()
	if err != nil {
		return err
	}
	return c.remove(fsm.UnpinShard{Keyspace: c.param("keyspace"), Shard: n, Generation: generation})
}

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
