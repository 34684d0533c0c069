// Package yamlfile reads the YAML and JSON files that users write: fleet files and a node's
// configuration. It keeps every scalar as it was written, with its line, and lets the field
// that it is meant for decide its type. Input past a limit is refused before it is expanded.
package yamlfile

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// The limits of one file.
const (
	// MaxFileBytes is the size of a file.
	MaxFileBytes = 1 << 20
	// MaxDepth is how deep lists and maps nest, also through aliases.
	MaxDepth = 64
	// MaxKeys is the number of keys of one map.
	MaxKeys = 10_000
	// MaxIndicators is the number of characters that may begin a value in YAML, also in texts and comments.
	MaxIndicators = 250_000
)

// The limits of all files of a [Reader] together.
const (
	// MaxDocuments is the number of documents that are not empty.
	MaxDocuments = 1000
	// MaxValues is the number of values, with aliases expanded.
	MaxValues = 200_000
	// MaxBytes bounds the files, and also their keys and scalars with aliases expanded.
	MaxBytes = 8 << 20
)

// Size is what a value amounts to.
type Size struct{ Values, Bytes int }

// Plus returns the sum of two sizes.
func (s Size) Plus(other Size) Size { return Size{s.Values + other.Values, s.Bytes + other.Bytes} }

// Reader parses the files of one command, which share its limits. The zero value is ready.
type Reader struct {
	spent     Size
	fileBytes int
	documents int
}

// Parse returns the documents of a text from [textfile.Read], each a [Map]. The items of a list
// at the top count as documents. Empty documents, and those that have only x- keys, are left out.
// An error is a [*textfile.Error].
func (r *Reader) Parse(name string, text []byte) ([]*Value, error) {
	r.fileBytes += len(text)
	if r.fileBytes > MaxBytes {
		return nil, tooLarge(name, 0, "the files together are larger than the limit of "+format.ExactBytes(MaxBytes), inParts)
	}

	start := bytes.TrimLeft(text, " \t\r\n")
	if len(start) == 0 || !strings.ContainsRune("{[/", rune(start[0])) { // a / begins a comment in some editors' JSON
		return r.parseYAML(name, text)
	}

	before := *r
	docs, errJSON := r.parseJSON(name, text)
	if !errors.Is(errJSON, errNotJSON) {
		return docs, errJSON
	}

	isJSON := isMeantAsJSON(name, start)
	if isJSON && errors.Is(errJSON, errComment) { // YAML would take the comment for a part of a key or a value
		return nil, errJSON
	}

	*r = before
	docs, err := r.parseYAML(name, text)
	if errors.Is(err, errNotYAML) && isJSON {
		return nil, errJSON
	}
	return docs, err
}

// isMeantAsJSON decides whose message a text gets that is neither JSON nor YAML.
func isMeantAsJSON(name string, text []byte) bool {
	switch strings.ToLower(filepath.Ext(name)) {
	case ".json":
		return true
	case ".yaml", ".yml":
		return false
	}
	return text[0] == '/' || bytes.HasPrefix(bytes.TrimLeft(text, "[{ \t\r\n"), []byte(`"`))
}

const inParts = "repeat less through aliases and extends, or apply the files in parts"

// Spend counts a value, or a copy of one, against the limits.
func (r *Reader) Spend(name string, line int, size Size) error {
	r.spent = r.spent.Plus(size)

	switch {
	case r.spent.Values > MaxValues:
		return tooLarge(name, line, fmt.Sprintf("the input expands to more than the limit of %d values", MaxValues), inParts)
	case r.spent.Bytes > MaxBytes:
		return tooLarge(name, line, "the input expands to more than the limit of "+format.ExactBytes(MaxBytes), inParts)
	}
	return nil
}

func tooLarge(name string, line int, cause, remedy string) error {
	return &textfile.Error{Name: name, Line: line, Cause: cause, Remedy: remedy, Err: textfile.ErrTooLarge}
}

// builder makes the values of one file, for both syntaxes, and enforces the limits.
type builder struct {
	*Reader
	name string
	docs []*Value
}

func (b *builder) mistake(line int, cause, remedy string) error {
	return &textfile.Error{Name: b.name, Line: line, Cause: cause, Remedy: remedy}
}

// begin counts a new value that lies within depth lists and maps.
func (b *builder) begin(v *Value, depth int) error {
	v.size = Size{Values: 1, Bytes: len(v.Text)}
	if v.Kind == List || v.Kind == Map {
		v.height = 1
	}
	return b.place(v, v.Line, depth)
}

// place counts a use of a value.
func (b *builder) place(v *Value, line, depth int) error {
	if depth+v.height > MaxDepth {
		return b.errTooDeep(line)
	}
	return b.Spend(b.name, line, v.size)
}

func (b *builder) errTooDeep(line int) error {
	return tooLarge(b.name, line, fmt.Sprintf("values are nested deeper than the limit of %d levels", MaxDepth), "check the brackets and the indentation")
}

// contain notes that v holds a child, which has been counted.
func (v *Value) contain(child *Value) {
	v.size = v.size.Plus(child.size)
	v.height = max(v.height, child.height+1)
}

func (v *Value) addItem(item *Value) {
	v.Items = append(v.Items, item)
	v.contain(item)
}

// addField adds a field to a map. lines has the line of each of its keys.
func (b *builder) addField(v *Value, f Field, lines map[string]int) error {
	first, isRepeated := lines[f.Key]
	switch {
	case isRepeated && f.Key == "kind":
		return b.mistake(f.Line, "duplicate kind field", "separate documents with a --- line")
	case isRepeated:
		return b.mistake(f.Line, fmt.Sprintf("%q is already set on line %d", shorten(f.Key), first), "remove one of them")
	case len(v.Fields) == MaxKeys:
		return b.errTooManyKeys(v.Line)
	}

	lines[f.Key] = f.Line
	v.Fields = append(v.Fields, f)
	v.contain(f.Value)
	v.size.Bytes += len(f.Key)
	return b.Spend(b.name, f.Line, Size{Bytes: len(f.Key)})
}

func (b *builder) errTooManyKeys(line int) error {
	return tooLarge(b.name, line, fmt.Sprintf("a map has more than the limit of %d keys", MaxKeys), "remove keys; no field accepts so many")
}

// addDocuments adds a value at the top of a file.
func (b *builder) addDocuments(top *Value) error {
	docs := []*Value{top}
	if top.Kind == List {
		docs = top.Items
	}

	for _, doc := range docs {
		hasSettings := slices.ContainsFunc(doc.Fields, func(f Field) bool { return !f.IsExtension() })
		switch {
		case doc.Kind == Null, len(doc.Fields) > 0 && !hasSettings:
			continue
		case doc.Kind != Map:
			return b.mistake(doc.Line, "expected key: value pairs", "check that it is the right file, and that a space follows each colon")
		case b.documents == MaxDocuments:
			return tooLarge(b.name, doc.Line, fmt.Sprintf("the input has more than the limit of %d documents", MaxDocuments), "apply the files in parts, and prune by name")
		}

		b.documents++
		b.docs = append(b.docs, doc)
	}
	return nil
}
