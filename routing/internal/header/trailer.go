package header

import (
	"bytes"
	"net/http"
	"slices"

	"github.com/pacelinehq/paceline/routing/http1"
)

// TrailerFilter reports whether a trailer field is passed on.
type TrailerFilter func(name, value []byte) bool

// headerOnly are the fields that frame, route, authenticate or control a message (RFC 9110, 6.5.1).
// A recipient that merges trailers into the head must not get them as trailers.
var headerOnly = []string{
	"Content-Length", "Transfer-Encoding", "Trailer", "TE", "Connection", "Proxy-Connection", "Keep-Alive", "Upgrade",
	"Host", "Forwarded", "Via", "Location", "Max-Forwards",
	"Authorization", "Proxy-Authorization", "WWW-Authenticate", "Proxy-Authenticate", "Cookie", "Set-Cookie",
	"Content-Type", "Content-Encoding", "Content-Range", "Cache-Control", "Pragma", "Expect", "Range",
	"If-Match", "If-None-Match", "If-Modified-Since", "If-Unmodified-Since", "If-Range",
}

// KeepResponseTrailer is the [TrailerFilter] of responses. It drops an owner's refusal, which is too late there:
// a recipient that merges trailers into the head would turn it into a valid one.
func KeepResponseTrailer(name, _ []byte) bool {
	return !isHeaderOnly(name) && !http1.EqualName(name, ShardRefused)
}

func isHeaderOnly(name []byte) bool {
	return slices.ContainsFunc(headerOnly, func(other string) bool { return http1.EqualName(name, other) })
}

// RequestTrailerFilter returns the [TrailerFilter] of a request, or nil if it can have no trailers.
// It drops every field that the proxy would drop or replace in the head, also for a trusted proxy: that may have
// checked only the head.
func RequestTrailerFilter(req *http1.Request) TrailerFilter {
	if req.Body != http1.BodyChunked {
		return nil
	}
	return func(name, _ []byte) bool {
		if isHeaderOnly(name) || IsReserved(name, false) {
			return false
		}
		return !slices.ContainsFunc(Elements(req.Fields, "Connection"), func(option []byte) bool {
			return bytes.EqualFold(option, name)
		})
	}
}

// AppendTrailerNames appends a Trailer field with the announced trailers that are passed on, if there are any.
func AppendTrailerNames(b []byte, fields []http1.Field, keep TrailerFilter) []byte {
	names := slices.DeleteFunc(Elements(fields, "Trailer"), func(name []byte) bool { return !keep(name, nil) })
	if len(names) == 0 {
		return b
	}
	return http1.AppendField(b, "Trailer", bytes.Join(names, []byte(", ")))
}

// AppendTrailers appends a trailer section that net/http has received and validated, with its empty line.
func AppendTrailers(b []byte, trailers http.Header, keep TrailerFilter) []byte {
	for name, values := range trailers {
		if !keep([]byte(name), nil) {
			continue
		}
		for _, value := range values {
			b = http1.AppendField(b, name, value)
		}
	}
	return append(b, "\r\n"...)
}
