package upload_test

import (
	"archive/tar"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/upload"
)

func TestAFolderIsPackedWithoutPrivateFiles(t *testing.T) {
	uploaded := []string{".env.example", ".environment", "env.js", "turn-order.json"}
	private := []string{
		".env", ".envrc", ".env.local", ".env.test.local", ".npmrc",
		".env~", ".env.local~", ".npmrc~", "#.env#", "#.npmrc#", ".env.~1~", ".env.swp", ".env.local.swo", "..env.swp", "..env.un~", ".npmrc.swp",
		".env.save.1", ".env___jb_old___", ".env.backup", ".env copy 2", ".env - Copy", ".env_old", "turn-6f1c0e4d.json",
	}

	dir := t.TempDir()
	for _, name := range slices.Concat(uploaded, private) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("A=b"), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	snapshot, err := upload.TakeSnapshot(upload.PackWithoutEnv(t.Context(), dir, dir))
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Close()

	got, err := snapshot.Find(func(h *tar.Header) bool { return h.Typeflag == tar.TypeReg })
	if err != nil || !slices.Equal(got, uploaded) {
		t.Errorf("the upload has %q, want %q; error: %v", got, uploaded, err)
	}
}

func TestSavedTurnsAreKnownByTheirContent(t *testing.T) {
	const turn = `{"id": "6f1c0e4d", "time": "2030-01-31T12:00:00Z", "kind": "request"}`
	dir := writeFolder(t, map[string]string{
		"turn-6f1c0e4d.json": turn, "tests/turn-coupon.json": turn,
		"data/turn-20240101.json": `{"player": 1}`, "data/turn-order.json": `[1, 2]`, "fixture.json": turn,
	})

	want := []string{"data/turn-20240101.json", "data/turn-order.json", "fixture.json"}

	described, err := upload.Describe(t.Context(), output.New(io.Discard, io.Discard, func(string) string { return "" }, time.Now), dir)
	if err != nil {
		t.Fatal(err)
	}

	for name, pack := range map[string]upload.PackFunc{
		"a folder's deploy": upload.PackWithoutEnv(t.Context(), dir, dir),
		"another upload":    upload.PackPath(t.Context(), dir),
	} {
		t.Run(name, func(t *testing.T) {
			snapshot, err := upload.TakeSnapshot(pack)
			if err != nil {
				t.Fatal(err)
			}
			defer snapshot.Close()

			got, err := snapshot.Find(func(h *tar.Header) bool { return h.Typeflag == tar.TypeReg })
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("the upload has %q, want %q; error: %v", got, want, err)
			}
			if described.Digest != snapshot.Digest {
				t.Errorf("a dry run has the digest %s, and the upload %s", described.Digest, snapshot.Digest)
			}
		})
	}
}
