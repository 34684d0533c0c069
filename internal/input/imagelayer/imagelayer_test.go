package imagelayer_test

import (
	"bytes"
	"compress/gzip"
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
		if _, err := imagelayer.ReadAll(t.Context(), archive, names, allowed, nil); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}
