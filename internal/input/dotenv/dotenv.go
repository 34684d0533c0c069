// Package dotenv reads files of environment variables, as editors and shells save them.
//
// A line is blank, a comment (#), or NAME=VALUE with an optional "export" before it. Spaces around
// the name and the value are ignored, and the last definition of a name wins.
//
//   - An unquoted value ends at the end of the line, or at a # that follows a space.
//   - A value in single quotes is literal.
//   - A value in double quotes knows the escapes \n, \r, \t, \", \\ and \$; other backslashes stay.
//   - Quoted values may span lines.
//
// Nothing is expanded, so a password with a $ in it arrives as written, and no error quotes the
// file, whose values are often credentials. The common libraries do both, hence this package.
package dotenv

import (
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// MaxSize is the size of the largest file, in bytes.
const MaxSize = 1 << 20

// Read returns the variables of a file. A mistake is a [textfile.Error] with the line on which the
// faulty definition begins.
func Read(r io.Reader, name string) (map[string]string, error) {
	in := textfile.NewReader(r, name, MaxSize, 0)
	in.SplitAtCR = true
	text, err := in.ReadAll()
	if err != nil {
		return nil, err
	}

	p := &parser{name: name, lines: strings.Split(string(text), "\n")}
	return p.variables()
}

const (
	blanks        = " \t"
	byteOrderMark = "\ufeff"
)

var (
	assignment    = regexp.MustCompile(`^(?:export[ \t]+)?([A-Za-z_][A-Za-z0-9_]*)[ \t]*=`)
	inlineComment = regexp.MustCompile(`[ \t]#.*`)
	escapes       = map[byte]byte{'n': '\n', 'r': '\r', 't': '\t', '"': '"', '\\': '\\', '$': '$'}
)

type parser struct {
	name  string
	lines []string
	next  int // the index of the first unread line
	start int // the number of the line on which the current definition begins
}

func (p *parser) readLine() string {
	p.next++
	return p.lines[p.next-1]
}

func (p *parser) fail(problem, remedy string) error {
	return &textfile.Error{Name: p.name, Line: p.start, Cause: problem, Remedy: remedy}
}

func (p *parser) variables() (map[string]string, error) {
	variables := map[string]string{}
	for p.next < len(p.lines) {
		// Concatenated files have a byte order mark in the middle.
		line := strings.TrimLeft(p.readLine(), blanks+byteOrderMark)
		p.start = p.next
		if isBlankOrComment(line) {
			continue
		}

		match := assignment.FindStringSubmatch(line)
		if match == nil {
			return nil, p.fail("expected NAME=VALUE", "a name has only letters, digits and underscores, and no digit first; quote a value that spans lines")
		}

		value, err := p.value(line[len(match[0]):])
		if err != nil {
			return nil, err
		}
		variables[match[1]] = value
	}
	return variables, nil
}

func isBlankOrComment(text string) bool {
	text = strings.TrimSpace(text)
	return text == "" || text[0] == '#'
}

// value reads the value that begins with the text after an equals sign.
func (p *parser) value(text string) (string, error) {
	trimmed := strings.TrimLeft(text, blanks)
	first, _ := utf8.DecodeRuneInString(trimmed)
	switch first {
	case '"', '\'':
		return p.quoted(trimmed[0], trimmed[1:])
	case '“', '„', '‘':
		return "", p.fail("the value begins with a typographic quote", "use straight quotes; put them around it if it is part of the value")
	}
	return strings.Trim(inlineComment.ReplaceAllString(text, ""), blanks), nil
}

// quoted reads up to the closing quote, from the text after the opening one and from further lines.
func (p *parser) quoted(quote byte, text string) (string, error) {
	var value strings.Builder
	for {
		rest, isClosed := copyUntil(&value, text, quote)
		switch {
		case isClosed && isBlankOrComment(rest):
			return value.String(), nil
		case isClosed:
			return "", p.fail("text follows the value's closing quote", `check that the quote is closed; within double quotes, write a quote as \"`)
		case p.next == len(p.lines):
			return "", p.fail("the value's quote is never closed", `add the closing quote; within double quotes, write a final backslash as \\`)
		}

		value.WriteByte('\n')
		text = p.readLine()
	}
}

// copyUntil copies one line of a quoted value, and returns what follows the closing quote.
func copyUntil(value *strings.Builder, text string, quote byte) (rest string, isClosed bool) {
	for k := 0; k < len(text); k++ {
		c := text[k]
		if c == quote {
			return text[k+1:], true
		}

		if c == '\\' && quote == '"' && k+1 < len(text) && escapes[text[k+1]] != 0 {
			k++
			c = escapes[text[k]]
		}
		value.WriteByte(c)
	}
	return "", false
}
