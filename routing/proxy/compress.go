package proxy

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/pacelinehq/paceline/routing/http1"
)

const (
	// minCompressed is the smallest body that is compressed; a shorter one fits a packet anyway.
	minCompressed = 1024
	// compressorBytes is the memory of a compressor with its buffers.
	compressorBytes = 1536 << 10
	zstdWindow      = 128 << 10
	// maxEncodingWaiters is the length of the queue for the CPU from which responses are no longer compressed.
	maxEncodingWaiters = 16
)

// encoder is what the writers of gzip and zstd have in common.
type encoder interface {
	io.WriteCloser
	Flush() error
	Reset(io.Writer)
}

// compressor encodes one body. It collects its output until [compressor.Take].
type compressor struct {
	encoder encoder
	out     bytes.Buffer
	coding  *coding
	turns   *encodingTurns
}

// open returns a compressor that shares the CPU by turns. The caller must release it.
func (c *coding) open(turns *encodingTurns) *compressor {
	z := c.idle.Get().(*compressor)
	z.coding, z.turns = c, turns
	z.out.Reset()
	z.encoder.Reset(&z.out)
	return z
}

// Write implements [io.Writer].
func (z *compressor) Write(data []byte) (n int, err error) {
	err = z.turns.run(func() (err error) {
		n, err = z.encoder.Write(data)
		return err
	})
	return n, err
}

// Flush adds all that was written to the output.
func (z *compressor) Flush() error { return z.turns.run(z.encoder.Flush) }

// Close adds the end of the body to the output.
func (z *compressor) Close() error { return z.turns.run(z.encoder.Close) }

// Take returns the output since its last call. The bytes are valid until the next call of any method.
func (z *compressor) Take() []byte { return z.out.Next(z.out.Len()) }

// Release keeps the compressor for another body.
func (z *compressor) Release() { z.coding.idle.Put(z) }

// encodingTurns keeps encoders to half of the cores, so that a crowd which fetches large texts cannot delay Raft.
type encodingTurns struct {
	slots   chan struct{}
	waiters atomic.Int64
}

// newEncodingTurns returns the turns of one node.
func newEncodingTurns() *encodingTurns {
	return &encodingTurns{slots: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))}
}

// IsCrowded reports whether so many encoders wait that further responses should not be compressed.
func (t *encodingTurns) IsCrowded() bool { return t.waiters.Load() >= maxEncodingWaiters }

// run calls compute, which must not block, when it is its turn.
func (t *encodingTurns) run(compute func() error) error {
	t.waiters.Add(1)
	t.slots <- struct{}{}
	t.waiters.Add(-1)
	defer func() { <-t.slots }()
	return compute()
}

// coding is a content coding, with its idle compressors.
type coding struct {
	name string
	idle sync.Pool
}

// codings are in the order of preference.
var codings = []*coding{
	{name: "zstd", idle: sync.Pool{New: func() any {
		e, _ := zstd.NewWriter(nil, // the options are valid
			zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(zstdWindow), zstd.WithLowerEncoderMem(true),
			zstd.WithAllLitEntropyCompression(true)) // or this level stores text without repeats as it is
		return &compressor{encoder: e}
	}}},
	{name: "gzip", idle: sync.Pool{New: func() any { return &compressor{encoder: gzip.NewWriter(nil)} }}},
}

// textTypes are the media types worth compressing, beside text/*, *+json and *+xml.
var textTypes = []string{
	"application/javascript", "application/json", "application/wasm", "application/x-javascript", "application/x-ndjson", "application/xml",
	"application/yaml", "font/otf", "font/ttf",
}

// chooseCoding decides whether a response is compressed, and adjusts its head.
func (x *exchange) chooseCoding(resp *http1.Response) {
	chosen := negotiate(x.req, resp)
	if chosen != nil && !x.p.encoding.IsCrowded() && x.claim.TakeSpare(memory(compressorBytes)) {
		x.coding = chosen
		chosen.announce(resp)
	}
}

// negotiate returns the coding that suits a request and its response, or nil. It adds Vary to a response that another
// client might get compressed.
func negotiate(req *http1.Request, resp *http1.Response) *coding {
	isCandidate := isText(passedField(resp.Fields, "Content-Type")) && !hasField(resp.Fields, "Content-Encoding")
	if !isCandidate && resp.Status != http.StatusNotModified {
		return nil
	}
	if !hasElement(resp.Fields, "Vary", "Accept-Encoding") {
		resp.Fields = append(resp.Fields, http1.Field{Name: []byte("Vary"), Value: []byte("Accept-Encoding")})
	}

	chosen := acceptedCoding(req.Fields)
	if chosen == nil || req.Minor == 0 || !mayTransform(resp) {
		return nil
	}
	return chosen
}

// announce changes the head of a response to that of its compressed form.
func (c *coding) announce(resp *http1.Response) {
	dropFields(resp.Fields, "Content-Length", "Accept-Ranges", "Content-Digest", "Content-MD5", "Digest", "Repr-Digest")
	setField(resp, "Content-Encoding", []byte(c.name))
	if tag := passedField(resp.Fields, "ETag"); bytes.HasPrefix(tag, []byte(`"`)) { // a strong one promises the same bytes
		setField(resp, "ETag", append([]byte("W/"), tag...))
	}
}

// mayTransform reports whether a response has a whole body that is worth compressing, and allows that.
func mayTransform(resp *http1.Response) bool {
	switch {
	case resp.Body == http1.BodyNone, resp.Body == http1.BodyLength && resp.Length < minCompressed:
		return false
	case resp.Status == http.StatusResetContent: // it must have no content, and an encoder's frame would be some
		return false
	case resp.Status == http.StatusPartialContent, hasField(resp.Fields, "Content-Range"), hasField(resp.Fields, "Trailer"):
		return false
	}
	return !hasElement(resp.Fields, "Cache-Control", "no-transform")
}

func isText(contentType []byte) bool {
	media, _, _ := strings.Cut(strings.ToLower(string(contentType)), ";")
	media = strings.TrimSpace(media)

	if media == "text/event-stream" {
		return false
	}

	isStructured := strings.HasSuffix(media, "+json") || strings.HasSuffix(media, "+xml")
	return strings.HasPrefix(media, "text/") || slices.Contains(textTypes, media) || (isStructured && !isGRPC(media))
}

// hasElement reports whether the list in the fields of a name has an element, in any case.
func hasElement(fields []http1.Field, name, element string) bool {
	return slices.ContainsFunc(listElements(fields, name), func(have []byte) bool { return http1.EqualName(have, element) })
}

// acceptedCoding returns the coding that a request names with the highest weight, or nil.
func acceptedCoding(fields []http1.Field) (best *coding) {
	accepted := listElements(fields, "Accept-Encoding")
	highest := 0.0
	for _, c := range codings {
		for _, element := range accepted {
			name, parameters, _ := bytes.Cut(element, []byte(";"))
			weight := 1.0
			if q := forwardedParameter(parameters, "q"); q != nil {
				weight, _ = strconv.ParseFloat(string(q), 64) // 0 if it is no number
			}

			if http1.EqualName(bytes.TrimSpace(name), c.name) && weight > highest {
				best, highest = c, weight
			}
		}
	}
	return best
}

// copyCompressed compresses the body of a response and passes it to send, at first with the head alone if the body is
// streamed. A body that breaks off gets no end, so that no client takes it for the whole.
func (x *exchange) copyCompressed(from *upConn, send func(data []byte, isLast bool) error) error {
	z := x.coding.open(x.p.encoding)
	defer z.Release()

	isStreamed := from.resp.Body != http1.BodyLength
	if isStreamed && !hasBodyBytes(from) {
		if err := send(nil, false); err != nil {
			return err
		}
	}

	progress := func(copied int64) (err error) {
		x.chargeProgress(from, copied)
		if isStreamed { // the client may need this piece before the instance sends the next
			err = z.Flush()
		}
		if out := z.Take(); err == nil && len(out) > 0 {
			err = send(out, false)
		}
		from.readIn(x.now(), x.stall())
		return err
	}

	from.readIn(x.now(), x.stall())
	n, err := from.reader.CopyBody(z, from.resp.Body, from.resp.Length, http1.CopyOptions{Progress: progress})
	x.received = n
	if err != nil {
		return err
	}
	if err := z.Close(); err != nil {
		return err
	}
	return send(z.Take(), true)
}

// replyCompressed writes a response in chunks, behind its head.
func (c *conn) replyCompressed(x *exchange, uc *upConn, head []byte) error {
	out, isStarted := head, false
	err := x.copyCompressed(uc, func(data []byte, isLast bool) error {
		if len(data) > 0 {
			out = append(strconv.AppendInt(out, int64(len(data)), 16), "\r\n"...)
			out = append(append(out, data...), "\r\n"...)
		}
		if isLast {
			out = append(out, "0\r\n\r\n"...)
		}

		c.writeIn(c.now(), x.stall())
		_, err := c.Conn.Write(out)
		out, isStarted = out[:0], true
		return asClientGone(err)
	})

	if read, is := errors.AsType[*http1.ReadError](err); is {
		read.Started = isStarted
	}
	return err
}

// replyCompressed writes a response behind the head that is written but not flushed.
func (s *h2stream) replyCompressed(x *exchange, c *upConn) error {
	return x.copyCompressed(c, func(data []byte, isLast bool) error {
		_ = s.ctl.SetWriteDeadline(time.Now().Add(x.stall()))
		_, err := s.rw.Write(data)
		if err == nil && !isLast {
			err = s.ctl.Flush()
		}

		if !isLast { // it would reset the stream while the encoder still gathers input
			_ = s.ctl.SetWriteDeadline(time.Time{})
		}
		return asClientGone(err)
	})
}
