package durablekeys

import (
	"bytes"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// A client that decodes a value and encodes it again may spell it differently: Python escapes all that is not ASCII, Go
// escapes "<", and PHP "/". The functions of this file take valid JSON.

// unicodeEscapeSize is that of an escape such as \u00e9.
const unicodeEscapeSize = len(`\u00e9`)

// The characters that must be escaped and have a short escape, and the letters of those escapes.
const shortEscaped, shortEscapes = "\"\\\b\f\n\r\t", `"\bfnrt`

// Shorten returns a copy of JSON without white space and needless escapes. No other spelling of it is shorter, apart from
// those of its numbers, which stay as they are.
func Shorten(json []byte) []byte {
	short := make([]byte, 0, len(json))
	isInString := false
	for len(json) > 0 {
		size := 1
		switch c := json[0]; {
		case c == '\\':
			short, size = appendShortEscape(short, json)
		case c == '"':
			isInString = !isInString
			short = append(short, c)
		case isInString || c > ' ':
			short = append(short, c)
		}
		json = json[size:]
	}
	return short
}

// appendShortEscape appends the shortest spelling of the escape at the start of a text, and returns the escape's size.
func appendShortEscape(b, text []byte) (_ []byte, size int) {
	r, size := decodeEscape(text)
	if at := strings.IndexRune(shortEscaped, r); at >= 0 {
		return append(b, '\\', shortEscapes[at]), size
	}
	if r < ' ' || utf16.IsSurrogate(r) {
		return append(b, text[:size]...), size
	}
	return utf8.AppendRune(b, r), size
}

// IsNull reports whether JSON is null.
func IsNull(json []byte) bool { return string(bytes.TrimSpace(json)) == "null" }

// HasUnpairedSurrogate reports whether JSON has an escape that is only half of a character.
func HasUnpairedSurrogate(json []byte) bool {
	for len(json) > 0 {
		r, size := rune(json[0]), 1
		if r == '\\' {
			r, size = decodeEscape(json)
		}
		if utf16.IsSurrogate(r) {
			return true
		}
		json = json[size:]
	}
	return false
}

// decodeEscape returns the character and the size of the escape at the start of a text. A pair of surrogates is one escape.
func decodeEscape(text []byte) (r rune, size int) {
	first, isUnicode := decodeUnicodeEscape(text)
	if !isUnicode {
		if at := strings.IndexByte(shortEscapes, text[1]); at >= 0 {
			return rune(shortEscaped[at]), 2
		}
		return rune(text[1]), 2
	}

	if utf16.IsSurrogate(first) {
		second, _ := decodeUnicodeEscape(text[unicodeEscapeSize:])
		if pair := utf16.DecodeRune(first, second); pair != utf8.RuneError {
			return pair, 2 * unicodeEscapeSize
		}
	}
	return first, unicodeEscapeSize
}

func decodeUnicodeEscape(text []byte) (r rune, ok bool) {
	if len(text) < unicodeEscapeSize || text[0] != '\\' || text[1] != 'u' {
		return 0, false
	}
	n, err := strconv.ParseUint(string(text[2:unicodeEscapeSize]), 16, 16)
	return rune(n), err == nil
}
