package http1

import "bytes"

// This file is what [Limits.TolerantResponses] adds. It only sees what the strict parser has
// refused, and never a request.

// parseTolerant parses the head of a response that the strict parser has refused. It normalizes
// the head in place once all of it is accepted.
func (r *Response) parseTolerant(b, method []byte, l *Limits) (int, error) {
	full := len(b) >= l.MaxHead
	b = b[:min(len(b), l.MaxHead)]

	n, err := r.splitTolerant(b, l.MaxFields)
	if err == ErrShort && full {
		err = refuse(statusBadGateway, "the header section is too large")
	}
	if err != nil {
		return 0, err
	}

	err = r.settleTolerant(method)
	if err != nil {
		return 0, err
	}

	r.Reason = blankControls(r.Reason)
	for k := range r.Fields {
		r.Fields[k].Value = blankControls(r.Fields[k].Value)
	}
	r.Close = true
	return n, nil
}

// splitTolerant splits a head into its status line and fields.
func (r *Response) splitTolerant(b []byte, maxFields int) (int, error) {
	*r = Response{Fields: r.Fields[:0]}
	const protocol = "HTTP/"
	begun := min(len(b), len(protocol))
	if string(b[:begun]) != protocol[:begun] {
		return 0, errStatusLine()
	}

	line, at, err := tolerantLine(b)
	if err != nil {
		return 0, err
	}
	err = r.parseTolerantStatus(line[len(protocol):])
	if err != nil {
		return 0, err
	}

	for {
		line, n, err := tolerantLine(b[at:])
		if err != nil {
			return 0, err
		}
		at += n
		if len(line) == 0 {
			return at, nil
		}
		if len(r.Fields) == maxFields {
			return 0, refuse(statusBadGateway, "too many headers")
		}

		f, err := tolerantField(line)
		if err != nil {
			return 0, err
		}
		r.Fields = append(r.Fields, f)
	}
}

// tolerantLine returns the first line without its CRLF or LF, and its size with them. CR and NUL
// within a line stay errors, because some parsers end the line there.
func tolerantLine(b []byte) (line []byte, n int, err error) {
	end := bytes.IndexByte(b, '\n')
	if end < 0 {
		return nil, 0, ErrShort
	}

	line = bytes.TrimSuffix(b[:end], []byte("\r"))
	switch {
	case bytes.IndexByte(line, '\r') >= 0:
		return nil, 0, refuse(statusBadGateway, "bare CR in the header section")
	case bytes.IndexByte(line, 0) >= 0:
		return nil, 0, refuse(statusBadGateway, "NUL in the header section")
	}
	return line, end + 1, nil
}

// parseTolerantStatus parses "1.1 200 OK". Any later version is read as HTTP/1.1.
func (r *Response) parseTolerantStatus(line []byte) error {
	version, rest := cutWord(line)
	if len(version) != 3 || !within("123456789", version[0]) || version[1] != '.' || !within("0123456789", version[2]) {
		return errStatusLine()
	}
	if string(version) != "1.0" {
		r.Minor = 1
	}

	code, reason := cutWord(rest)
	status, ok := decimal(code)
	if !ok || len(code) != 3 || status < 100 {
		return refuse(statusBadGateway, "the status is not a number from 100 to 999")
	}
	r.Status = int(status)
	r.Reason = reason
	return nil
}

// cutWord cuts b at its first whitespace.
func cutWord(b []byte) (word, rest []byte) {
	end := bytes.IndexAny(b, " \t")
	if end < 0 {
		return b, nil
	}
	return b[:end], trim(b[end:])
}

func tolerantField(line []byte) (Field, error) {
	if line[0] == ' ' || line[0] == '\t' {
		return Field{}, refuse(statusBadGateway, "header line folding is not allowed")
	}

	i := 0
	for i < len(line) && classes[line[i]]&classToken != 0 {
		i++
	}
	if i == len(line) {
		return Field{}, badName('\n')
	}
	if i == 0 || line[i] != ':' {
		return Field{}, badName(line[i])
	}

	value := trim(line[i+1:])
	return Field{Name: line[:i:i], Value: value[:len(value):len(value)]}, nil
}

// blankControls replaces control characters with spaces, because many clients refuse them, and trims the result.
func blankControls(b []byte) []byte {
	for i, c := range b {
		if classes[c]&classText == 0 {
			b[i] = ' '
		}
	}
	return trim(b)
}

// settleTolerant finds the framing, and marks the fields that contradict it as Hop.
func (r *Response) settleTolerant(method []byte) error {
	h := head{response: true, length: -1, named: true}
	hasBadUpgrade := false
	for k := range r.Fields {
		f := &r.Fields[k]
		var err error
		switch {
		case is(f.Name, "content-length"):
			err = h.noteRepeatedLength(f, k)
		case is(f.Name, "connection") || is(f.Name, "trailer"): // the connection closes, whatever they say
			f.Hop = true
		case is(f.Name, "upgrade"):
			f.Hop = true
			hasBadUpgrade = hasBadUpgrade || h.noteUpgrade(f.Value) != nil
		default:
			f.Hop, err = h.note(f.Name, f.Value, f.Value, k)
		}
		if err != nil {
			return err
		}
	}

	if countOptions(r.Fields) > maxOptions {
		return refuse(statusBadGateway, "too many options in the Connection header")
	}
	h.markNamed(r.Fields)

	isEmpty := r.Status < 200 || r.Status == 204
	if h.length >= 0 {
		// Transfer-Encoding overrides Content-Length, and these statuses override both (RFC 9112 §6.3).
		r.Fields[h.lengthAt].Hop = h.chunked || isEmpty
	}
	if h.chunked || isEmpty {
		h.length = -1
	}
	if isEmpty {
		h.chunked = false
	}
	if r.Status == 101 && !hasBadUpgrade {
		r.Upgrade = h.upgrade
	}
	return r.settleBody(&h, method)
}

// countOptions counts the elements of all Connection fields.
func countOptions(fs []Field) int {
	n := 0
	for _, f := range fs {
		if is(f.Name, "connection") {
			n += 1 + bytes.Count(f.Value, []byte(","))
		}
	}
	return n
}

// noteRepeatedLength accepts the same length any number of times. The first field is left with the
// plain number, and the others are not passed on.
func (h *head) noteRepeatedLength(f *Field, at int) error {
	f.Hop = true
	for digits := range bytes.SplitSeq(f.Value, []byte(",")) {
		digits = withoutLeadingZeros(trim(digits))
		n, ok := decimal(digits)
		switch {
		case !ok:
			return refuse(statusBadGateway, "invalid Content-Length header")
		case h.length < 0:
			h.length = n
			h.lengthAt = at
			f.Value = digits
		case n != h.length:
			return refuse(statusBadGateway, "conflicting Content-Length headers")
		}
	}
	return nil
}

func withoutLeadingZeros(b []byte) []byte {
	for len(b) > 1 && b[0] == '0' && classes[b[1]]&classHex != 0 {
		b = b[1:]
	}
	return b
}

// mayPrecedeStrayBody reports whether a body may follow a head that must not have one. Servers such as
// gunicorn send whatever the application returns, in a later packet. On a reused connection, those bytes
// would be read as the next response.
func (r *Response) mayPrecedeStrayBody(method []byte) bool {
	switch {
	case r.Status < 200:
		return false
	case string(method) == "HEAD":
		return true
	case r.Status != 204 && r.Status != 304:
		return false
	case Lookup(r.Fields, "Content-Length") != nil:
		return r.Length > 0
	}
	return Lookup(r.Fields, "Content-Type") != nil || Lookup(r.Fields, "Transfer-Encoding") != nil ||
		bytes.HasPrefix(Lookup(r.Fields, "Server"), []byte("gunicorn"))
}

// tolerate reports whether the present message may be irregular. If so, no later response on the
// connection is trusted.
func (r *Reader) tolerate() bool {
	if r.tolerated == nil {
		return false
	}
	r.irregular = true
	r.tolerated.Close = true
	return true
}

// parseTolerantChunkLine is parseChunkLine with whitespace after the size, any number of leading zeros, and
// a bare LF. After an extension, a bare LF stays an error: some parsers take it for a part of the extension.
func parseTolerantChunkLine(line []byte) (size int64, extension int, reason string) {
	text, _, err := tolerantLine(line)
	if err != nil {
		return 0, 0, "control character in a chunk size line"
	}

	digits, extensions, hasExtensions := bytes.Cut(text, []byte(";"))
	if hasExtensions && !bytes.HasSuffix(line, []byte("\r\n")) {
		return 0, 0, "chunk extension ends with a bare LF"
	}

	size, _, reason = parseChunkSize(withoutLeadingZeros(trim(digits)))
	return size, len(extensions), reason
}

// tolerantTrailer is trailer for a line that it has refused. A forbidden field has no name.
func tolerantTrailer(b []byte) (f Field, n int, last bool, err error) {
	line, n, err := tolerantLine(b)
	if err != nil || len(line) == 0 {
		return Field{}, n, true, err
	}

	f, err = tolerantField(line)
	if err != nil || forbiddenTrailer(f.Name) {
		return Field{}, n, false, err
	}
	f.Value = blankControls(f.Value)
	return f, n, false, nil
}
