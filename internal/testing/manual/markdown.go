package manual

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// table builds a Markdown table.
type table struct{ strings.Builder }

func newTable(columns ...string) *table {
	t := &table{}
	t.row(columns...)
	t.WriteString("|" + strings.Repeat("---|", len(columns)) + "\n")
	return t
}

var cellEscapes = strings.NewReplacer("|", `\|`, "\n", " ")

func (t *table) row(cells ...string) {
	for _, cell := range cells {
		t.WriteString("| " + cellEscapes.Replace(cell) + " ")
	}
	t.WriteString("|\n")
}

// code formats text as code; empty text stays empty.
func code(text string) string {
	if text == "" {
		return ""
	}
	return "`" + text + "`"
}

var proseEscapes = strings.NewReplacer("<", `\<`, "*", `\*`, "$", `\$`, "~", `\~`)

// prose escapes what Markdown would interpret in plain text, except between backticks.
func prose(text string) string {
	parts := strings.Split(text, "`")
	for i := 0; i < len(parts); i += 2 {
		parts[i] = proseEscapes.Replace(parts[i])
	}
	return strings.Join(parts, "`")
}

func capitalize(text string) string {
	first, size := utf8.DecodeRuneInString(text)
	if size == 0 {
		return ""
	}
	return string(unicode.ToUpper(first)) + text[size:]
}
