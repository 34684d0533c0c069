package kvfile

import (
	"bufio"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/internal/input/textfile"
)

const syntaxRemedy = example + `; in a string, write a backslash as \\ and a line break as \n; give bytes that are not text as "base64" or "keyBase64"`

// scanner reads flat JSON objects, and checks the name and the type of each field.
type scanner struct {
	source  *source
	decoder *jsontext.Decoder
	start   int // the line on which the current object begins
}

func newScanner(r io.Reader, name string) *scanner {
	in := &source{name: name, line: 1, in: bufio.NewReader(textfile.NewReader(r, name, 0, 0))}

	// field refuses a repeated name itself, because the decoder would miss one in another case.
	return &scanner{source: in, decoder: jsontext.NewDecoder(in, jsontext.AllowDuplicateNames(true))}
}

// fail reports a mistake in the current object.
func (s *scanner) fail(cause, remedy string) error {
	return &textfile.Error{Name: s.source.name, Line: s.start, Cause: cause, Remedy: remedy}
}

// object returns the next object, io.EOF, or io.ErrUnexpectedEOF if the input ends inside one.
func (s *scanner) object() (*object, error) {
	c, err := s.source.nextObject()
	s.start = s.source.line
	switch {
	case err != nil:
		return nil, err
	case c == '[':
		return nil, s.fail("the input is a JSON array", "convert it to one object per line with: jq -c '.[]'; "+consulRemedy)
	case c != '{':
		return nil, s.fail("the line is not a JSON object", example)
	}

	if _, err := s.token(); err != nil { // the opening brace
		return nil, err
	}

	o := &object{}
	for {
		name, err := s.token()
		if err != nil {
			return nil, err
		}
		if name.Kind() == '}' {
			return o, nil
		}
		if err := s.field(o, name.String()); err != nil {
			return nil, err
		}
	}
}

// field reads the value that follows a name into o.
func (s *scanner) field(o *object, name string) error {
	field := fieldOf(name)
	switch {
	case field < 0 && strings.EqualFold(name, "flags"): // removing only this field would import base64 as text
		return s.fail(fmt.Sprintf("unknown field %q", name), consulRemedy)
	case field < 0:
		return s.fail(fmt.Sprintf("unknown field %.40q", name), `use "key", "value" (or "base64"), and "expiresAt" for a key that expires`)
	case o.has[field] || o.isNull[field]:
		return s.fail(fmt.Sprintf("the field %q appears twice", name), "remove one")
	}

	value, err := s.token()
	if err != nil {
		return err
	}
	if value.Kind() == 'n' {
		o.isNull[field] = true
		return nil
	}
	o.has[field] = true
	o.text[field] = value.String()

	switch kind := value.Kind(); {
	case field >= fieldRevision:
		if _, err := strconv.ParseUint(o.text[field], 10, 64); err != nil || kind != '0' {
			return s.fail(fmt.Sprintf("%q is not a whole number", fieldNames[field]), "remove it")
		}
	case kind != '"' && field == fieldExpiresAt:
		return s.fail(fmt.Sprintf("%q is not a time with a zone", name), timeRemedy+"; to convert epoch milliseconds: jq -c 'if .expiresAt then .expiresAt |= (. / 1000 | todate) else . end'")
	case kind != '"':
		return s.fail(fmt.Sprintf("%q is not a string", name), "put it in double quotes; to keep JSON as a value, convert it with: jq -c '.value |= tojson'")
	}
	return nil
}

// token returns the next token, and translates the errors of the decoder.
func (s *scanner) token() (jsontext.Token, error) {
	token, err := s.decoder.ReadToken()
	if err == nil {
		return token, nil
	}

	if unread, is := errors.AsType[*textfile.Error](err); is {
		return token, unread
	}
	if syntax, is := errors.AsType[*jsontext.SyntacticError](err); is && !errors.Is(err, io.ErrUnexpectedEOF) {
		return token, s.fail("the object is not valid JSON: "+syntax.Err.Error(), syntaxRemedy)
	}
	return token, err
}
