// Package imagelayer reads the layers of a `docker save` archive, under one bound on what the whole image unpacks to. The CLI
// checks that bound before an upload, and each node again before its engine sees the layers.
//
// The classic image store saves layers uncompressed. The containerd store saves them as gzip or zstd, and one with a large
// file of zeros may shrink a thousandfold, so a ratio alone would refuse ordinary images.
package imagelayer

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/klauspost/compress/zstd"
)

const (
	// MaxLayers is how many layers an image may have.
	MaxLayers = 127

	// allowance is what any image may unpack to. A larger one may unpack to maxRatio times the size of its layers, plus layerSlack
	// for each. Release 0.4.0 allowed each layer that much, so every image that it ran is within the bound.
	allowance  = 8 << 30
	maxRatio   = 100
	layerSlack = 1 << 20

	// maxWindow bounds the memory for a zstd layer. It is the largest window that the zstd program accepts by default.
	maxWindow = 128 << 20
)

// The errors that no engine or node could avoid. Any other error means that the archive is damaged.
var (
	ErrTooLarge    = fmt.Errorf("the image unpacks to more than %d GiB, and to more than %d times its size", allowance>>30, maxRatio)
	ErrCompression = errors.New("uses a compression other than gzip or zstd")
)

// Remedy says what to do about [ErrTooLarge] and [ErrCompression].
const Remedy = "leave large files of zeros out of the image, as useradd --no-log-init does, or push it to a registry and deploy it by name"

// Layer describes a layer that was read to its end.
type Layer struct {
	// Size is its size when unpacked, and Digest the diff ID of that content.
	Size   int64
	Digest string
	IsZstd bool
}

// Check returns an error if the layers of an image exceed the bound, or cannot be unpacked.
func Check(ctx context.Context, archive fs.FS, names []string) error {
	_, err := readAll(ctx, archive, names, allowance, nil)
	return err
}

// Describe is [Check] that also hashes and describes each layer.
func Describe(ctx context.Context, archive fs.FS, names []string) ([]Layer, error) {
	var digests []string
	layers, err := readAll(ctx, archive, names, allowance, func(content io.Reader) {
		sum := sha256.New()
		_, _ = io.Copy(sum, content) // readAll reports the error
		digests = append(digests, fmt.Sprintf("sha256:%x", sum.Sum(nil)))
	})

	for k := range layers {
		layers[k].Digest = digests[k]
	}
	return layers, err
}

// Files is [Check] that also visits the regular files of each layer, including files that a later layer deletes.
func Files(ctx context.Context, archive fs.FS, names []string, visit func(*tar.Header, io.Reader)) error {
	_, err := readAll(ctx, archive, names, allowance, func(content io.Reader) {
		for layer := tar.NewReader(content); ; {
			h, err := layer.Next()
			if err != nil {
				return
			}
			if h.Typeflag == tar.TypeReg {
				visit(h, layer)
			}
		}
	})
	return err
}

// readAll unpacks layers within their bound, which is at least allowed bytes. Unless consume is nil, it is called with the content
// of each layer, and may read any part of it.
func readAll(ctx context.Context, archive fs.FS, names []string, allowed int64, consume func(io.Reader)) ([]Layer, error) {
	if len(names) > MaxLayers {
		return nil, fmt.Errorf("the image has %d layers; at most %d are allowed", len(names), MaxLayers)
	}

	var byRatio int64
	for _, name := range names {
		info, err := fs.Stat(archive, name)
		if err != nil {
			return nil, err
		}
		byRatio += info.Size()*maxRatio + layerSlack
	}

	left := max(allowed, byRatio)
	layers := make([]Layer, len(names))
	for k, name := range names {
		var err error
		if layers[k], err = read(ctx, archive, name, left, consume); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		left -= layers[k].Size
	}
	return layers, nil
}

// read unpacks one layer to at most limit bytes.
func read(ctx context.Context, archive fs.FS, name string, limit int64, consume func(io.Reader)) (layer Layer, err error) {
	file, err := archive.Open(name)
	if err != nil {
		return layer, err
	}
	defer file.Close() //nolint:errcheck // only read

	content, isZstd, err := Unpack(file)
	if err != nil {
		return layer, err
	}
	defer content.Close() //nolint:errcheck // only read

	bounded := &meter{ctx: ctx, content: content, limit: limit}
	if consume != nil {
		consume(bounded)
	}
	_, err = io.Copy(io.Discard, bounded)
	return Layer{Size: bounded.size, IsZstd: isZstd}, err
}

// meter counts a layer's content. It fails when the context ends or the limit is passed, and repeats its first error.
type meter struct {
	ctx         context.Context
	content     io.Reader
	size, limit int64
	err         error
}

// Read implements [io.Reader].
func (m *meter) Read(p []byte) (n int, _ error) {
	if m.err == nil {
		m.err = m.ctx.Err()
	}
	if m.err != nil {
		return 0, m.err
	}

	n, m.err = m.content.Read(p)
	m.size += int64(n)
	if m.size > m.limit {
		m.err = ErrTooLarge
	}
	return n, m.err
}

// Unpack returns the content of a layer, without any bound, and reports whether the layer is compressed with zstd.
func Unpack(layer io.Reader) (content io.ReadCloser, isZstd bool, err error) {
	buffered := bufio.NewReader(layer)
	switch compressionOf(buffered) {
	case "":
		return io.NopCloser(buffered), false, nil
	case "gzip":
		content, err = gzip.NewReader(buffered)
		return content, false, err
	case "zstd":
		content, err = unpackZstd(buffered)
		return content, true, err
	}
	return nil, false, ErrCompression
}

// unpackZstd refuses content that is compressed again: an engine gets that content, and would unpack it without a bound.
func unpackZstd(layer io.Reader) (io.ReadCloser, error) {
	decoder, err := zstd.NewReader(layer, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
	if err != nil {
		return nil, err
	}

	content := bufio.NewReader(decoder)
	if compressionOf(content) != "" {
		decoder.Close()
		return nil, ErrCompression
	}
	return struct {
		io.Reader
		io.Closer
	}{content, decoder.IOReadCloser()}, nil
}

// compressionOf names the compression that an engine would find at the start of a stream; "" for none.
func compressionOf(r *bufio.Reader) string {
	magic, _ := r.Peek(4) // a shorter stream is not compressed
	begins := func(prefix string) bool { return bytes.HasPrefix(magic, []byte(prefix)) }
	isSkippableFrame := bytes.HasSuffix(magic, []byte("\x2a\x4d\x18"))

	switch {
	case begins("\x1f\x8b"):
		return "gzip"
	case begins("\x28\xb5\x2f\xfd"), isSkippableFrame:
		return "zstd"
	case begins("BZh"):
		return "bzip2"
	case begins("\xfd7zX"):
		return "xz"
	}
	return ""
}
