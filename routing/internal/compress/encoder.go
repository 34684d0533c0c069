package compress

import (
	"bytes"
	"io"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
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
