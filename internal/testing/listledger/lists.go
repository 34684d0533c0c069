package listledger

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

const (
	readers = 8
	// A list of the load has up to maxPages pages of up to maxLimit entries. An audit's pages have maxLimit.
	maxPages = 3
	maxLimit = 60
	// An audit reads up to auditPages pages of a user, and tries that auditTries times.
	auditPages = 1000
	auditTries = 10
)

// read is a read of the index, as a reply has it.
type read struct {
	Index   string `json:"index"`
	Prefix  []any  `json:"prefix,omitempty"`
	From    []any  `json:"from,omitempty"`
	Before  []any  `json:"before,omitempty"`
	Reverse bool   `json:"reverse,omitempty"`
	Limit   int    `json:"limit,omitempty"`
	After   string `json:"after,omitempty"`
	Count   bool   `json:"count,omitempty"`
	Sum     string `json:"sum,omitempty"`
}

// result is the result of any read.
type result struct {
	Entries []struct {
		Key  string
		At   [2]any
		Body struct{ Seats int }
	}
	More       bool
	Cursor     string
	Count, Sum int
}

// list is a client's way through a span of a user's entries.
type list struct {
	reader, user string
	read         read
	// rest has the ranks that no page has covered yet.
	rest span
}

func newList(reader int, user string) *list {
	return &list{reader: fmt.Sprint(ReaderPrefix, reader), user: user, read: read{Index: index, Prefix: []any{user}}, rest: everything}
}

// List reads some pages of a user's bookings, or counts them. It stops at a request that fails.
func (l *Ledger) List(s Service, rng *rand.Rand) {
	q := newList(rng.IntN(readers), drawUser(rng))
	if rng.IntN(3) == 0 {
		one, other := drawBound(rng), drawBound(rng)
		q.rest = span{min(one, other), max(one, other) + rankStep}
		q.read = read{Index: index, From: []any{q.user, q.rest.low}, Before: []any{q.user, q.rest.high}}
	}

	if rng.IntN(4) == 0 {
		l.count(s, q, rng.IntN(2) == 0)
		return
	}
	q.read.Reverse, q.read.Limit = rng.IntN(2) == 0, 1+rng.IntN(1+rng.IntN(maxLimit))
	l.readPages(s, q, maxPages)
}

// listAll reads every user's entries to their end.
func (l *Ledger) listAll(ctx context.Context, s Service) {
	for n := range users {
		q := newList(n, userName(n))
		q.read.Limit = maxLimit
		for tries := 1; !l.readPages(s, q, auditPages); tries++ {
			if tries == auditTries || !async.Sleep(ctx, time.Second) {
				l.violate(BookingsAreServed, "the bookings of %s cannot be listed", q.user)
				return
			}
		}
	}
}

// readPages checks up to some pages, and reports whether it has reached the list's end.
func (l *Ledger) readPages(s Service, q *list, pages int) bool {
	for range pages {
		began := l.now()
		page, isRead := l.get(s, q)
		if !isRead {
			return false
		}

		entries, isWellFormed := q.entriesOf(page)
		if !isWellFormed {
			l.violate(RepliesAreReadable, "%+v has got %+v", q.read, page)
			return false
		}
		l.checkPage(q.user, began, q.advance(page, entries), entries)
		if !page.More {
			return true
		}
	}
	return false
}

// entriesOf returns the entries of a page, lowest rank first. A page that is not the last must be full, since bodies are small.
func (q *list) entriesOf(page result) (entries []entry, isWellFormed bool) {
	for _, e := range page.Entries {
		rank, isNumber := e.At[1].(float64)
		if e.At[0] != q.user || !isNumber || e.Body.Seats != seats {
			return nil, false
		}
		entries = append(entries, entry{e.Key, int(rank)})
	}

	if q.read.Reverse {
		slices.Reverse(entries)
	}
	if page.More {
		return entries, len(entries) == q.read.Limit && page.Cursor != ""
	}
	return entries, len(entries) <= q.read.Limit
}

// advance moves the list past a page, and returns the ranks that the page has covered.
func (q *list) advance(page result, entries []entry) (covered span) {
	covered = q.rest
	q.read.After = page.Cursor

	switch {
	case !page.More:
	case q.read.Reverse:
		covered.low = entries[0].rank
		q.rest.high = covered.low
	default:
		covered.high = entries[len(entries)-1].rank + 1
		q.rest.low = covered.high
	}
	return covered
}

func (l *Ledger) count(s Service, q *list, isSummed bool) {
	q.read.Count = true
	if isSummed {
		q.read.Sum = "seats"
	}

	began := l.now()
	total, isRead := l.get(s, q)
	if !isRead {
		return
	}

	l.checkCount(q.user, began, q.rest, total.Count)
	if isSummed && total.Sum != seats*total.Count {
		l.violate(CountsAreRight, "%d entries of %d seats have the sum %d", total.Count, seats, total.Sum)
	}
}

// get makes a list's next read, and reports whether it has succeeded.
func (l *Ledger) get(s Service, q *list) (r result, isRead bool) {
	status, response := s.Request(http.MethodGet, q.reader, url.QueryEscape(string(encode(q.read))), nil)
	if status != http.StatusOK {
		return r, false
	}

	if err := json.Unmarshal(response, &r); err != nil {
		l.violate(RepliesAreReadable, "%+v has got %q: %v", q.read, response, err)
		return r, false
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if q.read.After != "" {
		l.stats.LaterPages++
	}
	return r, true
}
