package http1

import "bytes"

// nextChunk returns the size of the next chunk (RFC 9112 §7.1), or 0 once it has read the end of the
// body. It has none of the leniencies that make parsers disagree: a size is digits, a line ends
// with CRLF. extensions counts the bytes of extensions that no data has outweighed yet.
func (r *Reader) nextChunk(s *sink, extensions *int64) (int64, error) {
	size, extension, err := r.chunkLine(s)
	if err != nil {
		return 0, err
	}
	if *extensions = max(0, *extensions-size) + int64(extension); *extensions > maxExtensions {
		return 0, r.refuseBody(statusBadRequest, "chunk extensions are larger than the data")
	}
	if size == 0 {
		return 0, r.trailers(s)
	}
	return size, nil
}

func (r *Reader) copyChunked(s *sink) error {
	var extensions int64
	for {
		size, err := r.nextChunk(s, &extensions)
		if err != nil || size == 0 {
			return err
		}
		if err := r.allow(s, size); err != nil {
			return err
		}
		for size > 0 {
			b, err := r.some(s, size)
			if err != nil {
				return err
			}
			size -= int64(len(b))
			if err := s.add(b); err != nil {
				return err
			}
		}
		if err := r.chunkEnd(s); err != nil {
			return err
		}
	}
}

// gather waits until more than have bytes are buffered, with room for a line of
// most bytes in one piece.
func (r *Reader) gather(s *sink, have, most int) error {
	for r.Buffered() <= have {
		if err := s.flush(false); err != nil {
			return err
		}
		if err := r.fillBody(most, 1<<62); err != nil {
			return readError(unexpected(err, true))
		}
	}
	return nil
}

// chunkLine reads the line in front of a chunk.
func (r *Reader) chunkLine(s *sink) (size int64, extension int, err error) {
	most := r.limits.MaxChunkLine
	for have := 0; ; {
		if err := r.gather(s, have, most); err != nil {
			return 0, 0, err
		}
		b := r.Peek(most)
		if classes[b[0]]&classHex == 0 {
			return 0, 0, r.refuseBody(statusBadRequest, "chunk size is not a hexadecimal number")
		}
		end := bytes.IndexByte(b[have:], '\n')
		if end < 0 && len(b) < most {
			have = len(b)
			continue
		}
		if end < 0 {
			return 0, 0, r.refuseBody(statusBadRequest, "chunk size line is too long")
		}
		line := b[:have+end+1]
		r.r += len(line)
		size, extension, reason := parseChunkLine(line)
		if reason != "" && r.tolerate() {
			size, extension, reason = parseTolerantChunkLine(line)
		}
		if reason != "" {
			return 0, 0, r.refuseBody(statusBadRequest, reason)
		}
		return size, extension, nil
	}
}

// parseChunkLine parses a line with its LF that begins with a digit.
func parseChunkLine(line []byte) (size int64, extension int, reason string) {
	n := len(line) - 2
	if n < 0 || line[n] != '\r' {
		return 0, 0, "chunk size line ends with a bare LF"
	}
	return parseChunkSize(line[:n])
}

// parseChunkSize parses a line without its line break.
func parseChunkSize(line []byte) (size int64, extension int, reason string) {
	i, n := 0, len(line)
	for i < n && classes[line[i]]&classHex != 0 {
		if size > 1<<59-1 {
			return 0, 0, "chunk size exceeds 63 bits"
		}
		size = size<<4 | int64(hexValue(line[i]))
		i++
	}
	switch {
	case i > 16:
		return 0, 0, "chunk size has too many digits"
	case i == n:
		return size, 0, ""
	case line[i] != ';':
		return 0, 0, "unexpected data after the chunk size"
	case !all(line[i:], classText):
		return 0, 0, "control character in a chunk extension"
	}
	return size, n - i, ""
}

func hexValue(c byte) byte {
	if c <= '9' {
		return c - '0'
	}
	return c&^0x20 - 'A' + 10
}

// chunkEnd reads the line break behind the data of a chunk.
func (r *Reader) chunkEnd(s *sink) error {
	if err := r.gather(s, 1, 2); err != nil {
		return err
	}
	if r.Peek(1)[0] == '\n' && r.tolerate() {
		r.r++
		return nil
	}
	if b := r.next(2); b[0] != '\r' || b[1] != '\n' {
		return r.refuseBody(statusBadRequest, "a chunk is longer than its declared size")
	}
	return nil
}

// trailers reads the fields behind the last chunk, and offers them to the sink.
func (r *Reader) trailers(s *sink) error {
	left := r.limits.MaxTrailer
	fields := 0
	for have := 0; ; {
		if err := r.gather(s, have, max(left, 2)); err != nil {
			return err
		}
		b := r.Peek(left)
		f, n, last, err := trailer(b)
		if err != nil && err != ErrShort && r.tolerate() {
			f, n, last, err = tolerantTrailer(b)
		}
		switch {
		case err == ErrShort && len(b) < left:
			have = len(b)
			continue
		case err == ErrShort:
			return r.refuseBody(statusHeadTooLarge, "the trailer section is too large")
		case err != nil:
			return r.refuseBody(err.(*Error).Status, err.(*Error).Reason)
		}
		r.r += n
		if last {
			return nil
		}
		if fields++; fields > r.limits.MaxFields {
			return r.refuseBody(statusHeadTooLarge, "the trailer section has too many fields")
		}
		s.addTrailer(f)
		left -= n
		have = 0
	}
}

// trailer parses one line of the trailer section.
func trailer(b []byte) (f Field, n int, last bool, err error) {
	if len(b) == 0 {
		return f, 0, false, ErrShort
	}
	if b[0] == '\r' || b[0] == '\n' {
		n, err = lineBreak(b, 0)
		return f, n, true, err
	}
	f.Name, f.Value, n, err = field(b)
	if err == nil && forbiddenTrailer(f.Name) {
		err = refuse(statusBadRequest, "the trailer section contains a forbidden field")
	}
	return f, n, false, err
}
