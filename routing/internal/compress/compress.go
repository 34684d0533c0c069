// Package compress decides whether a response is compressed, and encodes its body with a bounded share of the CPU.
package compress

import (
	"bytes"
	"io"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
)

const (
	// minCompressed is the smallest body that is compressed; a shorter one fits a packet anyway.
	minCompressed = 1024
	// CompressorBytes is the memory of a compressor with its buffers.
	CompressorBytes = 1536 << 10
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

// Compressor encodes one body. It collects its output until [Compressor.Take].
type Compressor struct {
	encoder encoder
	out     bytes.Buffer
	coding  *Coding
	turns   *Turns
}

// Open returns a compressor that shares the CPU by turns. The caller must release it.
func (c *Coding) Open(turns *Turns) *Compressor {
	z := c.idle.Get().(*Compressor)
	z.coding, z.turns = c, turns
	z.out.Reset()
	z.encoder.Reset(&z.out)
	return z
}

// Write implements [io.Writer].
func (z *Compressor) Write(data []byte) (n int, err error) {
	err = z.turns.run(func() (err error) {
		n, err = z.encoder.Write(data)
		return err
	})
	return n, err
}

// Flush adds all that was written to the output.
func (z *Compressor) Flush() error { return z.turns.run(z.encoder.Flush) }

// Close adds the end of the body to the output.
func (z *Compressor) Close() error { return z.turns.run(z.encoder.Close) }

// Take returns the output since its last call. The bytes are valid until the next call of any method.
func (z *Compressor) Take() []byte { return z.out.Next(z.out.Len()) }

// Release keeps the compressor for another body.
func (z *Compressor) Release() { z.coding.idle.Put(z) }

// Turns keeps encoders to half of the cores, so that a crowd which fetches large texts cannot delay Raft.
type Turns struct {
	slots   chan struct{}
	waiters atomic.Int64
}

// NewTurns returns the turns of one node.
func NewTurns() *Turns {
	return &Turns{slots: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))}
}

// IsCrowded reports whether so many encoders wait that further responses should not be compressed.
func (t *Turns) IsCrowded() bool { return t.waiters.Load() >= maxEncodingWaiters }

// run calls compute, which must not block, when it is its turn.
func (t *Turns) run(compute func() error) error {
	t.waiters.Add(1)
	t.slots <- struct{}{}
	t.waiters.Add(-1)
	defer func() { <-t.slots }()
	return compute()
}

// Coding is a content coding, with its idle compressors.
type Coding struct {
	name string
	idle sync.Pool
}

// codings are in the order of preference.
var codings = []*Coding{
	{name: "zstd", idle: sync.Pool{New: func() any {
		e, _ := zstd.NewWriter(nil, // the options are valid
			zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(zstdWindow), zstd.WithLowerEncoderMem(true),
			zstd.WithAllLitEntropyCompression(true)) // or this level stores text without repeats as it is
		return &Compressor{encoder: e}
	}}},
	{name: "gzip", idle: sync.Pool{New: func() any { return &Compressor{encoder: gzip.NewWriter(nil)} }}},
}

// textTypes are the media types worth compressing, beside text/*, *+json and *+xml.
var textTypes = []string{
	"application/javascript", "application/json", "application/wasm", "application/x-javascript", "application/x-ndjson", "application/xml",
	"application/yaml", "font/otf", "font/ttf",
}

// Negotiate returns the coding that suits a request and its response, or nil. It adds Vary to a response that another
// client might get compressed.
func Negotiate(req *http1.Request, resp *http1.Response) *Coding {
	isCandidate := isText(header.Passed(resp.Fields, "Content-Type")) && !header.Has(resp.Fields, "Content-Encoding")
	if !isCandidate && resp.Status != http.StatusNotModified {
		return nil
	}
	if !header.HasElement(resp.Fields, "Vary", "Accept-Encoding") {
		resp.Fields = append(resp.Fields, http1.Field{Name: []byte("Vary"), Value: []byte("Accept-Encoding")})
	}

	chosen := acceptedCoding(req.Fields)
	if chosen == nil || req.Minor == 0 || !mayTransform(resp) {
		return nil
	}
	return chosen
}

// Announce changes the head of a response to that of its compressed form.
func (c *Coding) Announce(resp *http1.Response) {
	header.Drop(resp.Fields, "Content-Length", "Accept-Ranges", "Content-Digest", "Content-MD5", "Digest", "Repr-Digest")
	header.Set(resp, "Content-Encoding", []byte(c.name))
	if tag := header.Passed(resp.Fields, "ETag"); bytes.HasPrefix(tag, []byte(`"`)) { // a strong one promises the same bytes
		header.Set(resp, "ETag", append([]byte("W/"), tag...))
	}
}

// mayTransform reports whether a response has a whole body that is worth compressing, and allows that.
func mayTransform(resp *http1.Response) bool {
	switch {
	case resp.Body == http1.BodyNone, resp.Body == http1.BodyLength && resp.Length < minCompressed:
		return false
	case resp.Status == http.StatusResetContent: // it must have no content, and an encoder's frame would be some
		return false
	case resp.Status == http.StatusPartialContent, header.Has(resp.Fields, "Content-Range"), header.Has(resp.Fields, "Trailer"):
		return false
	}
	return !header.HasElement(resp.Fields, "Cache-Control", "no-transform")
}

func isText(contentType []byte) bool {
	media, _, _ := strings.Cut(strings.ToLower(string(contentType)), ";")
	media = strings.TrimSpace(media)

	if media == "text/event-stream" {
		return false
	}

	isStructured := strings.HasSuffix(media, "+json") || strings.HasSuffix(media, "+xml")
	return strings.HasPrefix(media, "text/") || slices.Contains(textTypes, media) || (isStructured && !header.IsGRPC(media))
}

// acceptedCoding returns the coding that a request names with the highest weight, or nil.
func acceptedCoding(fields []http1.Field) (best *Coding) {
	accepted := header.Elements(fields, "Accept-Encoding")
	highest := 0.0
	for _, c := range codings {
		for _, element := range accepted {
			name, parameters, _ := bytes.Cut(element, []byte(";"))
			weight := 1.0
			if q := header.Parameter(parameters, "q"); q != nil {
				weight, _ = strconv.ParseFloat(string(q), 64) // 0 if it is no number
			}

			if http1.EqualName(bytes.TrimSpace(name), c.name) && weight > highest {
				best, highest = c, weight
			}
		}
	}
	return best
}
