package resp

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// callPublish carries a batch: the sender's node, process and batch number, then the messages. The response has the number
// of receivers of each.
const callPublish = "redis-publish"

const (
	// peerWait is how long a client waits for other nodes to report their subscribers.
	peerWait = 250 * time.Millisecond
	// relayTimeout is how long a batch may take, and relayPause the time after one that has failed.
	relayTimeout = 2 * time.Second
	relayPause   = 100 * time.Millisecond
	// maxRelayBacklog bounds what waits for one node, and batchSize is about the most of one call.
	maxRelayBacklog = 8 << 20
	batchSize       = 1 << 20
)

// relay is what waits for another node. It has a sender while there is something to send.
type relay struct {
	queue     []outgoing
	bytes     int
	isSending bool
	callBegan time.Time // zero between calls
	wasSlow   bool      // the last call has failed, or taken longer than peerWait
}

// isResponsive reports whether publishers should wait for the node.
func (r *relay) isResponsive() bool {
	return !r.wasSlow && (r.callBegan.IsZero() || time.Since(r.callBegan) < peerWait)
}

// outgoing is a message for one node.
type outgoing struct {
	*message
	receipt *receipt // nil if the publisher does not wait for this node
}

// receipt gathers how many subscriptions a message has reached. The broker's relayMu guards it.
type receipt struct {
	receivers int
	missing   int           // nodes that have not reported
	complete  chan struct{} // nil if none was ever missing
	deadline  time.Time
}

// origin is the last batch that has come from a node.
type origin struct {
	mu             sync.Mutex
	process, batch uint64
}

// publish delivers a message at this node, and queues it for the others. It never waits for them.
func (b *Broker) publish(m *message) *receipt {
	b.metrics.published.Inc()
	receipt := &receipt{receivers: b.deliver(m), deadline: time.Now().Add(peerWait)}
	nodes := b.otherNodes()

	b.relayMu.Lock()
	defer b.relayMu.Unlock()
	for _, node := range nodes {
		r := b.relays[node]
		if r == nil {
			r = &relay{}
			b.relays[node] = r
		}
		if r.bytes+m.size() > maxRelayBacklog {
			b.metrics.dropped.Inc()
			continue
		}

		out := outgoing{message: m}
		if r.isResponsive() {
			out.receipt = receipt
			receipt.missing++
		}
		r.queue = append(r.queue, out)
		r.bytes += m.size()

		if !r.isSending {
			r.isSending = true
			b.senders.Go(func() { b.send(node, r) })
		}
	}

	if receipt.missing > 0 {
		receipt.complete = make(chan struct{})
	}
	return receipt
}

func (b *Broker) otherNodes() (nodes []string) {
	for name, n := range b.peers.State().Nodes.All() {
		if name != b.node && n.State != fsm.NodeStateDown {
			nodes = append(nodes, name)
		}
	}
	return nodes
}

// await returns the number of receivers that is known when all nodes have reported, or the time is over.
func (b *Broker) await(r *receipt) (receivers int) {
	if r.complete != nil {
		timer := time.NewTimer(time.Until(r.deadline))
		defer timer.Stop()
		select {
		case <-r.complete:
		case <-timer.C:
		}
	}

	b.relayMu.Lock()
	defer b.relayMu.Unlock()
	return r.receivers
}

// send passes a relay's queue on until it is empty. No batch is sent twice: it may have arrived.
func (b *Broker) send(node string, r *relay) {
	for batch := b.take(node, r); len(batch) > 0; batch = b.take(node, r) {
		ctx, cancel := context.WithTimeout(b.ctx, relayTimeout)
		response, err := b.peers.Call(ctx, node, callPublish, b.encodeBatch(batch))
		cancel()

		b.settle(r, batch, response, err)
		if err != nil {
			async.Sleep(b.ctx, relayPause)
		}
	}
}

// take returns the next batch. Without one, the relay has no sender any more.
func (b *Broker) take(node string, r *relay) []outgoing {
	b.relayMu.Lock()
	defer b.relayMu.Unlock()

	if len(r.queue) == 0 || b.ctx.Err() != nil {
		r.queue, r.bytes, r.isSending = nil, 0, false
		if !r.wasSlow {
			delete(b.relays, node)
		}
		return nil
	}

	n, size := 0, 0
	for n < len(r.queue) && size < batchSize {
		size += r.queue[n].size()
		n++
	}
	batch := r.queue[:n:n]
	r.queue = r.queue[n:]
	r.bytes -= size
	r.callBegan = time.Now()
	return batch
}

// settle tells the publishers of a batch how it has ended.
func (b *Broker) settle(r *relay, batch []outgoing, response []byte, err error) {
	if err != nil {
		b.metrics.dropped.Add(float64(len(batch)))
		response = nil
	}

	b.relayMu.Lock()
	defer b.relayMu.Unlock()
	r.wasSlow = err != nil || time.Since(r.callBegan) >= peerWait
	r.callBegan = time.Time{}

	counts := replica.Reader{B: response}
	for _, out := range batch {
		receivers := int(counts.Uint())
		if out.receipt == nil {
			continue
		}
		out.receipt.receivers += receivers
		out.receipt.missing--
		if out.receipt.missing == 0 {
			close(out.receipt.complete)
		}
	}
	clear(batch) // the queue's array outlives it
}

func (b *Broker) encodeBatch(batch []outgoing) []byte {
	raw := replica.AppendText(nil, b.node)
	raw = binary.AppendUvarint(raw, b.process)
	raw = binary.AppendUvarint(raw, b.batches.Add(1))
	for _, m := range batch {
		raw = replica.AppendText(raw, m.keyspace)
		raw = replica.AppendText(raw, m.channel)
		raw = replica.AppendText(raw, m.payload)
	}
	return raw
}

// serveBatch delivers another node's messages. A batch that a later one has overtaken is dropped, which keeps the order.
func (b *Broker) serveBatch(_ context.Context, raw []byte) (counts []byte, err error) {
	in := replica.Reader{B: raw}
	node, process, number := string(in.Bytes()), in.Uint(), in.Uint()
	var batch []*message
	for len(in.B) > 0 {
		batch = append(batch, &message{keyspace: string(in.Bytes()), channel: string(in.Bytes()), payload: bytes.Clone(in.Bytes())})
	}
	if in.Bad {
		return nil, errors.New("cannot decode published messages")
	}

	from := b.originOf(node)
	from.mu.Lock()
	defer from.mu.Unlock()
	if process == from.process && number <= from.batch {
		return nil, errors.New("later messages have arrived already")
	}
	from.process, from.batch = process, number

	for _, m := range batch {
		counts = binary.AppendUvarint(counts, uint64(b.deliver(m)))
	}
	return counts, nil
}

func (b *Broker) originOf(node string) *origin {
	b.relayMu.Lock()
	defer b.relayMu.Unlock()

	if b.origins[node] == nil {
		b.origins[node] = &origin{}
	}
	return b.origins[node]
}
