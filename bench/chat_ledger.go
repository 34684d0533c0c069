package main

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"
)

// errBehind is the only error of a room's ledger that waiting can resolve.
var errBehind = errors.New("a listener lacks the last posts")

// roomLedger has what was posted in a room, and what each listener has got. Only one goroutine at a time may use it.
type roomLedger struct {
	name      string
	listeners []*listener
	// sent has the time of each post. A post's text begins with its index here.
	sent []time.Time
}

// arrival is a frame at a listener. The chat has chosen its number, and the sender its post.
type arrival struct {
	number, post int
	at           time.Time
}

func parseArrival(frame []byte, at time.Time) (arrival, error) {
	number, text, numberErr := cutNumber(frame)
	post, _, postErr := cutNumber(text)
	return arrival{number, post, at}, errors.Join(numberErr, postErr)
}

func cutNumber(text []byte) (number int, rest []byte, err error) {
	digits, rest, _ := bytes.Cut(text, []byte(" "))
	number, err = strconv.Atoi(string(digits))
	return number, rest, err
}

// check passes if all listeners are connected, and have got each post once, in the same order, and numbered without a gap.
func (r *roomLedger) check() error {
	var order []int
	var behind error
	for n, l := range r.listeners {
		arrivals, err := l.heard()
		if err != nil {
			return fmt.Errorf("listener %d was closed after %d posts: %w", n, len(arrivals), err)
		}

		for i, got := range arrivals {
			isNew := i == len(order)
			switch {
			case got.number != i+1:
				return fmt.Errorf("listener %d has got number %d after %d, which is a gap or a repeat", n, got.number, i)
			case got.post >= len(r.sent):
				return fmt.Errorf("listener %d has got post %d, which nobody has sent", n, got.post)
			case isNew && slices.Contains(order, got.post):
				return fmt.Errorf("post %d has taken effect twice", got.post)
			case isNew:
				order = append(order, got.post)
			case order[i] != got.post:
				return fmt.Errorf("number %d is post %d at one listener, and post %d at another", got.number, order[i], got.post)
			}
		}
		if len(arrivals) < len(r.sent) {
			behind = errBehind
		}
	}
	return behind
}

// delays returns the time from each post to its last listener, in the order of sending. The ledger must be correct.
func (r *roomLedger) delays() []time.Duration {
	delays := make([]time.Duration, len(r.sent))
	for _, l := range r.listeners {
		arrivals, _ := l.heard()
		for _, got := range arrivals {
			delays[got.post] = max(delays[got.post], got.at.Sub(r.sent[got.post]))
		}
	}
	return delays
}

// longestPause returns the longest time between two frames at any listener, among the frames that arrived in a period.
func (r *roomLedger) longestPause(from, to time.Time) (longest time.Duration) {
	for _, l := range r.listeners {
		arrivals, _ := l.heard()
		for i := 1; i < len(arrivals); i++ {
			if at := arrivals[i].at; at.After(from) && !at.After(to) {
				longest = max(longest, at.Sub(arrivals[i-1].at))
			}
		}
	}
	return longest
}
