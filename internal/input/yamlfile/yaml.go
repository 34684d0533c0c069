package yamlfile

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
	"go.yaml.in/yaml/v4/plugin/aliasdata"
	"go.yaml.in/yaml/v4/plugin/loaderlimits"
)

// yamlParser turns the library's syntax tree into values. The library's own way to values
// guesses types, expands aliases without a bound on their size, and compares all keys with each other.
type yamlParser struct {
	builder
	// anchored has the value of each node with an anchor, once it is complete.
	anchored map[*yaml.Node]*Value
}

var errDepth = errors.New("too deep")

func (r *Reader) parseYAML(name string, text []byte) ([]*Value, error) {
	p := yamlParser{builder: builder{Reader: r, name: name}, anchored: map[*yaml.Node]*Value{}}
	if err := p.checkCost(text); err != nil {
		return nil, err
	}

	loader, err := newLoader(text)
	if err != nil {
		return nil, err
	}

	for {
		var doc yaml.Node
		err := loader.Load(&doc)
		switch {
		case errors.Is(err, io.EOF):
			return p.docs, nil
		case err != nil:
			return nil, p.explain(err, text)
		}

		for _, n := range doc.Content {
			top, err := p.value(n, 0)
			if err != nil {
				return nil, err
			}
			if err := p.addDocuments(top); err != nil {
				return nil, err
			}
		}
	}
}

// checkCost refuses a text whose tree would be too costly. The library builds all of a
// document before its values can be counted, and copies the prefix of a %TAG into each tag.
func (p *yamlParser) checkCost(text []byte) error {
	indicators := 0
	for at, c := range text {
		isDash := c == '-' && (at+1 == len(text) || text[at+1] <= ' ' || text[at+1] >= utf8.RuneSelf)
		if isDash || strings.IndexByte(",:?[{", c) >= 0 {
			indicators++
		}
		if indicators > MaxIndicators {
			cause := fmt.Sprintf("the file has more than the limit of %d commas, colons, dashes and brackets", MaxIndicators)
			return tooLarge(p.name, 1+bytes.Count(text[:at], []byte("\n")), cause, "split it into several files")
		}
	}

	if !bytes.Contains(text, []byte("%TAG")) {
		return nil
	}

	const maxTagLines, maxTagBytes = 16, 128
	tagLine := regexp.MustCompile(`(?:^|[\n\r\x{85}\x{2028}\x{2029}\x{feff}])%TAG[ \t][^\n]*`)
	for n, at := range tagLine.FindAllIndex(text, maxTagLines+1) {
		if n == maxTagLines || at[1]-at[0] > maxTagBytes {
			return tooLarge(p.name, 1+bytes.Count(text[:at[1]], []byte("\n")), "%TAG lines are too many or too long", "remove them; custom tags are not supported")
		}
	}
	return nil
}

func newLoader(text []byte) (*yaml.Loader, error) {
	acrossDocuments, err := aliasdata.New(aliasdata.WithStream(true))
	if err != nil {
		return nil, err
	}
	limits := loaderlimits.New(loaderlimits.DepthFunc(func(depth int, _ *yaml.DepthContext) error {
		if depth > MaxDepth {
			return errDepth
		}
		return nil
	}))

	// The library parses YAML 1.2, but refuses the directive that says so.
	if bytes.Contains(text, []byte("%YAML")) {
		directive := regexp.MustCompile(`(?m)^(%YAML[ \t]+1\.)2([ \t]*(?:#.*)?\n(?:#.*\n|%TAG.*\n|\n)*---)`)
		text = directive.ReplaceAll(text, []byte("${1}1${2}"))
	}
	return yaml.NewLoader(bytes.NewReader(text), yaml.WithV3Defaults(), yaml.WithPlugin(acrossDocuments, limits))
}

// value converts a node that lies within depth lists and maps.
func (p *yamlParser) value(n *yaml.Node, depth int) (*Value, error) {
	if n.Kind == yaml.AliasNode {
		return p.alias(n, depth)
	}

	v, err := p.shape(n)
	if err != nil {
		return nil, err
	}
	if err := p.begin(v, depth); err != nil {
		return nil, err
	}

	switch v.Kind {
	case List:
		err = p.items(v, n, depth+1)
	case Map:
		err = p.fields(v, n, depth+1)
	}

	if n.Anchor != "" {
		p.anchored[n] = v
	}
	return v, err
}

// alias shares the value of an anchor, and counts it as if it were copied.
func (p *yamlParser) alias(n *yaml.Node, depth int) (*Value, error) {
	v, isComplete := p.anchored[n.Alias]
	if !isComplete {
		return nil, p.mistake(n.Line, "an alias is inside the value that it refers to", "move the alias out of that value")
	}
	return v, p.place(v, n.Line, depth)
}

// shape returns the value of a node without its children.
func (p *yamlParser) shape(n *yaml.Node) (*Value, error) {
	v := &Value{Kind: Scalar, Line: n.Line, Text: n.Value}
	isQuoted := n.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle|yaml.LiteralStyle|yaml.FoldedStyle) != 0
	isScalar := n.Kind == yaml.ScalarNode

	switch tag := n.Tag; {
	case n.Kind == yaml.MappingNode && tag == "!!map":
		v.Kind = Map
	case n.Kind == yaml.SequenceNode && tag == "!!seq":
		v.Kind = List
	case isScalar && tag == "!!null":
		v.Kind = Null
	case isScalar && (tag == "!!str" || (tag == "!" && isQuoted)):
		v.IsText = isQuoted || n.Style&yaml.TaggedStyle != 0
	case isScalar && tag == "!!binary":
		text, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(n.Value), ""))
		if err != nil || !utf8.Valid(text) {
			return nil, p.mistake(n.Line, "a !!binary value is not UTF-8 text in base64", "write the text itself, in quotes")
		}
		v.Text, v.IsText = string(text), true
	case isScalar && (tag == "!!int" || tag == "!!float" || tag == "!!bool" || tag == "!!timestamp" || tag == "!!merge"):
	case strings.HasPrefix(tag, "!!python/"):
		return nil, p.mistake(n.Line, "a value has a tag of Python", "write the file with yaml.safe_dump")
	default: // the tag is not quoted: it may be a password
		return nil, p.mistake(n.Line, "a value begins with !, which YAML reads as a tag", "put the value in quotes, or remove the tag")
	}
	return v, nil
}

func (p *yamlParser) items(list *Value, n *yaml.Node, depth int) error {
	for _, child := range n.Content {
		item, err := p.value(child, depth)
		if err != nil {
			return err
		}
		list.addItem(item)
	}
	return nil
}

func (p *yamlParser) fields(v *Value, n *yaml.Node, depth int) error {
	var merged *Field
	lines := map[string]int{}

	for i := 0; i+1 < len(n.Content); i += 2 {
		f, err := p.field(n.Content[i], n.Content[i+1], depth)
		if err != nil {
			return err
		}

		switch {
		case n.Content[i].Tag != "!!merge":
			err = p.addField(v, f, lines)
		case merged != nil:
			err = p.mistake(f.Line, "<< is set twice", "merge several anchors with <<: [*first, *second]")
		default:
			merged = &f
		}
		if err != nil {
			return err
		}
	}

	if merged == nil {
		return nil
	}
	return p.merge(v, *merged, lines)
}

func (p *yamlParser) field(keyNode, valueNode *yaml.Node, depth int) (Field, error) {
	key, err := p.key(keyNode)
	if err != nil {
		return Field{}, err
	}

	value, err := p.value(valueNode, depth)
	return Field{Key: key, Line: keyNode.Line, Value: value}, err
}

// key returns a key as it was written.
func (p *yamlParser) key(n *yaml.Node) (string, error) {
	line := n.Line
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	if n.Kind != yaml.ScalarNode {
		return "", p.mistake(line, "a key is a list or a map, as in {{ name }}", "fill in the placeholder, or put the value in quotes")
	}

	v, err := p.shape(n)
	if err != nil {
		return "", err
	}

	_, isKnown := p.anchored[n]
	if n.Anchor != "" && !isKnown {
		v.size = Size{Values: 1, Bytes: len(v.Text)}
		p.anchored[n] = v
	}
	return v.Text, nil
}

// merge adds the fields of a << that a map does not have yet. Of several maps, the first wins.
func (p *yamlParser) merge(v *Value, merged Field, lines map[string]int) error {
	sources := []*Value{merged.Value}
	if merged.Value.Kind == List {
		sources = merged.Value.Items
	}

	for _, source := range sources {
		if source.Kind != Map {
			return p.mistake(merged.Line, "<< can only merge key: value pairs", "give it an alias of a map, as in <<: *defaults")
		}

		for _, f := range source.Fields {
			if _, isSet := lines[f.Key]; isSet {
				continue
			}
			if err := p.addField(v, f, lines); err != nil {
				return err
			}
		}
	}
	return nil
}
