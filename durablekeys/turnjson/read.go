package turnjson

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/valuejson"
)

// Read is the member read of a reply. It has exactly one kind, and adds one item to the turn's reads.
type Read struct {
	// Values selects values of the turn's own key.
	Values *durablekeys.Query
	// Index selects entries of one of the group's indexes.
	Index *durablekeys.IndexQuery
	// Questions are for other keys.
	Questions *Questions
}

// readMembers are those of all kinds, because a typed language has one type for them.
var readMembers = []string{"names", "prefix", "after", "before", "reverse", "limit", "index", "from", "count", "sum", "key", "keyBase64", "group", "body", "questions"}

// readRead reads the member read of a reply, whose whole JSON is text.
func (r *Reply) readRead(reply object, text []byte) error {
	if reply["read"] == nil {
		return nil
	}
	o, err := parseObject("read", reply["read"], readMembers)
	if err != nil {
		return err
	}

	var read Read
	switch empty := emptyQuestions(o, reply["read"]); {
	case empty != nil:
		read.Questions = empty
	case hasQuestions(o):
		read.Questions, err = parseQuestions(o, reply["read"])
	case isIndexRead(o, text):
		read.Index, err = parseIndexRead(o, reply["read"])
	default:
		read.Values, err = parseValuesRead(o, reply["read"], text)
	}
	if err == nil && read != (Read{}) {
		r.Read = new(read)
	}
	return err
}

// mentionsRead reports whether a reply has a read, or else nothing but a read that is null or []. Beside other members,
// those two are a typed language's zero value. text is the JSON of the reply.
func mentionsRead(reply object, text []byte) bool {
	return reply["read"] != nil || (len(reply) == 0 && text[0] == '{' && onlyMember(text) != nil && hasMember(text, "read"))
}

// firstNull returns the first of some names whose member in a JSON object is null, or "".
func firstNull(text []byte, names ...string) string {
	for quoted, value := range valuejson.Members(text) {
		if !valuejson.IsNull(value) {
			continue
		}
		if name := strings.ToLower(valuejson.Unquote(quoted)); slices.Contains(names, name) {
			return name
		}
	}
	return ""
}

// mayBeZero reports whether a read is a zero value if the reply has other fields. r may be nil.
func (r *Read) mayBeZero() bool { return r != nil && r.Questions != nil && r.Questions.mayBeZero }

// noName is a prefix that selects nothing, because names are UTF-8.
const noName = "\xff"

// parseValuesRead returns the values that a read selects, or nil if it is not set. read is the JSON of o, and text the whole reply.
func parseValuesRead(o object, read, text []byte) (*durablekeys.Query, error) {
	var q durablekeys.Query
	var prefixErr, afterErr, beforeErr, reverseErr, limitErr error
	q.Prefix, prefixErr = o.text("prefix")
	q.After, afterErr = o.text("after")
	q.Before, beforeErr = o.text("before")
	q.IsReverse, reverseErr = o.flag("reverse")
	q.Limit, limitErr = o.integer("limit", durablekeys.MaxReadValues)
	if err := cmp.Or(prefixErr, afterErr, beforeErr, reverseErr, limitErr); err != nil {
		return nil, fmt.Errorf("in read, %w", err)
	}

	if o["names"] != nil && json.Unmarshal(o["names"], &q.Names) != nil {
		return nil, errors.New("in read, names must be a list of strings")
	}
	isRange := q.Prefix != "" || q.After != "" || q.Before != "" || q.IsReverse || q.Limit != 0
	if len(q.Names) > 0 && isRange {
		return nil, errors.New("read cannot combine names with prefix, after, before, reverse or limit")
	}

	if name := firstNull(read, "prefix", "index"); name != "" && isRange && o["prefix"] == nil {
		return nil, fmt.Errorf(`in read, %s is null, which would select from all of the key's values; if you mean that, set prefix to ""`, name)
	}

	// A read without any setting is a typed language's zero value, unless the program has written nothing but an empty list
	// or prefix. It has computed that, and expects another run.
	if len(q.Names) == 0 && !isRange {
		switch only := onlyMember(onlyMember(text)); {
		case string(only) == `""`:
		case only != nil && valuejson.IsEmptyArray(only):
			q.Prefix = noName
		default:
			return nil, nil
		}
	}
	return &q, entries.CheckQuery(q)
}

// onlyMember returns the value of a JSON object's member; nil unless it has exactly one.
func onlyMember(text []byte) (only []byte) {
	for _, value := range valuejson.Members(text) {
		if only != nil {
			return nil
		}
		only = value
	}
	return only
}
