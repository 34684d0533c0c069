package turnjson

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/valuejson"
)

// indexReadMembers are the members of a read that apply to an index.
var indexReadMembers = []string{"index", "prefix", "from", "before", "reverse", "limit", "after", "count", "sum"}

// isIndexRead reports whether a read has a member that only applies to an index. text is the whole reply. If that has nothing
// but an empty index, the program has computed the name, and must not get its key's values.
func isIndexRead(o object, text []byte) bool {
	hasOnlyIndex := o["index"] != nil && onlyMember(onlyMember(text)) != nil
	hasList := bytes.HasPrefix(o["prefix"], []byte("["))
	return hasOnlyIndex || hasList || !isZero(o["index"]) || !isZero(o["from"]) || !isZero(o["count"]) || !isZero(o["sum"])
}

// parseIndexRead returns the entries that a read selects. It leaves the check of the cursor to the store, because a wrong
// one is a client's fault. text is the JSON of o.
func parseIndexRead(o object, text []byte) (*durablekeys.IndexQuery, error) {
	for _, name := range readMembers {
		if !isZero(o[name]) && !slices.Contains(indexReadMembers, name) {
			return nil, fmt.Errorf("the read of an index cannot have %s; use one read for each", name)
		}
	}
	if isZero(o["index"]) {
		return nil, errors.New("read needs the name of an index in index, or else only the fields of a read of values")
	}
	if name := firstNull(text, "prefix", "from", "before"); name != "" {
		return nil, fmt.Errorf("in read, %s is null, which would widen the read of the index; if you mean that, leave it out or set it to []", name)
	}

	q := &durablekeys.IndexQuery{Prefix: o.list("prefix"), From: o.list("from"), Before: o.list("before")}
	var indexErr, afterErr, sumErr, limitErr, reverseErr, countErr error
	q.Index, indexErr = o.text("index")
	q.After, afterErr = o.text("after")
	q.Sum, sumErr = o.text("sum")
	q.Limit, limitErr = o.integer("limit", durablekeys.MaxIndexPage)
	q.IsReverse, reverseErr = o.flag("reverse")
	q.IsCount, countErr = o.flag("count")
	q.IsCount = q.IsCount || q.Sum != ""

	if err := cmp.Or(indexErr, afterErr, sumErr, limitErr, reverseErr, countErr, entries.CheckIndexQuery(*q)); err != nil {
		return nil, fmt.Errorf("in read, %w", err)
	}
	return q, nil
}

// list returns the JSON of a member that should be a list, or nil if it is not set. A typed language may write "" for that,
// because the read of values has strings under the same names.
func (o object) list(name string) []byte {
	if string(o[name]) == `""` {
		return nil
	}
	return o[name]
}

// flag returns a member that is true or false.
func (o object) flag(name string) (bool, error) {
	switch string(o[name]) {
	case "", "false":
		return false, nil
	case "true":
		return true, nil
	}
	return false, fmt.Errorf("%s must be true or false", name)
}

// IndexResult returns the item of a turn's reads for a query of an index.
func IndexResult(q *durablekeys.IndexQuery, page durablekeys.IndexPage) []byte {
	if q.IsCount {
		b := strconv.AppendInt([]byte(`{"count":`), int64(page.Count), 10)
		if page.Sum != "" {
			b = append(append(b, `,"sum":`...), page.Sum...)
		}
		return append(b, '}')
	}

	size := len(`{"entries":[],"more":false,"cursor":null}`) + len(page.Cursor)
	for _, e := range page.Entries {
		size += len(`{"key":"","at":,"body":null},`) + len(e.Key) + len(e.At) + len(e.Body)
	}

	b := append(make([]byte, 0, size), `{"entries":[`...)
	for n, e := range page.Entries {
		b = appendListed(appendComma(b, n), e)
	}
	if page.Cursor == "" {
		return append(b, `],"more":false,"cursor":null}`...)
	}
	return append(valuejson.AppendString(append(b, `],"more":true,"cursor":`...), page.Cursor), '}')
}

func appendListed(b []byte, e durablekeys.IndexEntry) []byte {
	b = appendKey(append(b, '{'), "key", e.Key)
	b = append(append(b, `,"at":`...), e.At...)
	if e.Body == nil {
		return append(b, `,"body":null}`...)
	}
	return append(append(append(b, `,"body":`...), e.Body...), '}')
}
