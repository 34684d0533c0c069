package valuejson

import (
	"bytes"
	"encoding/json"
	"errors"
	"iter"
	"strings"
	"unicode/utf8"
)

// CheckObject refuses a text that is neither a JSON object nor null.
func CheckObject(text []byte) error {
	switch {
	case len(text) == 0:
		return errors.New("it is empty")
	case !utf8.Valid(text):
		return errors.New("it is not valid UTF-8")
	case !json.Valid(text):
		return json.Unmarshal(text, new(any)) // only for the reason
	case text[0] != '{' && !IsNull(text):
		return errors.New("it is not a JSON object")
	}
	return nil
}

// IsNull reports whether valid JSON is null.
func IsNull(value []byte) bool { return string(value) == "null" }

// IsEmptyArray reports whether valid JSON is [], which is how PHP writes an empty object.
func IsEmptyArray(value []byte) bool {
	return value[0] == '[' && len(bytes.TrimSpace(value[1:len(value)-1])) == 0
}

// Members yields the quoted names and the values of a valid JSON object, as they are written.
func Members(object []byte) iter.Seq2[[]byte, []byte] {
	return BareMembers(bytes.TrimPrefix(object, []byte("{")))
}

// BareMembers is [Members] for an object without its opening brace, or without both.
func BareMembers(members []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		var name []byte
		start, depth := 0, 0
		for at := 0; at < len(members); at++ {
			switch c := members[at]; {
			case c == '"':
				at = endOfString(members, at)
			case c == '{' || c == '[':
				depth++
			case depth > 0 && (c == '}' || c == ']'):
				depth--
			case depth > 0:
			case c == ':':
				name = bytes.TrimSpace(members[start:at])
				start = at + 1
			case name != nil && (c == ',' || c == '}'):
				if !yield(name, bytes.TrimSpace(members[start:at])) {
					return
				}
				name, start = nil, at+1
			}
		}

		if name != nil {
			yield(name, bytes.TrimSpace(members[start:]))
		}
	}
}

// endOfString returns the position of the quote that ends a string of valid JSON.
func endOfString(text []byte, start int) int {
	at := start + 1
	for text[at] != '"' {
		if text[at] == '\\' {
			at++
		}
		at++
	}
	return at
}

// Unquote returns the text of a valid JSON string.
func Unquote(quoted []byte) string {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return string(quoted[1 : len(quoted)-1])
	}

	var text string
	_ = json.Unmarshal(quoted, &text) // it is valid
	return text
}

// AppendString appends a JSON string. Most names need no escapes, and so no allocation.
func AppendString(b []byte, name string) []byte {
	needsEscape := func(r rune) bool { return r < ' ' || r == '"' || r == '\\' || r == utf8.RuneError }
	if !strings.ContainsFunc(name, needsEscape) {
		return append(append(append(b, '"'), name...), '"')
	}

	quoted, _ := json.Marshal(name) // a string always encodes
	return append(b, quoted...)
}

// Items yields the items of a valid JSON array, as they are written.
func Items(array []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		start, depth := 1, 0
		for at := 1; at < len(array); at++ {
			switch c := array[at]; {
			case c == '"':
				at = endOfString(array, at)
			case c == '{' || c == '[':
				depth++
			case depth > 0 && (c == '}' || c == ']'):
				depth--
			case depth == 0 && (c == ',' || c == ']'):
				item := bytes.TrimSpace(array[start:at])
				if len(item) == 0 || !yield(item) {
					return
				}
				start = at + 1
			}
		}
	}
}
