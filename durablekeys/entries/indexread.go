package entries

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/logged"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// IndexRead is a [durablekeys.IndexQuery] in terms of stored names, as the leaders of the shards get it.
type IndexRead struct {
	Span logged.Span
	// Limit is 0 for a count.
	Limit int
	Sum   string
}

// CheckIndexQuery refuses a query that is wrong whatever its cursor is. A program writes the query, but clients send cursors.
func CheckIndexQuery(q durablekeys.IndexQuery) error {
	_, err := spanOf(q)
	return err
}

// PlanIndexRead translates a query. Its error has the kind Invalid. A cursor can only narrow the span, whoever has made it.
func PlanIndexRead(q durablekeys.IndexQuery) (*IndexRead, error) {
	span, err := spanOf(q)
	if err != nil {
		return nil, fsm.Errorf(fsm.Invalid, "", "", "%v", err)
	}
	if q.IsCount {
		return &IndexRead{Span: span, Sum: q.Sum}, nil
	}

	if q.After != "" {
		name, isValid := nameOfCursor(q.Index, q.After)
		if !isValid {
			return nil, fsm.Errorf(fsm.Invalid, "", "", "the cursor is not valid; send it exactly as the previous page had it, or begin with the first page")
		}
		span = span.After(name)
	}
	return &IndexRead{Span: span, Limit: cmp.Or(q.Limit, durablekeys.DefaultIndexPage)}, nil
}

// spanOf checks a query, and returns the names that it selects without its cursor.
func spanOf(q durablekeys.IndexQuery) (span logged.Span, err error) {
	switch {
	case q.Limit < 0 || q.Limit > durablekeys.MaxIndexPage:
		return span, fmt.Errorf("limit must be a whole number up to %d", durablekeys.MaxIndexPage)
	case len(q.Sum) > durablekeys.MaxIndexBody:
		return span, fmt.Errorf("sum must be the name of a field, of at most %d bytes", durablekeys.MaxIndexBody)
	case q.IsCount && (q.Limit != 0 || q.After != ""):
		return span, errors.New("a count or a sum has no pages, so it cannot have a limit or a cursor; narrow it with prefix, from and before")
	}

	prefix, prefixErr := encodeBound("prefix", q.Prefix, "")
	from, fromErr := encodeBound("from", q.From, prefix)
	before, beforeErr := encodeBound("before", q.Before, prefix)
	if err := cmp.Or(CheckIndexName(q.Index), prefixErr, fromErr, beforeErr); err != nil {
		return span, err
	}

	span.From, span.Before = IndexRange(q.Index, prefix, from, before)
	span.IsReverse = q.IsReverse
	return span, nil
}

// encodeBound encodes a list of a query. One that lacks the query's prefix would select all or nothing, which nobody means.
func encodeBound(name string, list []byte, prefix At) (At, error) {
	at, err := EncodeAt(list)
	switch {
	case err != nil:
		return "", fmt.Errorf("%s %w", name, err)
	case at != "" && !strings.HasPrefix(string(at), string(prefix)):
		return "", fmt.Errorf(`%s must begin with the elements of prefix, as ["ann", 17] does with ["ann"]`, name)
	}
	return at, nil
}

// A cursor is the end of the last entry's name. So it needs no state, and outlasts that entry, its leader and a reshard.
func cursorOf(index, name string) string {
	return base64.RawURLEncoding.EncodeToString([]byte(name[len(startOfIndex(index)):]))
}

func nameOfCursor(index, cursor string) (name string, isValid bool) {
	rest, decodeErr := base64.RawURLEncoding.DecodeString(cursor)
	name = startOfIndex(index) + string(rest)
	_, parseErr := ParseIndexEntry(name, "")
	return name, decodeErr == nil && parseErr == nil
}

// startOfIndex returns what the names of all entries of an index begin with.
func startOfIndex(index string) string {
	first, _ := IndexRange(index, "", "", "")
	return first
}

// rowOverhead is about what the JSON of a page adds to an entry.
const rowOverhead = 32

// IndexPageOf decodes the first entries of a read, as many as a page may have. hasMore says that others follow them.
func IndexPageOf(index string, found []*replica.Entry, hasMore bool) (page durablekeys.IndexPage, err error) {
	bytes := 0
	for _, stored := range found {
		e, err := ParseIndexEntry(stored.Key, stored.Value)
		if err != nil {
			return durablekeys.IndexPage{}, err
		}

		bytes += len(e.Key) + len(e.At) + len(e.Body) + rowOverhead
		if bytes > durablekeys.MaxRead {
			hasMore = true
			break
		}
		page.Entries = append(page.Entries, e)
	}

	if hasMore {
		page.Cursor = cursorOf(index, found[len(page.Entries)-1].Key)
	}
	return page, nil
}

// PlanNextIndex returns a read for the first entry of the index that follows another one; "" for the first index.
func PlanNextIndex(after string) *IndexRead {
	span := logged.Span{From: FirstIndexEntry, Before: AfterIndexEntries}
	if after != "" {
		_, span.From = IndexRange(after, "", "", "")
	}
	return &IndexRead{Span: span, Limit: 1}
}

func (r *IndexRead) append(b []byte) []byte {
	b = replica.AppendText(replica.AppendText(b, r.Span.From), r.Span.Before)
	b = appendNumbers(appendFlag(b, r.Span.IsReverse), uint64(r.Limit))
	return replica.AppendText(b, r.Sum)
}

func decodeIndexRead(in *replica.Reader) *IndexRead {
	span := logged.Span{From: string(in.Bytes()), Before: string(in.Bytes()), IsReverse: in.Uint() != 0}
	return &IndexRead{Span: span, Limit: int(min(in.Uint(), durablekeys.MaxIndexPage)), Sum: string(in.Bytes())}
}
