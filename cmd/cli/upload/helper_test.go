package upload_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/upload"
)

// tree has the contents of files by their names.
type tree = map[string]string

// result is what packing a source leads to. A refusal has its hint after a line feed.
type result struct {
	names                  []string
	digest, notes, refusal string
}

// pack packs a source twice, as an apply does.
func pack(t *testing.T, s upload.Source) result {
	t.Helper()
	var notes strings.Builder
	packer := upload.PackPath(t.Context(), printerTo(&notes), s)
	if _, err := packer(io.Discard); err != nil {
		return result{refusal: refusalOf(t, err)}
	}

	snapshot, err := upload.TakeSnapshot(packer)
	must(t, err)
	defer snapshot.Close()

	names, err := snapshot.Find(func(h *tar.Header) bool { return h.Typeflag != tar.TypeDir })
	must(t, err)
	return result{names: names, digest: snapshot.Digest, notes: notes.String()}
}

func refusalOf(t *testing.T, err error) string {
	t.Helper()
	if refusal, is := errors.AsType[*exit.UsageError](err); is {
		return refusal.Text + "\n" + refusal.Hint
	}
	must(t, err)
	return ""
}

// wantRefusal compares a refusal with a part of its text, or with "" for none.
func wantRefusal(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) || (got == "") != (want == "") {
		t.Errorf("the refusal is %q, want %q", got, want)
	}
}

func printerTo(stderr io.Writer) *output.Printer {
	return output.New(io.Discard, stderr, func(string) string { return "" }, time.Now)
}

func tarOf(t *testing.T, files tree) string {
	t.Helper()
	var packed bytes.Buffer
	w := tar.NewWriter(&packed)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		must(t, w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(files[name]))}))
		_, _ = io.WriteString(w, files[name]) // Close reports a failure
	}
	must(t, w.Close())
	return packed.String()
}

func gzipOf(t *testing.T, content string) string {
	t.Helper()
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = io.WriteString(w, content) // Close reports a failure
	must(t, w.Close())
	return packed.String()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
