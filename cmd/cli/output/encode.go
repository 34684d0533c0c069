package output

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strings"
	"sync"

	"go.yaml.in/yaml/v4"
)

// EncodeIndented writes a value as YAML with -o yaml, and otherwise as indented JSON, also with -o jsonl.
func (p *Printer) EncodeIndented(w io.Writer, v any) error {
	raw, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return p.Reformat(w, raw)
}

// EncodeStreamed writes one of a series of values: as a YAML document with -o yaml, and otherwise as a line of JSON.
func (p *Printer) EncodeStreamed(w io.Writer, v any) error {
	if p.Format != "yaml" {
		return json.NewEncoder(w).Encode(v)
	}

	if _, err := io.WriteString(w, "---\n"); err != nil {
		return err
	}
	return p.EncodeIndented(w, v)
}

// Reformat writes a JSON text as YAML with -o yaml, and otherwise indented.
func (p *Printer) Reformat(w io.Writer, raw []byte) error {
	var out bytes.Buffer
	if p.Format == "yaml" {
		b, err := ToYAML(raw)
		if err != nil {
			return err
		}
		out.Write(b)
	} else {
		if err := json.Indent(&out, raw, "", "  "); err != nil {
			return err
		}
		out.WriteByte('\n')
	}
	_, err := w.Write(out.Bytes())
	return err
}

var (
	// notInYAML matches the characters that JSON may leave unescaped and YAML may not.
	notInYAML = regexp.MustCompile(`[\x{7f}-\x{9f}\x{feff}\x{fffe}\x{ffff}]`)
	// needsQuotes matches texts that the library would not read back from the style that it chooses.
	needsQuotes = regexp.MustCompile(`^\s|^<<$|[\x{85}\x{2028}\x{2029}]`)
)

// typedInYAML11 matches texts that a reader of YAML 1.1, such as PyYAML, takes for another type.
var typedInYAML11 = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(?i)^(` + strings.Join([]string{
		`y|n|yes|no|on|off|true|false|null|~|=`,
		`[-+]?(0b[01_]+|0x[\da-f_]+|\.inf|\.nan)`,
		`[-+]?(\d[\d_]*(:[0-5]?\d)*(\.[\d_]*)?|\.[\d_]+)(e[-+]\d+)?`, // also octal, and base 60
		`\d{4}-\d\d?-\d\d?((t|\s+)\d\d?:\d\d:\d\d.*)?`,
	}, "|") + `)$`)
})

// ToYAML converts JSON to YAML, and keeps the order of the fields. It parses the JSON as YAML, of which JSON is a subset.
func ToYAML(raw []byte) ([]byte, error) {
	raw = notInYAML.ReplaceAllFunc(raw, func(b []byte) []byte { return fmt.Appendf(nil, `\u%04x`, bytes.Runes(b)[0]) })
	var doc yaml.Node
	if err := yaml.Unmarshal(raw, &doc); err != nil {
		return nil, err
	}
	useBlockStyle(&doc)
	return yaml.Marshal(&doc)
}

// useBlockStyle removes the braces and quotes of JSON from a node and its children, except quotes that a text needs.
func useBlockStyle(n *yaml.Node) {
	if !needsQuotes.MatchString(n.Value) && !typedInYAML11().MatchString(n.Value) {
		n.Style = 0
	}
	for _, child := range n.Content {
		useBlockStyle(child)
	}
}

// Encode writes a value to standard output as JSON, as a line of JSON or as YAML.
func (p *Printer) Encode(v any) error { return p.EncodeTo(p.Stdout, v) }

// EncodeTo is [Printer.Encode] for another writer.
func (p *Printer) EncodeTo(w io.Writer, v any) error {
	if p.Format == "jsonl" {
		return WriteRows(p, w, View[any]{}, []any{v})
	}
	return p.EncodeIndented(w, v)
}

// Report writes the result of a command that is no table: its text for people, its name with -o name, and
// otherwise the value itself.
func (p *Printer) Report(w io.Writer, value any, name, text string) error {
	switch {
	case p.Format == "name":
		return p.writeNames(w, name)
	case !p.ForPeople():
		return p.EncodeTo(w, value)
	}
	_, err := io.WriteString(w, text)
	return err
}
