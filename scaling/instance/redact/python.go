package redact

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/fsm/frozen"
)

// pythonReprs returns what Python's repr prints between the quotes for a value, as a str and as bytes.
// Whether it escapes an apostrophe depends on the text around the value, and which characters it escapes on its
// version of Unicode.
func pythonReprs(value string) []string {
	var text, olderText, bytes strings.Builder
	for _, r := range value {
		text.WriteString(pythonEscape(r, strconv.IsPrint(r)))
		olderText.WriteString(pythonEscape(r, frozen.IsPrint(r)))
	}
	for _, b := range []byte(value) {
		bytes.WriteString(pythonEscape(rune(b), b >= ' ' && b <= '~'))
	}

	var forms []string
	for _, form := range []string{text.String(), olderText.String(), bytes.String()} {
		forms = append(forms, form, strings.ReplaceAll(form, `'`, `\'`))
	}
	return forms
}

var shortEscapes = map[rune]string{'\\': `\\`, '\n': `\n`, '\r': `\r`, '\t': `\t`}

func pythonEscape(r rune, isPrintable bool) string {
	switch {
	case shortEscapes[r] != "":
		return shortEscapes[r]
	case isPrintable:
		return string(r)
	case r <= 0xff:
		return fmt.Sprintf(`\x%02x`, r)
	case r <= 0xffff:
		return fmt.Sprintf(`\u%04x`, r)
	}
	return fmt.Sprintf(`\U%08x`, r)
}
