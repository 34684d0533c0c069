// Package turnjson has the format of turns: the JSON that a program gets, and that of its reply. It is pure.
// docs/reference/turns.md describes the format, and programs rely on it: add fields, and never rename or remove one.
package turnjson

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/valuejson"
	"github.com/pacelinehq/paceline/fsm"
)

// Request is a client's request, which a turn is to carry.
type Request struct {
	method, target string
	fields         []field // sorted by name
	body           []byte
	isJSON         bool
	isOperator     bool
	// IdempotencyKey is "" for none. An operator's begins with a line break, so that no client can name its receipt.
	IdempotencyKey string
}

// field is a header field, with its name in lower case.
type field struct{ name, value string }

// ParseRequest reads a request whose head the proxy has written, so that it is well-formed. The result points into body.
func ParseRequest(head, body []byte) (*Request, error) {
	line, rest, _ := strings.Cut(withLowerNames(head), "\r\n")
	r := &Request{body: body, fields: make([]field, 0, strings.Count(rest, "\n"))}
	r.method, line, _ = strings.Cut(line, " ")
	r.target, _, _ = strings.Cut(line, " ")

	for line := range strings.SplitSeq(rest, "\r\n") {
		name, value, isField := strings.Cut(line, ":")
		r.isOperator = r.isOperator || strings.EqualFold(name, durablekeys.OperatorHeader)
		if isField && !strings.HasPrefix(name, "paceline-shard") {
			r.fields = append(r.fields, field{name, strings.TrimLeft(value, " ")})
		}
	}
	slices.SortStableFunc(r.fields, func(a, b field) int { return strings.Compare(a.name, b.name) })

	if err := r.readIdempotencyKey(); err != nil {
		return nil, err
	}
	return r, r.readBody()
}

// withLowerNames returns a head with the names of its fields, which are ASCII, in lower case.
func withLowerNames(head []byte) string {
	const usualHead = 1 << 10
	text := append(make([]byte, 0, usualHead), head...)

	_, fields, _ := bytes.Cut(text, []byte("\n"))
	for line := range bytes.Lines(fields) {
		name, _, _ := bytes.Cut(line, []byte(":"))
		for n, c := range name {
			if 'A' <= c && c <= 'Z' {
				name[n] += 'a' - 'A'
			}
		}
	}
	return string(text)
}

func (r *Request) values(name string) (values []string) {
	for _, f := range r.fields {
		if f.name == name {
			values = append(values, f.value)
		}
	}
	return values
}

func (r *Request) readIdempotencyKey() error {
	keys := r.values("idempotency-key")
	if len(keys) == 0 || r.OnlyReads() {
		return nil
	}
	if len(keys) > 1 || keys[0] == "" || len(keys[0]) > durablekeys.MaxIdempotencyKey {
		return fsm.Errorf(fsm.Invalid, "", "", "a request may have one Idempotency-Key, of 1 to %d bytes", durablekeys.MaxIdempotencyKey)
	}

	r.IdempotencyKey = keys[0]
	if r.isOperator {
		r.IdempotencyKey = "\n" + keys[0]
	}
	return nil
}

func (r *Request) readBody() error {
	if len(r.body) > durablekeys.MaxRequest {
		return fsm.Errorf(fsm.TooLarge, "", "", "the body has %d bytes; a turn takes at most %d", len(r.body), durablekeys.MaxRequest)
	}

	r.isJSON = len(r.body) > 0 && slices.ContainsFunc(r.values("content-type"), isJSONType)
	switch {
	case !r.isJSON || (utf8.Valid(r.body) && json.Valid(withoutMark(r.body))):
		return nil
	case slices.ContainsFunc(r.values("content-encoding"), isCompression):
		return fsm.Errorf(durablekeys.Compressed, "", "", "this service does not accept compressed JSON, so send the body without a Content-Encoding")
	}
	return fsm.Errorf(fsm.Invalid, "", "", "the body is not valid JSON, which its Content-Type says it is")
}

func isCompression(coding string) bool { return coding != "" && !strings.EqualFold(coding, "identity") }

func isJSONType(contentType string) bool {
	media, _, _ := strings.Cut(strings.ToLower(contentType), ";")
	media = strings.TrimSpace(media)
	return media == "application/json" || (strings.HasPrefix(media, "application/") && strings.HasSuffix(media, "+json"))
}

// withoutMark removes the byte order mark of .NET's and PowerShell's writers.
func withoutMark(text []byte) []byte { return bytes.TrimPrefix(text, []byte("\uFEFF")) }

// OnlyReads reports whether the request may change nothing.
func (r *Request) OnlyReads() bool { return r.method == "GET" || r.method == "HEAD" }

// IsOperators reports whether the request comes from `paceline durable send`.
func (r *Request) IsOperators() bool { return r.isOperator }

// Trace returns the client's trace, and its state. Without a trace there is no state.
func (r *Request) Trace() (durablekeys.Trace, durablekeys.TraceState) {
	trace := durablekeys.ParseTrace(r.values(durablekeys.TraceHeader)...)
	if trace == "" {
		return "", ""
	}
	return trace, durablekeys.ParseTraceState(r.values(durablekeys.TraceStateHeader)...)
}

// Fields returns the members of the turn that describe the request.
func (r *Request) Fields() []byte { return r.fieldsAs(durablekeys.KindRequest) }

func (r *Request) fieldsAs(kind string) []byte {
	path, query, _ := strings.Cut(r.target, "?")
	b := make([]byte, 0, 512+2*len(r.body))
	b = valuejson.AppendString(append(b, `"kind":`...), kind)
	b = valuejson.AppendString(append(b, `,"method":`...), r.method)
	b = valuejson.AppendString(append(b, `,"path":`...), path)
	b = valuejson.AppendString(append(b, `,"query":`...), query)
	b = r.appendHeaders(append(b, `,"headers":`...))
	if r.isOperator {
		b = append(b, `,"operator":true`...)
	}

	b = append(b, `,"body":`...)
	if r.isJSON {
		b = append(b, withoutMark(r.body)...)
	} else {
		b = append(b, "null"...)
	}

	if utf8.Valid(r.body) {
		return valuejson.AppendString(append(b, `,"text":`...), string(r.body))
	}
	b = base64.StdEncoding.AppendEncode(append(b, `,"text":null,"base64":"`...), r.body)
	return append(b, '"')
}

func (r *Request) appendHeaders(b []byte) []byte {
	b = append(b, '{')
	for n, f := range r.fields {
		switch {
		case n > 0 && f.name == r.fields[n-1].name:
			b = append(b[:len(b)-1], ',')
		case n > 0:
			b = append(valuejson.AppendString(append(b, ','), f.name), ":["...)
		default:
			b = append(valuejson.AppendString(b, f.name), ":["...)
		}
		b = append(valuejson.AppendString(b, asText(f.value)), ']')
	}
	return append(b, '}')
}

// asText reads a field's value as UTF-8, or else as Latin-1, which loses no byte.
func asText(value string) string {
	if utf8.ValidString(value) {
		return value
	}

	runes := make([]rune, len(value))
	for n := range len(value) {
		runes[n] = rune(value[n])
	}
	return string(runes)
}
