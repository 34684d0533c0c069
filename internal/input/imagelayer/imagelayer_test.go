package imagelayer_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/fstest"

	"github.com/klauspost/compress/zstd"

	"github.com/pacelinehq/paceline/internal/input/imagelayer"
)

func packed(t *testing.T, compression string, content []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	var w io.WriteCloser = gzip.NewWriter(&b)
	if compression == "zstd" {
		w, _ = zstd.NewWriter(&b)
	}

	_, err := w.Write(content)
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func archiveOf(layers ...[]byte) (archive fstest.MapFS, names []string) {
	archive = fstest.MapFS{}
	for k, layer := range layers {
		names = append(names, fmt.Sprint(k))
		archive[names[k]] = &fstest.MapFile{Data: layer}
	}
	return archive, names
}

func TestEveryCompressionGivesTheSameLayer(t *testing.T) {
	zeros := make([]byte, 4<<20) // as in the lastlog of a high UID
	const emptySkippableFrame = "\x50\x2a\x4d\x18\x00\x00\x00\x00"
	archive, names := archiveOf(zeros, packed(t, "gzip", zeros), packed(t, "zstd", zeros), append([]byte(emptySkippableFrame), packed(t, "zstd", zeros)...))

	layers, err := imagelayer.Describe(t.Context(), archive, names)
	if err != nil {
		t.Fatal(err)
	}
	for k, layer := range layers {
		want := imagelayer.Layer{Size: int64(len(zeros)), Digest: fmt.Sprintf("sha256:%x", sha256.Sum256(zeros)), IsZstd: k >= 2}
		if layer != want {
			t.Errorf("layer %d is %+v, want %+v", k, layer, want)
		}
	}
}

func TestTheBoundIsOnTheWholeImage(t *testing.T) {
	const allowed = 8 << 20
	gzipped, zstded := packed(t, "gzip", make([]byte, allowed/2)), packed(t, "zstd", make([]byte, allowed/2))
	consumers := map[string]func(io.Reader){
		"nothing":    nil,
		"a part":     func(content io.Reader) { _, _ = io.CopyN(io.Discard, content, 1000) },
		"everything": func(content io.Reader) { _, _ = io.Copy(io.Discard, content) },
	}

	for name, c := range map[string]struct {
		layers [][]byte
		want   error
	}{
		"exactly the allowance":       {[][]byte{gzipped, zstded}, nil},
		"one byte more":               {[][]byte{gzipped, zstded, {0}}, imagelayer.ErrTooLarge},
		"small layers that add up":    {[][]byte{zstded, zstded, zstded}, imagelayer.ErrTooLarge},
		"more, at the ratio of 0.4.0": {[][]byte{make([]byte, allowed), gzipped}, nil},
		"bzip2":                       {[][]byte{[]byte("BZh91AY")}, imagelayer.ErrCompression},
		"xz":                          {[][]byte{[]byte("\xfd7zXZ")}, imagelayer.ErrCompression},
		"gzip inside zstd":            {[][]byte{packed(t, "zstd", gzipped)}, imagelayer.ErrCompression},
		"truncated gzip":              {[][]byte{gzipped[:len(gzipped)/2]}, io.ErrUnexpectedEOF},
		"truncated zstd":              {[][]byte{zstded[:len(zstded)/2]}, io.ErrUnexpectedEOF},
	} {
		archive, names := archiveOf(c.layers...)
		for reads, consume := range consumers {
			if _, err := imagelayer.ReadAll(t.Context(), archive, names, allowed, consume); !errors.Is(err, c.want) {
				t.Errorf("%s, with a consumer that reads %s: got %v, want %v", name, reads, err, c.want)
			}
		}
	}
}

func TestAConsumerCannotReadOnPastTheBound(t *testing.T) {
	const allowed, bufferSize = 8 << 20, 4 << 10
	archive, names := archiveOf(packed(t, "zstd", make([]byte, 2*allowed)))

	total := 0
	_, err := imagelayer.ReadAll(t.Context(), archive, names, allowed, func(content io.Reader) {
		buffer := make([]byte, bufferSize)
		for range 2 * allowed / bufferSize {
			n, _ := content.Read(buffer)
			total += n
		}
	})
	if !errors.Is(err, imagelayer.ErrTooLarge) || total > allowed+bufferSize {
		t.Errorf("read %d bytes of %d allowed; error: %v", total, allowed, err)
	}
}

func TestReadingStopsWithinALayerWhenTheContextEnds(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	archive, names := archiveOf(make([]byte, 1<<20))

	_, err := imagelayer.ReadAll(ctx, archive, names, 1<<20, func(io.Reader) { cancel() })
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want %v", err, context.Canceled)
	}
}
