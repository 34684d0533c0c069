package yamlfile

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v4"

	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// errNotYAML marks a syntax error.
var errNotYAML = errors.New("not YAML")

const quoteIt = "put the value in quotes"

// syntaxErrors word the library's messages; the first whose text a message contains counts.
var syntaxErrors = []struct {
	text, cause, remedy string
	// isAtStart blames the line where the construct begins, not that where the parser gave up.
	isAtStart bool
}{
	{"unknown anchor", "a value begins with *, but no anchor before it has that name", quoteIt + ", or define the anchor with & earlier in this file", false},
	{"alphabetic or numeric", "a value begins with * or &, which YAML reads as an alias or an anchor", `quote a value that begins with * or &, such as "*/5 * * * *"`, false},
	{"tab character", "a tab indents this line", "indent with spaces", false},
	{"tag", "a value begins with !, which YAML reads as a tag", quoteIt, false},
	{"Unicode character escape", `a \u escape is no character`, `write the character itself, or all of it as in \U0001F600`, false},
	{"escape", "a backslash in double quotes begins no valid escape", `use single quotes, or write \\ for a backslash`, false},
	{"hexadecimal", "a backslash in double quotes begins no valid escape", `use single quotes, or write \\ for a backslash`, false},
	{"quoted scalar", "a quote is never closed", "close it, and indent the further lines of the value", true},
	{"block scalar", "a value begins with | or >, which YAML reads as the start of a block of text", quoteIt + ", or begin the text on the next line", true},
	{"',' or ']'", "a list in [ ] is not closed, or lacks a comma", "check its commas, and put values with { } [ ] or : in quotes", true},
	{"',' or '}'", "a map in { } is not closed, or lacks a comma", "check its commas, and put values with { } [ ] or : in quotes", true},
	{"expected ':'", "this line is no key: value pair", "add a colon and a space after the key, or indent the line", true},
	{"mapping values", "a colon is where no key can be", "check the indentation here and the colon on the line before, or put a value that contains \": \" in quotes", false},
	{"sequence entries", "a list begins on the line of its key", "begin the list on the next line, or " + quoteIt, false},
	{"expected key", "this line does not fit the lines before it", "check its indentation, and put the whole value in quotes if it begins with a quote or a bracket", false},
	{"'-' indicator", "this line does not fit the list before it", "check its indentation, and begin each item with a dash", false},
	{"node content", "a value is missing, or begins with a bracket or a comma", "check the brackets and commas, or " + quoteIt, false},
	{"preceding whitespace", "a # follows a value without a space", "add a space before the comment, or " + quoteIt, false},
	{"incompatible YAML", "the %YAML line names an unknown version", "write %YAML 1.2, or remove the line", false},
	{"directive", "a line begins with %, which YAML reads as a directive", "remove the line, or put it in quotes", false},
	{"document start", "text follows the end of a document", "check the indentation, and separate documents with a --- line", false},
}

// explain words an error of the library.
func (p *yamlParser) explain(err error, text []byte) error {
	e := &textfile.Error{Name: p.name, Cause: "this is not valid YAML", Remedy: "check the indentation, and put values with special characters in quotes", Err: errNotYAML}
	problem, hasPlace := errors.AsType[*yaml.LoadError](err)
	if !hasPlace {
		return e
	}

	e.Line = problem.Mark.Line
	switch {
	case errors.Is(err, errDepth), problem.Message == errDepth.Error():
		return p.errTooDeep(e.Line)
	case problem.Stage == yaml.ReaderStage:
		explainCharacter(e, text)
		return e
	case strings.Contains(problem.Message, "cannot start any token"):
		explainStart(e, textAt(text, problem.Mark))
		return e
	}

	message := problem.ContextMsg + ": " + problem.Message
	for _, known := range syntaxErrors {
		if !strings.Contains(message, known.text) {
			continue
		}

		e.Cause, e.Remedy = known.cause, known.remedy
		if known.isAtStart && problem.ContextMark.Line > 0 {
			e.Line = problem.ContextMark.Line
		}
		break
	}

	e.Line = min(e.Line, 1+bytes.Count(bytes.TrimSuffix(text, []byte("\n")), []byte("\n")))
	explainSpace(e, text)
	return e
}

// explainSpace blames a no-break space, as pasted from a web page, on the line of an error or the one before.
func explainSpace(e *textfile.Error, text []byte) {
	for _, number := range []int{e.Line - 1, e.Line} {
		line := textAt(text, yaml.Mark{Line: number})
		if strings.HasPrefix(line, "\u00a0") || strings.Contains(line, ":\u00a0") {
			e.Line, e.Cause, e.Remedy = number, "the line has a no-break space (U+00A0)", "replace it with an ordinary space"
			return
		}
	}
}

// explainCharacter finds the character that YAML does not allow; the library gives no line for it.
func explainCharacter(e *textfile.Error, text []byte) {
	at := bytes.IndexFunc(text, func(r rune) bool {
		return (unicode.IsControl(r) && !strings.ContainsRune("\t\n\r\u0085", r)) || r == 0xfffe || r == 0xffff
	})
	if at < 0 {
		return
	}

	character := bytes.Runes(text[at:min(at+4, len(text))])[0]
	e.Line = 1 + bytes.Count(text[:at], []byte("\n"))
	e.Cause = fmt.Sprintf("the line contains the control character %U", character)
	e.Remedy = fmt.Sprintf(`remove it, or write it as \u%04x in double quotes`, character)
}

// explainStart words a character with which no value can begin.
func explainStart(e *textfile.Error, rest string) {
	switch {
	case strings.HasPrefix(rest, "\t"):
		e.Cause, e.Remedy = "a tab indents this line", "indent with spaces"
	case strings.HasPrefix(rest, "```"):
		e.Cause, e.Remedy = "this line is a code fence of Markdown", "remove it"
	case strings.HasPrefix(rest, "@sample"):
		e.Cause, e.Remedy = "a value cannot begin with @ in YAML", `put @sample in quotes: "@sample"`
	case rest != "": // no more of it is quoted: it may be a password
		e.Cause, e.Remedy = fmt.Sprintf("a value cannot begin with %c in YAML", []rune(rest)[0]), quoteIt
	}
}

// textAt returns the rest of a line from a position.
func textAt(text []byte, at yaml.Mark) string {
	number := 0
	for line := range bytes.Lines(text) {
		number++
		if number == at.Line {
			characters := bytes.Runes(bytes.TrimSuffix(line, []byte("\n")))
			return string(characters[min(max(at.Column-1, 0), len(characters)):])
		}
	}
	return ""
}
