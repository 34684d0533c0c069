package turns

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// A client's own receipt must stop delayed copies for a minute, but nobody reads its response once the request has ended. So
// the client tells the leaders, which drop the large responses. A notice that is lost only costs memory until its receipt expires.

const (
	// Notices are gathered for noticeDelay, or until their responses have maxNoticedBytes.
	noticeDelay     = 100 * time.Millisecond
	maxNoticedBytes = 1 << 20
	// maxNotices bounds the notices that wait.
	maxNotices = 4096
	// noticeTimeout bounds one call.
	noticeTimeout = 5 * time.Second
)

// notice says that the request with one of the client's own receipts has ended.
type notice struct {
	keyID
	name   string
	number uint64
}

// notices are those that a client has yet to send.
type notices struct {
	mu    sync.Mutex
	list  []notice
	bytes int
	// timer sends the list; nil while that is empty.
	timer *time.Timer
}

// noteEnd plans a notice for a request that has ended, if its receipt is the client's own and may have a large response.
func (c *Client) noteEnd(r *request, isDeferred bool, response []byte, err error) {
	mayBeLarge := entries.IsWorthDropping(response) || fsm.KindOf(err) == fsm.UnknownOutcome
	if r.receipt.Number == 0 || !mayBeLarge {
		return
	}

	receipt := r.receipt
	if isDeferred {
		receipt.Request = r.id
		receipt = *receipt.Late()
	}

	n := &c.notices
	n.mu.Lock()
	defer n.mu.Unlock()

	if len(n.list) < maxNotices {
		n.list = append(n.list, notice{keyID{r.group, r.key}, receipt.Name, receipt.Number})
	}
	if n.timer == nil {
		n.timer = time.AfterFunc(noticeDelay, c.sendNotices)
	}

	n.bytes += len(response)
	if n.bytes >= maxNoticedBytes && n.timer.Stop() {
		n.timer.Reset(0)
	}
}

func (n *notices) take() (list []notice) {
	n.mu.Lock()
	defer n.mu.Unlock()

	list = n.list
	n.list, n.bytes, n.timer = nil, 0, nil
	return list
}

// sendNotices makes one call to each leader, and repeats none.
func (c *Client) sendNotices() {
	st, byLeader := c.cluster.State(), map[string][]notice{}
	for _, n := range c.notices.take() {
		leader := entries.LeaderOf(st, n.group, n.key)
		byLeader[leader] = append(byLeader[leader], n)
	}

	ctx, cancel := context.WithTimeout(context.Background(), noticeTimeout)
	defer cancel()

	var wg sync.WaitGroup
	for _, list := range byLeader {
		wg.Go(func() { _, _ = c.CallLeader(ctx, list[0].group, list[0].key, encodeNotices(list)) })
	}
	wg.Wait()
}

func encodeNotices(list []notice) []byte {
	b := appendNumbers([]byte{callsNotices}, uint64(len(list)))
	for _, n := range list {
		b = appendNumbers(appendTexts(b, n.group, n.key, n.name), n.number)
	}
	return b
}

func readNotices(in *replica.Reader) (list []notice) {
	for n := in.Uint(); n > 0 && !in.Bad; n-- {
		list = append(list, notice{keyID{readText(in), readText(in)}, readText(in), in.Uint()})
	}
	return list
}

// dropDelivered drops the responses that notices name. It needs no key, because each step compares the receipt's number.
func (r *Runner) dropDelivered(ctx context.Context, list []notice) answer {
	var written []Pending
	for _, n := range list {
		isDropped := false
		run := func(shard entries.Shard, now time.Time) (result entries.Result, _ error) {
			result, isDropped = entries.DropDelivered(shard, n.key, &entries.Receipt{Name: n.name, Number: n.number}, now)
			return result, nil
		}
		if pending, err := r.cfg.Store.Apply(ctx, &Step{Group: n.group, Key: n.key, Run: run}); err == nil && isDropped {
			written = append(written, pending)
		}
	}

	for _, pending := range written {
		_ = pending.Wait(ctx) // a lost write leaves the response until its receipt expires
	}
	return answer{}
}
