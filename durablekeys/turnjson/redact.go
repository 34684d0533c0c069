package turnjson

import (
	"slices"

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
func Redact(turn []byte) []byte {
	b := append(make([]byte, 0, len(turn)), '{')
	for name, value := range valuejson.Members(turn) {
		b = append(append(appendComma(b, len(b)-1), name...), ':')
		if string(name) == `"headers"` {
			b = appendRedacted(b, value)
		} else {
			b = append(b, value...)
		}
	}
	return append(b, '}')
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
