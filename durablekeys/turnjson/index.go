package turnjson

import (
	"errors"
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/valuejson"
)

var indexEntryMembers = []string{"at", "body"}

// readIndex reads the member index.
func (r *Reply) readIndex(o object) error {
	indexes, list, err := ParseIndex(o["index"])
	if err != nil || len(indexes) == 0 {
		return err
	}

	r.Index, err = entries.NewIndexChange(indexes, list)
	return err
}

// ParseIndex splits the valid JSON of the member index, which may be nil, into the names of its indexes and their entries.
// The entries point into it, and have yet to pass [entries.NewIndexChange].
func ParseIndex(text []byte) (indexes []string, list []durablekeys.IndexEntry, err error) {
	if text == nil || isUnset(text) {
		return nil, nil, nil
	}
	if text[0] != '{' {
		return nil, nil, errors.New(`index must be an object, such as {"by-user": {"at": ["ann", 17]}}`)
	}

	for quoted, value := range valuejson.Members(text) {
		index := valuejson.Unquote(quoted)
		if err := entries.CheckIndexName(index); err != nil {
			return nil, nil, err
		}
		if slices.Contains(indexes, index) {
			return nil, nil, fmt.Errorf("index has the name %s twice", index)
		}
		if len(indexes) == durablekeys.MaxIndexEntries {
			return nil, nil, fmt.Errorf("index has more than %d names", durablekeys.MaxIndexEntries)
		}

		indexes = append(indexes, index)
		if list, err = appendIndexEntries(list, index, value); err != nil {
			return nil, nil, fmt.Errorf("in the index %s, %w", index, err)
		}
	}
	return indexes, list, nil
}

// appendIndexEntries appends the entries of one index, whose JSON is an entry, a list of them, or null. It stops once the list
// is too long for a key.
func appendIndexEntries(list []durablekeys.IndexEntry, index string, value []byte) (_ []durablekeys.IndexEntry, err error) {
	if valuejson.IsNull(value) {
		return list, nil
	}
	if value[0] != '[' {
		return appendDeclared(list, index, value)
	}

	for item := range valuejson.Items(value) {
		if list, err = appendDeclared(list, index, item); err != nil || len(list) > durablekeys.MaxIndexEntries {
			break
		}
	}
	return list, err
}

func appendDeclared(list []durablekeys.IndexEntry, index string, text []byte) ([]durablekeys.IndexEntry, error) {
	if text[0] != '{' {
		return nil, errors.New(`an entry must be an object, such as {"at": ["ann", 17]}`)
	}

	o, err := parseObject("an entry", text, indexEntryMembers)
	return append(list, durablekeys.IndexEntry{Index: index, At: o["at"], Body: o["body"]}), err
}
