package silence

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/internal/witness"
)

const (
	// shortest is the least silence that counts, however short the service's timeout is. A shorter one may be a pause.
	shortest = 15 * time.Second
	// lasts is how long a timeout counts.
	lasts = time.Minute
	// worksFor is how long after a success a peer counts as working.
	worksFor = 10 * time.Second
)

// History is what all nodes know of an owner. Its times are zero for never.
type History struct {
	tried, served time.Time
	// alive is its last response or call.
	alive time.Time

	keys             []lostAttempt
	silent, timedOut time.Time

	hasAlarm  bool
	lostAlarm time.Time

	// known is the time of the oldest report. Some node may have had a response since.
	known time.Time
}

type lostAttempt struct {
	key   witness.Client
	began time.Time
}

// Add adds a node's report, which it has made between two times. Each event gets the time that is best for the owner, so
// that a request never seems younger than the call that it has caused.
func (h *History) Add(s Seen, asked, received time.Time) {
	h.known = earlier(h.known, asked)
	h.tried = later(h.tried, ago(asked, s.Tried))
	h.served = later(h.served, ago(received, s.Served))
	h.alive = later(h.alive, later(ago(received, s.Responded), ago(received, s.Called)))
	h.hasAlarm = h.hasAlarm || s.HasAlarm
	h.lostAlarm = later(h.lostAlarm, ago(asked, s.LostAlarm))

	if s.TimedOut <= lasts {
		h.silent = earlier(h.silent, ago(asked, s.Silent))
	}
	h.timedOut = later(h.timedOut, ago(asked, s.TimedOut))
	for _, k := range s.Keys {
		h.keys = append(h.keys, lostAttempt{k.Client, ago(asked, k.Age)})
	}
}

// Verdict is what an owner's timeouts prove.
type Verdict int

// The verdicts. All but the first mean that the owner has been silent for a whole timeout.
const (
	// NotSilent means that the owner may work.
	NotSilent Verdict = iota
	// InAlarm means that an alarm may occupy its only worker.
	InAlarm
	// OneKey means that the fault may be that of a single key.
	OneKey
	// PeersSilent means that the cause may be shared, such as a database.
	PeersSilent
	// Hung means that it should be replaced.
	Hung
)

// Case has what a verdict needs besides the owner's own history.
type Case struct {
	// Peers are the other running instances of its group.
	Peers []*History
	// Timeout is the service's timeout for requests.
	Timeout time.Duration
	// After excludes the attempts that began earlier, because something else explains them.
	After time.Time
	Now   time.Time
}

// Judge returns the verdict, and since when the owner has been silent.
func (h *History) Judge(c Case) (v Verdict, since time.Time) {
	after := later(h.alive, c.After)
	since = later(h.silent, after)
	began := h.lastKeysAfter(after)

	least := max(c.Timeout*9/10, shortest) // an attempt may get a little less than the timeout
	isLong := earlier(h.timedOut, h.known).Sub(since) >= least
	switch {
	case len(began) == 0 || !isLong || c.Now.Sub(h.timedOut) > lasts:
		return NotSilent, time.Time{}
	case h.hasAlarm && !h.lostAlarm.After(after):
		return InAlarm, since
	case len(began) == 1:
		return OneKey, since
	case c.arePeersSilent(began[1]):
		return PeersSilent, since
	}
	return Hung, since
}

// lastKeysAfter returns when each key's last lost attempt began, the newest first. It leaves out those up to a time.
func (h *History) lastKeysAfter(after time.Time) (began []time.Time) {
	newestFirst := slices.SortedFunc(slices.Values(h.keys), func(a, b lostAttempt) int { return b.began.Compare(a.began) })

	isListed := map[witness.Client]bool{}
	for _, a := range newestFirst {
		if a.began.After(after) && !isListed[a.key] {
			isListed[a.key] = true
			began = append(began, a.began)
		}
	}
	return began
}

// arePeersSilent reports whether some peers have been silent since a time, and no greater number works. A peer without
// requests is neither. One that has recovered still counts, because the suspect may only lack a request to show the same.
func (c Case) arePeersSilent(since time.Time) bool {
	silent, working := 0, 0
	for _, p := range c.Peers {
		isWorking := c.Now.Sub(p.served) <= worksFor
		isUnserving := p.tried.After(p.served) && since.Sub(p.tried) <= lasts
		switch {
		case p.timedOut.After(since):
			silent++
		case isWorking:
			working++
		case isUnserving:
			silent++
		}
	}
	return silent > 0 && silent >= working
}

func ago(t time.Time, age time.Duration) time.Time {
	if age == 0 {
		return time.Time{}
	}
	return t.Add(-age)
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// earlier ignores a zero time.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}
