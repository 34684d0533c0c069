// Package frozen formats texts that are hashed, or compared between programs that different releases of Go have built.
//
// The verb %q escapes every character that Go's Unicode tables do not know, and those tables grow: Go 1.26 has
// Unicode 15, and Go 1.27 has Unicode 17. This package always quotes as Go 1.26 does.
package frozen

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Sprintf is [fmt.Sprintf], except that %q escapes the characters that are newer than Unicode 15.
// The format must not have %T, %p, %#v or %#q.
func Sprintf(format string, args ...any) string {
	text := fmt.Sprintf(format, args...)
	if !strings.ContainsFunc(text, needsEscape) {
		return text
	}

	wrapped := slices.Clone(args)
	for k, arg := range args {
		if _, isWidth := arg.(int); !isWidth { // fmt accepts no other type for a *
			wrapped[k] = argument{arg}
		}
	}
	return fmt.Sprintf(format, wrapped...)
}

// argument is a value that %q quotes by Unicode 15. Other verbs format it as usual.
type argument struct{ value any }

// Format implements [fmt.Formatter].
func (a argument) Format(out fmt.State, verb rune) {
	text := fmt.Sprintf(fmt.FormatString(out, verb), a.value)
	if verb == 'q' {
		text = escape(text)
	}
	_, _ = io.WriteString(out, text) // it writes to memory
}

// escape adds the escapes that a quoted text lacks because Go knows more characters than Unicode 15 has.
func escape(quoted string) string {
	var b strings.Builder
	for _, r := range quoted {
		if needsEscape(r) {
			b.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// IsPrint is [strconv.IsPrint] with the tables of Unicode 15.
func IsPrint(r rune) bool { return strconv.IsPrint(r) && !needsEscape(r) }

// needsEscape reports whether r is neither ASCII nor printable in Unicode 15.
func needsEscape(r rune) bool {
	if r < utf8.RuneSelf {
		return false
	}

	boundsUpToR, _ := slices.BinarySearch(printable[:], r+1)
	return boundsUpToR%2 == 0
}
