package artifact_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/artifact"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// zstdZeros returns a zstd frame of so many GiB of zeros: a header, and run-length blocks of 128 KiB.
func zstdZeros(gib int) []byte {
	const header, block, lastBlock = "\x28\xb5\x2f\xfd\x00\x38", "\x02\x00\x10\x00", "\x03\x00\x10\x00"
	return []byte(header + strings.Repeat(block, gib<<13-1) + lastBlock)
}

func TestAnImageThatNoNodeWouldUnpackIsRefusedBeforeItsUpload(t *testing.T) {
	tier.SkipWithRaceDetector(t)
	t.Parallel()
	const oneImage, twoImages = `[{"Layers":["layer"]}]`, `[{"Layers":["layer"]},{"Layers":[]}]`

	for _, c := range []struct {
		manifest string
		layer    []byte
		refusal  string
	}{
		{oneImage, zstdZeros(9), "unpacks to more than 8 GiB"},
		{oneImage, []byte("BZh9"), "other than gzip or zstd"},
		{twoImages, []byte("BZh9"), ""},
		{`{"name":"a web app"}`, []byte("BZh9"), ""},
	} {
		dir := t.TempDir()
		for name, content := range map[string][]byte{"manifest.json": []byte(c.manifest), "layer": c.layer} {
			if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
				t.Fatal(err)
			}
		}

		_, err := artifact.Pack(t.Context(), io.Discard, dir)
		if (err == nil) != (c.refusal == "") || (err != nil && !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("%s with %d bytes: got %v, want %q", c.manifest, len(c.layer), err, c.refusal)
		}
	}
}

func TestAnImageIsAlsoCheckedInsideATarFile(t *testing.T) {
	var saved bytes.Buffer
	w := tar.NewWriter(&saved)
	for name, content := range map[string]string{"manifest.json": `[{"Layers":["layer"]}]`, "layer": "BZh9"} {
		_ = w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(content))}) // Close reports a failure
		_, _ = io.WriteString(w, content)
	}
	file := filepath.Join(t.TempDir(), "image.tar")
	if err := errors.Join(w.Close(), os.WriteFile(file, saved.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}

	if _, err := artifact.Pack(t.Context(), io.Discard, file); err == nil || !strings.Contains(err.Error(), "cannot run on a node") {
		t.Errorf("got %v", err)
	}
}
