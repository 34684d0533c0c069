package resp

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/tidwall/redcon"
)

// Channels belong to the connection's keyspace, so the rights to its data are also those to its messages.

// maxUnconfirmed bounds the bytes that a connection publishes before it waits for the other nodes.
const maxUnconfirmed = 256 << 10

// subscribedCommands are all that RESP2 allows while a connection has subscriptions.
var subscribedCommands = map[string]bool{
	"subscribe": true, "psubscribe": true, "unsubscribe": true, "punsubscribe": true, "ping": true, "quit": true, "reset": true,
}

// pushNames are the names of the confirmations, by kind.
var pushNames = [2]struct{ subscribe, unsubscribe string }{{"subscribe", "unsubscribe"}, {"psubscribe", "punsubscribe"}}

// hasBroker reports whether pub/sub is available, or tells the client why not.
func (c *client) hasBroker(ctx context.Context, names ...[]byte) bool {
	switch {
	case c.s.cfg.Broker == nil:
		c.refuse(ctx, "ERR pub/sub is not available on this server")
	case slices.ContainsFunc(names, func(name []byte) bool { return len(name) > maxChannel }):
		c.refuse(ctx, "ERR a channel or pattern may be at most %d bytes long", maxChannel)
	default:
		return true
	}
	return false
}

// publish is PUBLISH channel message. The response follows with the next flush, so a pipeline shares its calls to other nodes.
func publish(c *client, ctx context.Context, args [][]byte) {
	if !c.hasBroker(ctx, args[1]) {
		return
	}

	m := &message{keyspace: c.keyspace, channel: string(args[1]), payload: bytes.Clone(args[2])}
	c.receipts = append(c.receipts, c.s.cfg.Broker.publish(m))
	c.unconfirmed += m.size()
	if c.unconfirmed > maxUnconfirmed {
		c.reportReceivers()
	}
}

// reportReceivers responds to the PUBLISH commands that wait.
func (c *client) reportReceivers() {
	for _, r := range c.receipts {
		c.out = redcon.AppendInt(c.out, int64(c.s.cfg.Broker.await(r)))
	}
	c.receipts, c.unconfirmed = nil, 0
}

func subscribeTo(k kind) func(*client, context.Context, [][]byte) {
	return func(c *client, ctx context.Context, args [][]byte) {
		if !c.hasBroker(ctx, args[1:]...) {
			return
		}
		if c.subscriber == nil {
			c.subscriber = c.s.cfg.Broker.newSubscriber(c.conn, c.keyspace, c.resp3)
		}

		for _, name := range args[1:] {
			err := c.s.cfg.Broker.subscribe(c.subscriber, k, string(name), func() {
				c.confirm(pushNames[k].subscribe, name)
				c.queueResponses()
			})
			if err != nil {
				c.fail("ERR %v", err)
				break
			}
		}
	}
}

func unsubscribeFrom(k kind) func(*client, context.Context, [][]byte) {
	return func(c *client, _ context.Context, args [][]byte) {
		names := args[1:]
		if len(names) == 0 && c.subscriber != nil {
			for _, name := range slices.Sorted(maps.Keys(c.subscriber.names[k])) {
				names = append(names, []byte(name))
			}
		}
		if len(names) == 0 {
			c.confirm(pushNames[k].unsubscribe, nil)
		}

		for _, name := range names {
			if c.subscriber != nil {
				c.s.cfg.Broker.unsubscribe(c.subscriber, k, string(name))
			}
			c.confirm(pushNames[k].unsubscribe, name)
		}
	}
}

// confirm responds to a change of subscriptions. name is nil if there was none to end.
func (c *client) confirm(change string, name []byte) {
	c.out = appendPush(c.out, c.resp3, change, 2)
	if name == nil {
		c.out = redcon.AppendNull(c.out)
	} else {
		c.out = redcon.AppendBulk(c.out, name)
	}

	count := 0
	if c.subscriber != nil {
		count = c.subscriber.count()
	}
	c.out = redcon.AppendInt(c.out, int64(count))
}

// queueResponses is how a connection with subscriptions sends its responses.
func (c *client) queueResponses() {
	c.translate()
	if len(c.out) > 0 {
		c.subscriber.push(delivery{message: &message{payload: c.out}})
	}
	c.out, c.translated = nil, 0
}

// reviewSubscriber runs after whatever may have changed a connection's subscriptions, keyspace or rights.
func (c *client) reviewSubscriber() {
	s := c.subscriber
	s.resp3.Store(c.resp3)

	keyspace := s.space.keyspace
	if c.rights == nil || c.unsure != nil || c.keyspace != keyspace || !c.rights.MayUseData(keyspace, false) {
		s.disconnect()
	}
	if s.count() == 0 || s.isDisconnected() {
		c.endSubscriptions()
	}
}

// endSubscriptions returns the connection to writing its own responses.
func (c *client) endSubscriptions() {
	s := c.subscriber
	if s == nil {
		return
	}

	s.finish()
	c.subscriber = nil
	if s.isDisconnected() {
		c.ends = true
		return
	}
	_ = c.conn.SetReadDeadline(time.Time{})
}

// wakeForRecheck has the next read of a subscriber end when its token is due to be checked: it may never send a command again.
// It reports whether the connection goes on.
func (c *client) wakeForRecheck(ctx context.Context) bool {
	_ = c.conn.SetReadDeadline(c.checked.Add(recheck))
	return ctx.Err() == nil && !c.subscriber.isDisconnected() // their deadlines may just have been replaced
}
