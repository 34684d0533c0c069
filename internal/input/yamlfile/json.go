package yamlfile

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// errNotJSON marks a syntax error. Such a text may still be YAML in flow style.
var errNotJSON = errors.New("not JSON")

// errComment is the errNotJSON of a // or /* comment.
var errComment = fmt.Errorf("%w: a comment", errNotJSON)

type jsonParser struct {
	builder
	decoder *jsontext.Decoder
	text    []byte

	offset, line int // how far the lines have been counted
}

// parseJSON reads one JSON value, or several in a row as jq prints them.
func (r *Reader) parseJSON(name string, text []byte) ([]*Value, error) {
	p := jsonParser{builder: builder{Reader: r, name: name}, text: text, line: 1}
	p.decoder = jsontext.NewDecoder(bytes.NewBuffer(text), jsontext.AllowDuplicateNames(true)) // addField names both lines

	for len(bytes.TrimLeft(text[p.offset:], " \t\r\n")) > 0 {
		top, err := p.value(0)
		if err != nil {
			return nil, err
		}
		if err := p.addDocuments(top); err != nil {
			return nil, err
		}
	}
	return p.docs, nil
}

func (p *jsonParser) token() (jsontext.Token, error) {
	token, err := p.decoder.ReadToken()
	if err != nil {
		return token, p.explain(err)
	}

	p.advance(int(p.decoder.InputOffset()))
	return token, nil
}

func (p *jsonParser) advance(offset int) {
	offset = min(max(offset, p.offset), len(p.text))
	p.line += bytes.Count(p.text[p.offset:offset], []byte("\n"))
	p.offset = offset
}

func (p *jsonParser) value(depth int) (*Value, error) {
	token, err := p.token()
	if err != nil {
		return nil, err
	}

	v := &Value{Line: p.line, isJSON: true}
	switch token.Kind() {
	case '{':
		v.Kind = Map
	case '[':
		v.Kind = List
	case 'n':
		v.Text = "null"
	default:
		v.Kind, v.Text, v.IsText = Scalar, token.String(), token.Kind() == '"'
	}
	if err := p.begin(v, depth); err != nil {
		return nil, err
	}

	switch v.Kind {
	case Map:
		err = p.fields(v, depth+1)
	case List:
		err = p.items(v, depth+1)
	}
	return v, err
}

func (p *jsonParser) items(list *Value, depth int) error {
	for p.decoder.PeekKind() != ']' {
		item, err := p.value(depth)
		if err != nil {
			return err
		}
		list.addItem(item)
	}

	_, err := p.token()
	return err
}

func (p *jsonParser) fields(object *Value, depth int) error {
	lines := map[string]int{}
	for {
		key, err := p.token()
		if err != nil || key.Kind() == '}' {
			return err
		}

		f := Field{Key: key.String(), Line: p.line}
		f.Value, err = p.value(depth)
		if err != nil {
			return err
		}
		if err := p.addField(object, f, lines); err != nil {
			return err
		}
	}
}

// explain words a syntax error.
func (p *jsonParser) explain(err error) error {
	problem := err.Error()
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		p.advance(int(syntax.ByteOffset))
		problem = syntax.Err.Error()
	}

	e := &textfile.Error{Name: p.name, Line: p.line, Err: errNotJSON}
	rest := p.text[p.offset:]
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.EOF):
		e.Cause, e.Remedy = "the JSON ends too early", "close every quote and bracket, and check that the file is complete"
	case bytes.HasPrefix(rest, []byte("//")), bytes.HasPrefix(rest, []byte("/*")):
		e.Cause, e.Remedy, e.Err = "JSON has no comments", "remove the comment, or write YAML", errComment
	case strings.Contains(problem, "surrogate"):
		e.Cause, e.Remedy = `a \u escape is half of a surrogate pair`, "write the character itself"
	case strings.Contains(problem, "escape"):
		e.Cause, e.Remedy = "a backslash begins no valid escape", `write \\ for a backslash`
	case strings.Contains(problem, "in string"):
		e.Cause, e.Remedy = "a string contains a line break or a control character", `close its quote, or write \n or \t`
	default:
		e.Cause, e.Remedy = "this is not valid JSON", "check the commas, quotes and brackets here and on the line before"
	}
	return e
}
