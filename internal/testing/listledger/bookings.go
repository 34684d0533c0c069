package listledger

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// The prefixes of the keys. Guests may be in another group than bookings and readers.
const (
	BookingPrefix = "booking-"
	ReaderPrefix  = "reader-"
	GuestPrefix   = "guest-"
)

const (
	index = "by-user"
	users = 3
	// seats is the number in each entry's body.
	seats = 2
	// A booking gets up to maxChanges requests, with pauses of up to longestPause, and has up to maxEntries entries.
	maxChanges   = 5
	longestPause = 400 * time.Millisecond
	maxEntries   = 3
	// A rank is a random multiple of rankStep, plus a number of the ledger's clock. It may be negative, and is below maxRank.
	rankStep = 10_000_000
	maxRank  = 1000 * rankStep
)

// Service reaches a program that does this:
//
//   - For a POST to a guest, it stores the body's "session". For a question, it responds with 200 if the body is that
//     session, and with 401 otherwise.
//   - For a POST to a booking, it asks the body's "guest" about the body's "session". After 200 it replies with the body's
//     "reply", and otherwise with the answer's status.
//   - For a GET, it makes the read whose JSON is the unescaped query, and responds with the result.
type Service interface {
	// Request sends a request once. The status is 504 if no response has arrived, and it may have taken effect.
	Request(method, key, query string, body []byte) (status int, response []byte)
	// Erase erases a key, and repeats that until it succeeds or gives up.
	Erase(key string) error
}

// IsOwnKey reports whether a key is one that a ledger uses.
func IsOwnKey(key string) bool {
	return strings.HasPrefix(key, BookingPrefix) || strings.HasPrefix(key, ReaderPrefix) || strings.HasPrefix(key, GuestPrefix)
}

func drawUser(rng *rand.Rand) string { return userName(rng.IntN(users)) }

// userName returns names of which each begins with the one before, so that a prefix must match whole elements.
func userName(n int) string { return "ann" + strings.Repeat("a", n) }

// Book logs a new guest in, makes a booking, changes it some times, and may erase it. It sends no further request once
// ctx has ended, or after one with an unknown outcome, which could overtake the next.
func (l *Ledger) Book(ctx context.Context, s Service, rng *rand.Rand) {
	b := l.newBooking(drawUser(rng))
	guest := GuestPrefix + strings.TrimPrefix(b.key, BookingPrefix)
	if post(s, guest, map[string]any{"session": b.key}) != http.StatusOK {
		return
	}

	var ranks []int
	for range 1 + rng.IntN(maxChanges) {
		r := l.drawRequest(rng, b, ranks)
		switch l.send(s, b, guest, r) {
		case unknown:
			return
		case acknowledged:
			ranks = r.ranks
		}

		if !async.Sleep(ctx, time.Duration(rng.Int64N(int64(longestPause)))) {
			return
		}
	}

	if rng.IntN(3) == 0 {
		l.erase(s, b)
	}
}

// request is a request to a booking.
type request struct {
	session string
	reply   map[string]any
	// ranks are the booking's if the reply takes effect.
	ranks []int
}

// drawRequest returns the next request for a booking that has entries at some ranks.
func (l *Ledger) drawRequest(rng *rand.Rand, b *booking, ranks []int) request {
	r := request{session: b.key, ranks: l.drawRanks(rng, ranks)}
	var entries []map[string]any
	for _, rank := range r.ranks {
		entries = append(entries, map[string]any{"at": []any{b.user, rank}, "body": map[string]int{"seats": seats}})
	}
	r.reply = map[string]any{"values": map[string]any{"booking": l.now()}, "index": map[string]any{index: entries}}

	switch rng.IntN(16) {
	case 0:
		r.session = "expired"
	case 1:
		r.reply["status"] = http.StatusInternalServerError
	case 2: // a reply that does not name the index keeps its entries
		r.reply, r.ranks = map[string]any{"values": r.reply["values"]}, ranks
	case 3: // the entries end with the key's last value
		r.reply, r.ranks = map[string]any{"values": map[string]any{"booking": nil}}, nil
	}
	return r
}

// drawRanks keeps some ranks, and adds new ones.
func (l *Ledger) drawRanks(rng *rand.Rand, old []int) []int {
	ranks := slices.DeleteFunc(slices.Clone(old), func(int) bool { return rng.IntN(2) == 0 })
	for range rng.IntN(1 + maxEntries - len(ranks)) {
		ranks = append(ranks, drawBound(rng)+l.now())
	}
	slices.Sort(ranks)
	return ranks
}

// drawBound returns a multiple of rankStep.
func drawBound(rng *rand.Rand) int { return rng.IntN(2*maxRank/rankStep)*rankStep - maxRank }

// send sends a request to a booking, and records its outcome.
func (l *Ledger) send(s Service, b *booking, guest string, r request) outcome {
	isLoggedIn := r.session == b.key
	c := &change{ranks: r.ranks, isRefused: !isLoggedIn || r.reply["status"] != nil}
	l.begin(b, c)
	status := post(s, b.key, map[string]any{"guest": guest, "session": r.session, "reply": r.reply})

	if (status == http.StatusUnauthorized && isLoggedIn) || (status == http.StatusOK && !isLoggedIn) {
		l.violate(AnswersAreCurrent, "%s has got the status %d for the session %q", b.key, status, r.session)
	}

	o := refused
	switch status {
	case http.StatusOK:
		o = acknowledged
	case http.StatusGatewayTimeout:
		o = unknown
	}
	l.end(b, c, o)
	return o
}

func post(s Service, key string, body any) (status int) {
	status, _ = s.Request(http.MethodPost, key, "", encode(body))
	return status
}

func encode(v any) []byte {
	text, _ := json.Marshal(v) //nolint:errcheck // it gets only strings, numbers, and their lists and maps
	return text
}

func (l *Ledger) erase(s Service, b *booking) {
	c := &change{isErasure: true}
	l.begin(b, c)
	if err := s.Erase(b.key); err != nil {
		l.violate(BookingsAreServed, "%s cannot be erased: %v", b.key, err)
		return
	}
	l.end(b, c, acknowledged)
}

// Audit lists all bookings, erases them, and lists them again. No request may be under way any more.
func (l *Ledger) Audit(ctx context.Context, s Service) {
	l.listAll(ctx, s)
	for _, b := range l.bookings {
		if last := b.changes[len(b.changes)-1]; !last.isErasure {
			l.erase(s, b)
		}
	}
	l.listAll(ctx, s)
}
