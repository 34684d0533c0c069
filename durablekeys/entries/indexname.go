package entries

import (
	"fmt"
	"strings"

	"github.com/pacelinehq/paceline/durablekeys"
)

// An index entry is stored in the shard of its key, from feature level 17. The names sort by index, then by at, and then by key:
//
//	z INDEX \x01 AT \x01 {KEY}    the JSON of its body, or nothing
//
// The byte after AT is below all types of elements, so a list comes before the longer ones that begin with it.
const indexKind = "z"

// The names of all index entries lie from FirstIndexEntry up to AfterIndexEntries, and no others do.
const (
	FirstIndexEntry   = indexKind
	AfterIndexEntries = indexKind + "{" // above all characters of an index's name
)

// IsIndexEntry reports whether a name is that of an index entry.
func IsIndexEntry(name string) bool { return name >= FirstIndexEntry && name < AfterIndexEntries }

// CheckIndexName refuses a text that cannot be the name of an index.
func CheckIndexName(index string) error {
	isForeign := func(r rune) bool {
		isLetter := (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z')
		isDigit := r >= '0' && r <= '9'
		return !isLetter && !isDigit && r != '-' && r != '_' && r != '.'
	}

	if index == "" || len(index) > durablekeys.MaxIndexName || strings.ContainsFunc(index, isForeign) {
		return fmt.Errorf("%.40q is not the name of an index, which has 1 to %d ASCII letters, digits, hyphens, underscores and dots", index, durablekeys.MaxIndexName)
	}
	return nil
}

// IndexRange returns the range of the names of an index's entries whose at begins with prefix, is not before from, and is before
// before. Each of those is "" for no restriction. The range includes first, and not end. It is empty if they are equal.
func IndexRange(index string, prefix, from, before At) (first, end string) {
	base := indexKind + index + lowEnd
	first = base + string(max(prefix, from))
	end = base + string(prefix) + afterElements
	if before != "" {
		end = min(end, base+string(before))
	}
	return first, max(first, end)
}

// afterElements is above all types of elements.
const afterElements = string(rune(stringType + 1))

// IndexEntryName returns the name under which a key's entry is stored.
func IndexEntryName(index string, at At, key string) string {
	return indexKind + locate(index, at) + tagOf(HeadName(key))
}

// location is the part of an index entry's name between its kind and its hash tag.
type location = string

func locate(index string, at At) location { return index + lowEnd + string(at) + lowEnd }

// indexOf returns the name of a location's index.
func indexOf(l location) string {
	index, _, _ := strings.Cut(l, lowEnd)
	return index
}

// ParseIndexEntry decodes a stored index entry.
func ParseIndexEntry(name, value string) (durablekeys.IndexEntry, error) {
	key, isNamed := keyIn(name)
	start, _, _ := strings.Cut(name, "{")
	l, isOfIndex := strings.CutPrefix(start, indexKind)
	e, isValid := entryAt(l, value)
	if !isNamed || !isOfIndex || !isValid {
		return durablekeys.IndexEntry{}, errDamaged()
	}

	e.Key = key
	return e, nil
}

// entryAt returns the entry with a location and a body, without its key.
func entryAt(l location, body string) (e durablekeys.IndexEntry, ok bool) {
	index, at, _ := strings.Cut(l, lowEnd)
	at, isEnded := strings.CutSuffix(at, lowEnd)
	list, isValid := decodeAt(at)

	e = durablekeys.IndexEntry{Index: index, At: list}
	if body != "" {
		e.Body = []byte(body)
	}
	return e, isEnded && isValid
}
