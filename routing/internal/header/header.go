// Package header reads and rewrites the header fields that pass through the proxy. It keeps no state between messages.
package header

import (
	"bytes"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/routing/http1"
)

const (
	// MaxHead bounds the size of the head of a request or a response.
	MaxHead = 64 << 10
	// maxFields bounds the number of its fields.
	maxFields = 128
	// maxResponseChunkLine and maxResponseTrailer bound the framing of a response's body.
	maxResponseChunkLine = 1 << 10
	maxResponseTrailer   = 16 << 10
)

// RequestLimits returns the limits for reading clients, which are strict.
func RequestLimits() http1.Limits {
	return http1.Limits{MaxHead: MaxHead, MaxTarget: MaxHead, MaxFields: maxFields, RawTarget: true}
}

// ResponseLimits returns the limits for reading instances, which are tolerant.
func ResponseLimits() http1.Limits {
	return http1.Limits{
		MaxHead: MaxHead, MaxFields: maxFields, MaxChunkLine: maxResponseChunkLine, MaxTrailer: maxResponseTrailer,
		TolerantResponses: true,
	}
}

// Set replaces the fields of a name.
func Set(resp *http1.Response, name string, value []byte) {
	Drop(resp.Fields, name)
	resp.Fields = append(resp.Fields, http1.Field{Name: []byte(name), Value: value})
}

// Drop keeps the fields of some names from being passed on.
func Drop(fields []http1.Field, names ...string) {
	for k := range fields {
		for _, name := range names {
			fields[k].Hop = fields[k].Hop || http1.EqualName(fields[k].Name, name)
		}
	}
}

// Has reports whether there is a field of a name, even an empty one.
func Has(fields []http1.Field, name string) bool {
	return slices.ContainsFunc(fields, func(f http1.Field) bool { return http1.EqualName(f.Name, name) })
}

// Passed is [http1.Lookup] among the fields that are passed on.
func Passed(fields []http1.Field, name string) []byte {
	for k := range fields {
		if !fields[k].Hop && http1.EqualName(fields[k].Name, name) {
			return fields[k].Value
		}
	}
	return nil
}

// Elements returns the elements of all comma-separated fields of a name.
func Elements(fields []http1.Field, name string) (elements [][]byte) {
	for k := range fields {
		if !http1.EqualName(fields[k].Name, name) {
			continue
		}
		for element := range bytes.SplitSeq(fields[k].Value, []byte(",")) {
			element = bytes.TrimSpace(element)
			if len(element) > 0 {
				elements = append(elements, element)
			}
		}
	}
	return elements
}

// HasElement reports whether the list in the fields of a name has an element, in any case.
func HasElement(fields []http1.Field, name, element string) bool {
	return slices.ContainsFunc(Elements(fields, name), func(have []byte) bool { return http1.EqualName(have, element) })
}

// AppendNumber appends a field whose value is a number.
func AppendNumber(b []byte, name string, n uint64) []byte {
	b = append(append(b, name...), ": "...)
	return append(strconv.AppendUint(b, n, 10), "\r\n"...)
}

// ConsistsOf reports whether b is not empty and has only characters of an ASCII set.
func ConsistsOf(b []byte, set string) bool { return len(b) > 0 && len(bytes.TrimLeft(b, set)) == 0 }

// IsHost reports whether a field's name is Host.
func IsHost(name []byte) bool { return len(name) == len("Host") && http1.EqualName(name, "Host") }

// IsContentLength reports whether a field's name is Content-Length.
func IsContentLength(name []byte) bool {
	return len(name) == len("Content-Length") && http1.EqualName(name, "Content-Length")
}

// IsHopByHop reports whether a field, in canonical form, is for one connection
// only.
func IsHopByHop(name string) bool {
	switch name {
	case "Connection", "Keep-Alive", "Proxy-Connection", "Te", "Trailer", "Transfer-Encoding", "Upgrade", "Proxy-Authorization",
		"Expect": // which net/http answers
		return true
	}
	return false
}

// IsGRPC reports whether a Content-Type is that of gRPC, with any encoding.
func IsGRPC[S string | []byte](contentType S) bool {
	const grpc = "application/grpc"
	return len(contentType) >= len(grpc) && string(contentType[:len(grpc)]) == grpc
}

// IsEventStream reports whether a response consists of server-sent events.
func IsEventStream(resp *http1.Response) bool {
	if resp.Body == http1.BodyLength || resp.Body == http1.BodyNone {
		return false
	}
	for k := range resp.Fields {
		if f := &resp.Fields[k]; http1.EqualName(f.Name, "Content-Type") {
			media, _, _ := bytes.Cut(f.Value, []byte(";"))
			return http1.EqualName(bytes.TrimSpace(media), "text/event-stream")
		}
	}
	return false
}

// PrefersEvents reports whether a request names an event stream first in Accept, as a browser's EventSource does.
func PrefersEvents(fields []http1.Field) bool {
	first, _, _ := bytes.Cut(http1.Lookup(fields, "Accept"), []byte(","))
	media, _, _ := bytes.Cut(first, []byte(";"))
	isRefused := ConsistsOf(Parameter(first, "q"), "0.")
	return http1.EqualName(bytes.TrimSpace(media), "text/event-stream") && !isRefused
}

// AppendTarget appends the request's path and query.
func AppendTarget(b []byte, req *http1.Request) []byte {
	if len(req.Target) == 1 && req.Target[0] == '*' {
		return append(b, '*')
	}
	if len(req.Path) == 0 {
		b = append(b, '/')
	}
	b = append(b, req.Path...)
	if req.Query != nil {
		b = append(b, '?')
		b = append(b, req.Query...)
	}
	return b
}

// AppendEscaped appends a path with its non-ASCII bytes percent-encoded, as browsers send it.
func AppendEscaped(b []byte, path string) []byte {
	const digits = "0123456789ABCDEF"
	for _, c := range []byte(path) {
		if c < utf8.RuneSelf {
			b = append(b, c)
		} else {
			b = append(b, '%', digits[c>>4], digits[c&15])
		}
	}
	return b
}

// AppendFraming appends the fields that announce a request's body and trailers.
func AppendFraming(b []byte, req *http1.Request) []byte {
	switch req.Body {
	case http1.BodyLength:
		b = append(b, "Content-Length: "...)
		b = strconv.AppendInt(b, req.Length, 10)
		b = append(b, "\r\n"...)
	case http1.BodyChunked:
		b = append(b, "Transfer-Encoding: chunked\r\n"...)
		b = AppendTrailerNames(b, req.Fields, RequestTrailerFilter(req))
	}
	return b
}

// UpgradeOf returns the protocols that the client asks to switch to. Cleartext HTTP/2 is
// not passed on: it would be a tunnel past the routes and limits.
func UpgradeOf(req *http1.Request) []byte {
	for list := range bytes.SplitSeq(req.Upgrade, []byte(",")) {
		if http1.EqualName(bytes.TrimSpace(list), "h2c") {
			return nil
		}
	}
	return req.Upgrade
}

// UpgradesToHTTP reports whether any protocol that the client asks to switch to carries HTTP again, as TLS does.
func UpgradesToHTTP(req *http1.Request) bool {
	for protocol := range bytes.SplitSeq(req.Upgrade, []byte(",")) {
		name, _, _ := bytes.Cut(protocol, []byte("/"))
		name = bytes.TrimSpace(name)
		if http1.EqualName(name, "TLS") || http1.EqualName(name, "HTTP") || http1.EqualName(name, "h2") || http1.EqualName(name, "h2c") {
			return true
		}
	}
	return false
}

// A server closes a connection that has been idle for some time. A request that is sent just then is
// lost, and the proxy cannot tell whether the server has acted on it. So connections are not used near that time.

const (
	// keepAliveMargin is how long before a server's announced timeout its connection is given up.
	keepAliveMargin = time.Second
	// NoKeepAliveLimit stands for a response that announces no timeout.
	NoKeepAliveLimit time.Duration = -1
)

// KeepAliveLimit returns how long the connection of a response may be idle and still be used, by
// the timeout in its Keep-Alive field.
func KeepAliveLimit(resp *http1.Response) time.Duration {
	for k := range resp.Fields {
		f := &resp.Fields[k]
		if !f.Hop || !http1.EqualName(f.Name, "Keep-Alive") {
			continue
		}
		for parameter := range bytes.SplitSeq(f.Value, []byte(",")) {
			name, value, _ := bytes.Cut(parameter, []byte("="))
			timeout, ok := parseSeconds(bytes.Trim(value, " \t\""))
			if ok && http1.EqualName(bytes.TrimSpace(name), "timeout") {
				return timeout - min(keepAliveMargin, timeout/2)
			}
		}
	}
	return NoKeepAliveLimit
}

// parseSeconds parses a whole number of seconds, and caps it at an hour.
func parseSeconds(digits []byte) (d time.Duration, ok bool) {
	for _, c := range digits {
		if c < '0' || c > '9' {
			return 0, false
		}
		d = min(10*d+time.Duration(c-'0')*time.Second, time.Hour)
	}
	return d, len(digits) > 0
}
