package output

import (
	"strconv"
	"strings"
	"unicode/utf8"
)

// Abbreviate returns the first 60 characters of a text, with unprintable ones escaped as in Go.
func Abbreviate(text string) string {
	const most = 60

	var out strings.Builder
	for count := 0; text != ""; count++ {
		if count == most {
			return out.String() + "…"
		}

		c, size := utf8.DecodeRuneInString(text)
		isJoiner := c == '\u200c' || c == '\u200d' // part of emoji, and of words in Persian and Indic scripts
		if isJoiner || c == '"' {
			out.WriteRune(c)
		} else {
			quoted := strconv.Quote(text[:size])
			out.WriteString(quoted[1 : len(quoted)-1])
		}
		text = text[size:]
	}
	return out.String()
}
