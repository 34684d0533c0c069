// Package yamledit changes a value in a YAML file that a user has written, and keeps all other bytes.
//
// The YAML library would write the whole file again, without its blank lines, its indentation and its line ends. So a change is
// spliced into the text, and is accepted only if the result decodes to the old values with that one change.
package yamledit

import (
	"errors"
	"io"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// ErrUnsafe is the error for a change that would affect other values, as through an anchor, or for a text that is not UTF-8 with LF or CRLF.
var ErrUnsafe = errors.New("the value cannot be changed by itself")

const (
	bom = "\uFEFF"
	// maxOldValue bounds the text of a value that is replaced.
	maxOldValue = 2 << 10
)

// Change sets one value.
type Change struct {
	// Kind and Name choose the document with those fields, which is added if there is none. Without them, the last one is changed.
	Kind, Name string
	// Path has the keys that lead to the value. Missing maps are added.
	Path []string
	// Value is YAML on one line, such as [a, b].
	Value string
}

// Apply returns a text with the change.
func (c Change) Apply(original string) (string, error) {
	text, hasBOM := strings.CutPrefix(original, bom)
	nodes, want, err := parse(text)
	var value any
	hasLoneCR := strings.Count(text, "\r") != strings.Count(text, "\r\n")
	if err != nil || !utf8.ValidString(text) || hasLoneCR || yaml.Unmarshal([]byte(c.Value), &value) != nil {
		return "", ErrUnsafe
	}

	e := editor{text: text, value: c.Value, eol: lineEnd(text)}
	var candidates []string
	if k := c.find(want); k >= 0 {
		want[k] = with(want[k], c.Path, value)
		candidates = append([]string{text}, e.splices(nodes[k], c.Path)...)
	} else {
		want = append(want, with(c.identity(), c.Path, value))
		candidates = []string{e.withDocument(c, len(nodes) > 0)}
	}

	for _, candidate := range candidates {
		if _, got, err := parse(candidate); err != nil || !reflect.DeepEqual(got, want) {
			continue
		}
		if hasBOM {
			return bom + candidate, nil
		}
		return candidate, nil
	}
	return "", ErrUnsafe
}

func (c Change) identity() map[string]any {
	if c.Kind == "" {
		return nil
	}
	return map[string]any{"kind": c.Kind, "name": c.Name}
}

// find returns the index of the change's document, or -1.
func (c Change) find(documents []any) int {
	for k, document := range slices.Backward(documents) {
		fields, _ := document.(map[string]any)
		if c.Kind == "" || (fields["kind"] == c.Kind && fields["name"] == c.Name) {
			return k
		}
	}
	return -1
}

// parse returns the documents that are not empty, as nodes and as values. The items of a list at the top count as documents.
func parse(text string) (nodes []*yaml.Node, values []any, err error) {
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var document yaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return nodes, values, nil
		} else if err != nil {
			return nil, nil, err
		}

		roots := document.Content
		if len(roots) == 1 && roots[0].Kind == yaml.SequenceNode {
			roots = roots[0].Content
		}
		for _, root := range roots {
			var value any
			if err := root.Decode(&value); err != nil {
				return nil, nil, err
			}
			if value != nil {
				nodes, values = append(nodes, root), append(values, value)
			}
		}
	}
}

// with returns a copy of a value in which a path leads to another value.
func with(old any, path []string, value any) any {
	if len(path) == 0 {
		return value
	}

	fields, _ := old.(map[string]any)
	changed := map[string]any{}
	maps.Copy(changed, fields)
	changed[path[0]] = with(fields[path[0]], path[1:], value)
	return changed
}

func lineEnd(text string) string {
	if strings.Contains(text, "\r\n") {
		return "\r\n"
	}
	return "\n"
}

// withLineEnd ends the last line of a text.
func withLineEnd(text, eol string) string {
	if text == "" || strings.HasSuffix(text, "\n") {
		return text
	}
	return text + eol
}

// editor writes a value into a text.
type editor struct{ text, value, eol string }

// splices returns the texts that may have the value at a path below a map.
func (e editor) splices(parent *yaml.Node, path []string) []string {
	for k := 0; k+1 < len(parent.Content); k += 2 {
		key, value := parent.Content[k], parent.Content[k+1]
		switch {
		case key.Value != path[0]:
		case len(path) > 1 && value.Kind == yaml.MappingNode:
			return e.splices(value, path[1:])
		default:
			return e.replacements(key, path[1:])
		}
	}

	if parent.Style&yaml.FlowStyle == 0 && len(parent.Content) > 0 {
		return []string{e.withLines(parent.Content[0], path)}
	}

	entry := path[0] + ": " + e.flow(path[1:])
	if len(parent.Content) > 0 {
		entry += ", "
	}
	at := e.after(parent, '{')
	return []string{e.text[:at] + entry + e.text[at:]}
}

// replacements returns a text for each place at which the old value of a key may end, because the library reports only its start.
func (e editor) replacements(key *yaml.Node, path []string) (texts []string) {
	start := e.after(key, ':')
	for end := start; end <= min(len(e.text), start+maxOldValue); end++ {
		if end == len(e.text) || strings.IndexByte(" \t\r\n,}", e.text[end]) >= 0 {
			texts = append(texts, e.text[:start]+" "+e.flow(path)+e.text[end:])
		}
	}
	return texts
}

// withLines adds a path after the last entry of a block map, given the map's first key.
func (e editor) withLines(first *yaml.Node, path []string) string {
	indent := strings.Repeat(" ", first.Column-1)
	lines := strings.SplitAfter(e.text, "\n")
	end := min(first.Line, len(lines))
	for k := end; k < len(lines); k++ {
		content := strings.TrimSpace(lines[k])
		if content == "" || content[0] == '#' {
			continue
		}
		if !strings.HasPrefix(lines[k], indent) || strings.HasPrefix(lines[k], "---") || strings.HasPrefix(lines[k], "...") {
			break
		}
		end = k + 1
	}
	return withLineEnd(strings.Join(lines[:end], ""), e.eol) + e.block(indent, path) + strings.Join(lines[end:], "")
}

// withDocument adds the document of a change.
func (e editor) withDocument(c Change, followsAnother bool) string {
	text := withLineEnd(e.text, e.eol)
	if followsAnother {
		text += "---" + e.eol
	}
	if c.Kind != "" {
		text += "kind: " + c.Kind + e.eol + "name: " + strconv.Quote(c.Name) + e.eol
	}
	return text + e.block("", c.Path)
}

// block returns the value below a path, with a line for each key.
func (e editor) block(indent string, path []string) string {
	if len(path) == 1 {
		return indent + path[0] + ": " + e.value + e.eol
	}
	return indent + path[0] + ":" + e.eol + e.block(indent+"  ", path[1:])
}

// flow returns the value below a path, on one line.
func (e editor) flow(path []string) string {
	if len(path) == 0 {
		return e.value
	}
	return "{" + path[0] + ": " + e.flow(path[1:]) + "}"
}

// after returns the offset that follows the first such character from the start of a node on.
func (e editor) after(n *yaml.Node, character byte) int {
	rest := e.text
	for range n.Line - 1 {
		_, rest, _ = strings.Cut(rest, "\n")
	}
	for range n.Column - 1 {
		_, size := utf8.DecodeRuneInString(rest)
		rest = rest[size:]
	}
	return len(e.text) - len(rest) + strings.IndexByte(rest, character) + 1
}
