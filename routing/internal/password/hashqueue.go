package password

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxHashWaiters bounds the requests of a service that wait for bcrypt.
	maxHashWaiters = 64
	// strikeMemory is how long a wrong password counts against its sender at least, unless maxGuessers others follow.
	strikeMemory = 30 * time.Minute
	// refusalMemory is how long a queue counts as refusing after a request got no turn.
	refusalMemory = 30 * time.Second
)

// hashQueue gives the requests of one service their turns at bcrypt, one at a time. A node checks only a few hashes a
// second, so in the order of arrival a few guessers would keep all users out. Instead, the request goes first whose
// sender has wasted the fewest hashes, and a full queue drops the request that would go last. Being dropped does not
// count against a client. The zero value is ready.
type hashQueue struct {
	mu      sync.Mutex
	current *hashRequest   // has the turn; nil only while nobody waits
	waiting []*hashRequest // the next one first

	// strikes counts the wasted hashes of clients and of their networks. It becomes oldStrikes when it is full or old.
	strikes, oldStrikes map[netip.Prefix]int
	rotatedAt           time.Duration

	refusingUntil atomic.Int64 // on the proxy's clock
}

// hashRequest is one request for a turn.
type hashRequest struct {
	user            *login
	client, network netip.Prefix
	// strikes are those of the client and its network, and one for each earlier request of the client in the queue,
	// so that a burst cannot fill it before its first guess has failed.
	strikes int
	// userStrikes decides between equals: guessers of one name at ever new addresses do not delay other names.
	userStrikes int
	// called gets true when the request has the turn, and false when it has left the queue without one.
	called chan bool
}

// await returns whether a request has got the turn, which it must end with [hashQueue.done]. It gets none if it is
// dropped, if ctx ends, or if another request has matched the user's hash.
func (q *hashQueue) await(ctx context.Context, u *login, client netip.Addr, now time.Duration) bool {
	r := &hashRequest{user: u, client: guesserOf(client), network: guesserNetworkOf(client), called: make(chan bool, 1)}
	q.enter(r, now)

	select {
	case hasTurn := <-r.called:
		return hasTurn
	case <-ctx.Done():
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	q.dismiss(func(w *hashRequest) bool { return w == r })
	return <-r.called // the turn may have come first
}

func (q *hashQueue) enter(r *hashRequest, now time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.rotate(now)
	if q.current == nil {
		q.current = r
		r.called <- true
		return
	}

	r.userStrikes = r.user.strikes
	r.strikes = q.strikesOf(r.client) + q.strikesOf(r.network)
	for _, earlier := range slices.Concat([]*hashRequest{q.current}, q.waiting) {
		if earlier.client == r.client {
			r.strikes++
		}
	}

	q.waiting = append(q.waiting, r)
	q.sort()
	if len(q.waiting) > maxHashWaiters {
		last := q.waiting[maxHashWaiters]
		q.dismiss(func(w *hashRequest) bool { return w == last })
	}
}

// sort keeps equals in their order. q.mu is held.
func (q *hashQueue) sort() {
	slices.SortStableFunc(q.waiting, func(a, b *hashRequest) int {
		return cmp.Or(cmp.Compare(a.strikes, b.strikes), cmp.Compare(a.userStrikes, b.userStrikes))
	})
}

// strike counts a wasted hash, also against the waiting requests of its client and its network. q.mu is held.
func (q *hashQueue) strike(wasted *hashRequest) {
	q.strikes[wasted.client]++
	q.strikes[wasted.network]++
	wasted.user.strikes++

	for _, w := range q.waiting {
		if w.client == wasted.client {
			w.strikes++
		}
		if w.network == wasted.network {
			w.strikes++
		}
	}
	q.sort()
}

// done ends the current turn, and passes it on. isWasted is set if it was spent on a wrong password.
func (q *hashQueue) done(isWasted bool) {
	q.mu.Lock()
	defer q.mu.Unlock()

	ended := q.current
	if isWasted {
		q.strike(ended)
	}
	if ended.user.digest.Load() != nil { // the others need no hash any more
		q.dismiss(func(w *hashRequest) bool { return w.user == ended.user })
	}

	q.current = nil
	if len(q.waiting) > 0 {
		q.current = q.waiting[0]
		q.waiting = slices.Delete(q.waiting, 0, 1)
		q.current.called <- true
	}
}

// dismiss ends the wait of some requests without a turn. q.mu is held.
func (q *hashQueue) dismiss(matches func(*hashRequest) bool) {
	for _, w := range q.waiting {
		if matches(w) {
			w.called <- false
		}
	}
	q.waiting = slices.DeleteFunc(q.waiting, matches)
}

// noteRefusal records that a password was not checked, because too many others waited.
func (q *hashQueue) noteRefusal(now time.Duration) { q.refusingUntil.Store(int64(now + refusalMemory)) }

func (q *hashQueue) isRefusing(now time.Duration) bool { return int64(now) < q.refusingUntil.Load() }

func (q *hashQueue) strikesOf(p netip.Prefix) int { return q.strikes[p] + q.oldStrikes[p] }

// rotate forgets the old strikes when the present ones are many or old. q.mu is held.
func (q *hashQueue) rotate(now time.Duration) {
	if q.strikes != nil && len(q.strikes) < 2*maxGuessers && now-q.rotatedAt < strikeMemory {
		return
	}

	q.oldStrikes = q.strikes
	q.strikes = map[netip.Prefix]int{}
	q.rotatedAt = now
}
