package http1

import "bytes"

// Request is the head of a request. It is used for one after the other; its
// slices are valid as long as those of its fields.
type Request struct {
	Method, Target []byte // as received
	// Path and Query are those of the target. Both are nil for "*" and for the
	// authority that a CONNECT has. Path is "/" where the target has none.
	Path, Query []byte
	// Host is the value of Host or the authority of the target, which agree
	// where both are given. It is nil only for an HTTP/1.0 request with neither.
	Host   []byte
	Minor  int // the version is HTTP/1.Minor, 0 or 1
	Fields []Field

	Body   BodyKind
	Length int64 // of a body with a length
	// Close says that the connection ends after this message.
	Close bool
	// Upgrade is the value of Upgrade where Connection names it, in HTTP/1.1.
	Upgrade []byte
	// ExpectContinue says that the client may wait for a 100 before it sends
	// the body that it has announced.
	ExpectContinue bool
}

// ParseRequest parses the head of a request at the beginning of b, within the
// default limits, and returns how many bytes it has. The error is ErrShort
// where more bytes are needed, or an *Error.
func ParseRequest(b []byte, r *Request) (n int, err error) {
	return parseRequest(b, r, &standard)
}

// ParseRequestWithin is [ParseRequest] within other limits.
func ParseRequestWithin(b []byte, r *Request, limits Limits) (n int, err error) {
	limits = limits.withDefaults()
	return parseRequest(b, r, &limits)
}

func parseRequest(b []byte, r *Request, l *Limits) (int, error) {
	full := len(b) >= l.MaxHead
	b = b[:min(len(b), l.MaxHead)]
	r.reset()
	line, err := r.parseLine(b, l)
	if err != nil {
		return 0, err
	}
	if len(r.Target) > l.MaxTarget {
		return 0, refuse(statusTargetTooLong, "the request target is too long")
	}
	var h head
	fs, n, err := h.parseFields(b[line:], r.Fields, l.MaxFields)
	r.Fields = fs
	if err == ErrShort && full {
		err = refuse(statusHeadTooLarge, "the header section is too large")
	}
	if err != nil {
		return 0, err
	}
	if err := r.settle(&h); err != nil {
		return 0, err
	}
	return line + n, nil
}

func (r *Request) reset() { *r = Request{Fields: r.Fields[:0]} }

// parseLine parses the first line, and looks no further than the limits let it reach.
func (r *Request) parseLine(b []byte, l *Limits) (int, error) {
	window := min(l.MaxTarget+lineRest, l.MaxHead)
	full := len(b) >= window
	b = b[:min(len(b), window)]
	n, err := r.splitLine(b, l.RawTarget)
	if err == ErrShort && full {
		return 0, refuse(statusTargetTooLong, "the request line is too long")
	}
	return n, err
}

func (r *Request) splitLine(b []byte, rawTarget bool) (int, error) {
	i := 0
	for i < len(b) && i <= maxMethod && classes[b[i]]&classMethod != 0 {
		i++
	}
	switch {
	case i > maxMethod:
		return 0, refuse(statusNotImplemented, "the method is too long")
	case i == len(b):
		return 0, ErrShort
	case b[i] != ' ' || i == 0:
		return 0, refuse(statusBadRequest, "the method is not an uppercase token")
	}
	end := targetEnd(b, i+1)
	for rawTarget && end < len(b) && b[end] >= 0x80 {
		end = targetEnd(b, end+1)
	}
	if end == len(b) {
		return 0, ErrShort
	}
	r.Method, r.Target = b[:i:i], b[i+1:end:end]
	if b[end] != ' ' || len(r.Target) == 0 {
		return 0, badTarget(r.Target, b[end])
	}
	rest := b[end+1:]
	if len(rest) >= 10 && string(rest[:10]) == "HTTP/1.1\r\n" {
		r.Minor = 1
		return end + 11, nil
	}
	return r.parseVersion(b, end+1)
}

func badTarget(target []byte, next byte) error {
	switch {
	case next == '#':
		return refuse(statusBadRequest, "the request target contains a fragment")
	case next == '\r' && len(target) > 0:
		return refuse(statusBadVersion, "the request line has no version; HTTP/0.9 is not supported")
	case next == ' ':
		return refuse(statusBadRequest, "extra space in the request line")
	case next == '\n':
		return refuse(statusBadRequest, "a line ends with a bare LF")
	case next >= 0x80:
		return refuse(statusBadRequest, "non-ASCII byte in the request target")
	case len(target) == 0:
		return refuse(statusBadRequest, "the request target is empty")
	}
	return refuse(statusBadRequest, "control character in the request target")
}

// parseVersion looks at what is behind the target when it is not HTTP/1.1.
func (r *Request) parseVersion(b []byte, from int) (int, error) {
	rest := b[from:]
	end := bytes.IndexByte(rest[:min(len(rest), maxVersion)], '\n')
	if end < 0 {
		if len(rest) < maxVersion {
			return 0, ErrShort
		}
		return 0, refuse(statusBadRequest, "the request line does not end with a version")
	}
	if end == 0 || rest[end-1] != '\r' {
		return 0, refuse(statusBadRequest, "a line ends with a bare LF")
	}
	version := rest[:end-1]
	if string(version) == "HTTP/1.0" {
		return from + end + 1, nil
	}
	digits, ok := bytes.CutPrefix(version, []byte("HTTP/"))
	if ok && len(digits) > 0 && len(bytes.Trim(digits, "0123456789.")) == 0 {
		return 0, refuse(statusBadVersion, "the version is not HTTP/1.0 or HTTP/1.1")
	}
	return 0, refuse(statusBadRequest, "the request line does not end with a version")
}

// settle holds the parts of a head against each other.
func (r *Request) settle(h *head) error {
	if err := r.settleTarget(h); err != nil {
		return err
	}
	if r.Minor == 1 && h.host == nil {
		return refuse(statusBadRequest, "missing Host header")
	}
	switch {
	case h.chunked && h.length >= 0:
		return refuse(statusBadRequest, "both Transfer-Encoding and Content-Length are set")
	case h.chunked && r.Minor == 0:
		return refuse(statusBadRequest, "HTTP/1.0 does not support Transfer-Encoding")
	case h.chunked:
		r.Body = BodyChunked
	case h.length > 0:
		r.Body, r.Length = BodyLength, h.length
	}
	if (h.chunked || h.length >= 0) && string(r.Method) == "CONNECT" {
		return refuse(statusBadRequest, "CONNECT must not have a body")
	}
	r.Close = h.closes(r.Minor)
	r.Upgrade = h.protocol(r.Minor)
	r.ExpectContinue = h.expect != nil && r.Minor == 1 && r.Body != BodyNone
	h.markNamed(r.Fields)
	return nil
}

// settleTarget takes the target apart by the form that the method asks for.
func (r *Request) settleTarget(h *head) error {
	r.Host = h.host
	connect := string(r.Method) == "CONNECT"
	switch t := r.Target; {
	case connect:
		if !validHost(t) || !hasPort(t) {
			return refuse(statusBadRequest, "the CONNECT target must be host:port")
		}
		return r.authority(t)
	case t[0] == '/':
		return r.splitPath(t)
	case len(t) == 1 && t[0] == '*':
		if string(r.Method) != "OPTIONS" {
			return refuse(statusBadRequest, "the request target * is only valid for OPTIONS")
		}
		return nil
	}
	return r.absolute()
}

func (r *Request) absolute() error {
	t := r.Target
	slashes := bytes.IndexByte(t, ':') + 1
	if scheme := t[:max(slashes-1, 0)]; !is(scheme, "http") && !is(scheme, "https") {
		return refuse(statusBadRequest, "the request target is neither a path nor an http URI")
	}
	rest := t[slashes:]
	if len(rest) < 2 || rest[0] != '/' || rest[1] != '/' {
		return refuse(statusBadRequest, "the request target is neither a path nor an http URI")
	}
	slash, rest := rest[:1:1], rest[2:]
	end := bytes.IndexAny(rest, "/?")
	if end < 0 {
		end = len(rest)
	}
	host := rest[:end:end]
	if !validHost(host) {
		return refuse(statusBadRequest, "malformed host in the request target")
	}
	if err := r.authority(host); err != nil {
		return err
	}
	if end == len(rest) || rest[end] == '?' {
		r.Path = slash
		if end < len(rest) {
			r.Query = rest[end+1:]
		}
		return nil
	}
	return r.splitPath(rest[end:])
}

// authority replaces Host, which says the same where it is given.
func (r *Request) authority(host []byte) error {
	if r.Host != nil && !equalFold(r.Host, host) {
		return refuse(statusBadRequest, "the Host header does not match the request target")
	}
	r.Host = host
	return nil
}

func (r *Request) splitPath(b []byte) error {
	r.Path = b
	if i := bytes.IndexByte(b, '?'); i >= 0 {
		r.Path, r.Query = b[:i:i], b[i+1:]
	}
	for p := r.Path; ; {
		i := bytes.IndexByte(p, '%')
		if i < 0 {
			return nil
		}
		if p = p[i:]; len(p) < 3 || !all(p[1:3], classHex) {
			return refuse(statusBadRequest, "invalid percent-encoding in the path")
		}
		p = p[3:]
	}
}
