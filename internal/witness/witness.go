// Package witness decides whether failed requests are evidence against an instance that holds state.
//
// A session or a key can make a healthy instance fail every one of its requests. Leaving the instance would then cost all
// other clients their state, and help nobody. So the errors of one client count only where nobody else has state. A proxy
// applies this rule to what it has seen itself, before it ejects an instance. The diagnosis applies it to what all proxies
// have seen, before the leader replaces one. See ADR 124.
package witness

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/zeebo/xxh3"
)

// Client is the hash of a session or a shard key. It is the same on every node, because counts of distinct clients
// would not add up.
type Client uint32

// Nobody is the client of a request that names neither.
const Nobody Client = 0

// Named returns the client with a session id or a shard key.
func Named(name string) Client { return max(Client(xxh3.HashString(name)), 1) }

// WithKey returns the client with the key of a sticky session.
func WithKey(key *[16]byte) Client { return max(Client(xxh3.Hash(key[:])), 1) }

// Sighting is the last request of some kind by a client.
type Sighting struct {
	Client Client        `json:"c"`
	Age    time.Duration `json:"a"`
}

// Seen has the latest clients of an instance. Nodes of different releases exchange it, so its JSON names never change.
type Seen struct {
	// Failed are the clients whose requests have failed. New sessions are left out: a client that ignores cookies begins
	// one with each request.
	Failed []Sighting `json:"f,omitempty"`
	// Served are the keys and returning sessions that the instance has served.
	Served []Sighting `json:"s,omitempty"`
	// Begun are the sessions whose first request it has served.
	Begun []Sighting `json:"b,omitempty"`
	// FailedShard is the shard of the key that has failed last. It is nil for sessions.
	FailedShard *int `json:"fs,omitempty"`
}

// Add adds what another proxy has seen, with only the failures up to an age.
func (s *Seen) Add(other Seen, failedWithin time.Duration) {
	for _, f := range other.Failed {
		if f.Age <= failedWithin {
			s.Failed = append(s.Failed, f)
			s.FailedShard = cmp.Or(other.FailedShard, s.FailedShard)
		}
	}
	s.Served = append(s.Served, other.Served...)
	s.Begun = append(s.Begun, other.Begun...)
}

// Verdict is what an instance's errors prove.
type Verdict int

// The verdicts.
const (
	// Unproven means that the errors may be one client's own, and that others have state at the instance.
	Unproven Verdict = iota
	// NobodyElse means that the errors may be one client's own, but that nobody else is known to have state there.
	NobodyElse
	// Confirmed means that the instance has failed for several clients.
	Confirmed
)

// Judge returns the verdict on an instance that fails requests, and the client that has failed if there is only one.
func (s Seen) Judge() (Verdict, Client) {
	suspect := Nobody
	if len(s.Failed) > 0 {
		suspect = s.Failed[0].Client
	}
	isOther := func(o Sighting) bool { return o.Client != suspect }

	// Where no client returns its cookie, the sessions that were begun are nobody's state.
	hasNewcomer := suspect != Nobody && slices.ContainsFunc(s.Begun, isOther)
	switch {
	case slices.ContainsFunc(s.Failed, isOther):
		return Confirmed, Nobody
	case slices.ContainsFunc(s.Served, isOther) || hasNewcomer:
		return Unproven, suspect
	}
	return NobodyElse, suspect
}

// Log is one proxy's record of an instance's clients. Its times are those of any clock that never goes back. The zero
// value is ready, and its methods may be called concurrently.
type Log struct {
	mu                    sync.Mutex
	failed, served, begun latest
}

// Note records how a request has ended. isNew says that it has begun its client's session.
func (l *Log) Note(c Client, isNew, hasFailed bool, now time.Duration) {
	if c == Nobody || (isNew && hasFailed) {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case hasFailed:
		l.failed.note(c, now)
	case isNew:
		l.begun.note(c, now)
	default:
		l.served.note(c, now)
	}
}

// Read returns the clients that have failed within one span of time, and those that were served within another.
func (l *Log) Read(now, failedWithin, servedWithin time.Duration) Seen {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Seen{Failed: l.failed.within(now, failedWithin), Served: l.served.within(now, servedWithin), Begun: l.begun.within(now, servedWithin)}
}

// latest has the last two distinct clients, the newer one first. Two are enough to show that there was another than any given one.
type latest [2]struct {
	client Client
	at     time.Duration
}

func (l *latest) note(c Client, now time.Duration) {
	if l[0].client != c {
		l[1] = l[0]
	}
	l[0].client, l[0].at = c, now
}

func (l *latest) within(now, span time.Duration) (list []Sighting) {
	for _, last := range l {
		if age := max(now-last.at, 0); last.client != Nobody && age <= span {
			list = append(list, Sighting{last.client, age})
		}
	}
	return list
}
