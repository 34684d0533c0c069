package resp

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/sharding/replica"
)

// callSubscriptions asks a node for its subscriptions of one kind to a keyspace, and optionally only for some names.
// The response has each name with its number of subscribers.
const callSubscriptions = "redis-subscriptions"

// maxCounted is how many channels PUBSUB NUMSUB accepts.
const maxCounted = 1000

// pubsub describes the subscriptions at all nodes that respond: PUBSUB CHANNELS [pattern] | NUMSUB [channel …] | NUMPAT.
func pubsub(c *client, ctx context.Context, args [][]byte) {
	names := args[2:]
	if !c.hasBroker(ctx, names...) {
		return
	}

	b := c.s.cfg.Broker
	switch sub := strings.ToLower(string(args[1])); {
	case sub == "channels" && len(names) <= 1:
		c.listChannels(ctx, b.countEverywhere(ctx, c.keyspace, toChannel, nil), names)
	case sub == "numpat" && len(names) == 0:
		c.out = redcon.AppendInt(c.out, int64(len(b.countEverywhere(ctx, c.keyspace, toPattern, nil))))
	case sub == "numsub" && len(names) > maxCounted:
		c.fail("ERR at most %d channels can be counted at once", maxCounted)
	case sub == "numsub":
		counts := b.countEverywhere(ctx, c.keyspace, toChannel, names)
		c.out = redcon.AppendArray(c.out, 2*len(names))
		for _, name := range names {
			c.out = redcon.AppendBulk(c.out, name)
			c.out = redcon.AppendInt(c.out, int64(counts[string(name)]))
		}
	default:
		c.fail("ERR unknown subcommand or wrong number of arguments for '%s'. Try PUBSUB HELP.", shorten(args[1]))
	}
}

// listChannels responds with the channels that match the pattern, if there is one.
func (c *client) listChannels(ctx context.Context, counts map[string]int, pattern [][]byte) {
	channels := slices.Sorted(maps.Keys(counts))
	if len(pattern) > 0 {
		glob := string(pattern[0])
		channels = slices.DeleteFunc(channels, func(name string) bool { return ctx.Err() != nil || !matches(glob, name) })
	}
	if ctx.Err() != nil {
		c.fail("ERR listing the channels took more than %s", timeout)
		return
	}

	c.out = redcon.AppendArray(c.out, len(channels))
	for _, name := range channels {
		c.out = redcon.AppendBulkString(c.out, name)
	}
}

// countEverywhere returns the numbers of subscribers by name, for some names or all.
func (b *Broker) countEverywhere(ctx context.Context, keyspace string, k kind, names [][]byte) map[string]int {
	ctx, cancel := context.WithTimeout(ctx, peerWait)
	defer cancel()

	request := binary.AppendUvarint(replica.AppendText(nil, keyspace), uint64(k))
	for _, name := range names {
		request = replica.AppendText(request, name)
	}

	counts := map[string]int{}
	var mu sync.Mutex
	add := func(response []byte, err error) {
		mu.Lock()
		defer mu.Unlock()
		for in := (replica.Reader{B: response}); err == nil && len(in.B) > 0; {
			name := string(in.Bytes())
			counts[name] += int(in.Uint())
		}
	}

	var wg sync.WaitGroup
	for _, node := range b.otherNodes() {
		wg.Go(func() { add(b.peers.Call(ctx, node, callSubscriptions, request)) })
	}
	add(b.serveSubscriptions(ctx, request))
	wg.Wait()
	return counts
}

func (b *Broker) serveSubscriptions(_ context.Context, request []byte) (response []byte, err error) {
	in := replica.Reader{B: request}
	space, k := b.space(string(in.Bytes())), in.Uint()
	var names []string
	for len(in.B) > 0 {
		names = append(names, string(in.Bytes()))
	}
	if in.Bad || k > uint64(toPattern) {
		return nil, errors.New("cannot decode the request for subscriptions")
	}
	if space == nil {
		return nil, nil
	}

	space.mu.Lock()
	defer space.mu.Unlock()
	if names == nil {
		names = slices.Collect(maps.Keys(space.subscribers[k]))
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		response = replica.AppendText(response, name)
		response = binary.AppendUvarint(response, uint64(len(space.subscribers[k][name])))
	}
	return response, nil
}
