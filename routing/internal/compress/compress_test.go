package compress_test

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/klauspost/compress/gzip"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/compress"
)

func TestAReusedCompressorEncodesOnlyItsOwnBody(t *testing.T) {
	req := http1.Request{Minor: 1, Fields: []http1.Field{{Name: []byte("Accept-Encoding"), Value: []byte("zstd;q=0.5, gzip")}}}
	resp := http1.Response{Status: 200, Body: http1.BodyChunked, Fields: []http1.Field{{Name: []byte("Content-Type"), Value: []byte("text/html")}}}
	coding, turns := compress.Negotiate(&req, &resp), compress.NewTurns()

	abandoned := coding.Open(turns)
	_, err := io.WriteString(abandoned, "another client's")
	err = errors.Join(err, abandoned.Flush())
	abandoned.Release()

	z := coding.Open(turns)
	_, writeErr := io.WriteString(z, "mine")
	err = errors.Join(err, writeErr, z.Flush())
	wire := bytes.Clone(z.Take())
	err = errors.Join(err, z.Close())
	r, readErr := gzip.NewReader(bytes.NewReader(append(wire, z.Take()...)))
	if err := errors.Join(err, readErr); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(r); err != nil || string(got) != "mine" {
		t.Errorf("got %q, %v", got, err)
	}
}
