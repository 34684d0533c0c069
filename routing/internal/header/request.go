package header

import (
	"bytes"
	"strconv"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/routing/http1"
)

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
