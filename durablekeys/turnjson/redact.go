package turnjson

import (
	"bytes"
	"slices"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/valuejson"
)

// redacted is the JSON that replaces each value of a header.
const redacted = `"REDACTED"`

// harmlessHeaders keep their values in a saved turn. Any other may be a credential, because programs invent their own.
var harmlessHeaders = []string{
	"accept", "accept-encoding", "accept-language", "content-encoding", "content-length", "content-type", "host", "origin",
	"traceparent", "user-agent", "x-forwarded-proto",
}

// Redact returns a copy of what [Encode] has returned, in which only harmless headers have their values.
// A question often carries a client's credential, so the texts in its body are replaced too.
func Redact(turn []byte) []byte {
	isQuestion := false
	b := append(make([]byte, 0, len(turn)), '{')
	for name, value := range valuejson.Members(turn) {
		b = append(append(appendComma(b, len(b)-1), name...), ':')
		switch {
		case string(name) == `"headers"`:
			b = appendRedacted(b, value)
		case string(name) == `"body"` && isQuestion:
			b = appendWithoutTexts(b, value)
		default:
			b = append(b, value...)
		}
		if string(name) == `"kind"` { // it precedes the body
			isQuestion = textOf(value) == durablekeys.KindQuestion
		}
	}
	return append(b, '}')
}

// appendWithoutTexts appends valid JSON, and replaces each string that is no member's name.
func appendWithoutTexts(b, value []byte) []byte {
	for len(value) > 0 {
		start := bytes.IndexByte(value, '"')
		if start < 0 {
			break
		}
		end := start + 1
		for ; value[end] != '"'; end++ {
			if value[end] == '\\' {
				end++
			}
		}

		text, rest := value[start:end+1], value[end+1:]
		if isName := bytes.HasPrefix(bytes.TrimSpace(rest), []byte(":")); !isName {
			text = []byte(redacted)
		}
		b = append(append(b, value[:start]...), text...)
		value = rest
	}
	return append(b, value...)
}

func appendRedacted(b, headers []byte) []byte {
	b = append(b, '{')
	count := 0
	for name, values := range valuejson.Members(headers) {
		b = append(append(appendComma(b, count), name...), ':')
		count++
		if slices.Contains(harmlessHeaders, valuejson.Unquote(name)) {
			b = append(b, values...)
			continue
		}

		b = append(b, '[')
		for n := range slices.Collect(valuejson.Items(values)) {
			b = append(appendComma(b, n), redacted...)
		}
		b = append(b, ']')
	}
	return append(b, '}')
}
