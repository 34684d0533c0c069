package artifact_test

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/pacelinehq/paceline/artifact"
	"github.com/pacelinehq/paceline/fsm"
)

func zipped(t *testing.T, b []byte) []byte {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, err := w.Write(b)
	must(t, errors.Join(err, w.Close()))
	return out.Bytes()
}

func TestBadUploadsLeaveNothing(t *testing.T) {
	inWorld(t, "a1", func(t *testing.T, w *world) {
		good := tarOf(t, "a=1", "b=2")
		for _, c := range []struct {
			file []byte
			kind fsm.Kind
			text string
		}{
			{nil, fsm.Invalid, "neither an executable"},
			{[]byte("some text"), fsm.Invalid, "neither an executable"},
			{good[:1024], fsm.Invalid, "truncated"},
			{good[:1100], fsm.Invalid, "truncated"},
			{zipped(t, good)[:len(zipped(t, good))-2], fsm.Invalid, "truncated"},
			{zipped(t, tarOf(t)), fsm.Invalid, "no files"},
			{tarOf(t, "a/../../x=1"), fsm.Invalid, "outside"},
			{tarOf(t, "/x=1"), fsm.Invalid, "outside"},
			{tarOf(t, "l->/etc"), fsm.Invalid, "outside"},
			{tarOf(t, "a/l->../../keys"), fsm.Invalid, "outside"},
			{tarOf(t, "l->.", "l/up->.."), fsm.Invalid, "below that link"},
			{tarOf(t, "h=>../file"), fsm.Invalid, "hard link"},
			{tarOf(t, "a/l->..", "h=>a/l"), fsm.Invalid, "hard link"},
			{tarOf(t, "a=1", "./a=2"), fsm.Invalid, "twice"},
			{tarOf(t, "pipe|"), fsm.Invalid, "not a file"},
			{tarOf(t, strings.Repeat("d/", 70)+"f=1"), fsm.TooLarge, "too long"},
			{zipped(t, tarOf(t, "a="+strings.Repeat("0", 2<<20))), fsm.TooLarge, "100 times"},
			{zipped(t, tarOf(t, "a="+strings.Repeat("0", 600<<10), "b=>a")), fsm.TooLarge, "100 times"},
			{zipped(t, append(bytes.Clone(good), make([]byte, 2<<20)...)), fsm.TooLarge, "100 times"},
		} {
			_, err := w.upload(c.file)
			refused(t, err, c.kind, c.text)
		}
		n := w.nodes["a1"]
		_, err := n.Upload(t.Context(), digestOf(nil), "", -1, bytes.NewReader(good))
		refused(t, err, fsm.Invalid, "has digest "+digestOf(good))
		_, err = n.Upload(t.Context(), digestOf(good), "", 9, iotest.ErrReader(io.ErrUnexpectedEOF))
		refused(t, err, fsm.Invalid, "truncated")
		_, err = n.Upload(t.Context(), digestOf(good), "", 5<<30, nil)
		refused(t, err, fsm.TooLarge, "4 GiB")
		if left, _ := filepath.Glob(n.dir + "/*/*"); len(left) > 0 || w.State().Artifacts.Len() > 0 {
			t.Errorf("a row or files are left: %v", left)
		}
	})
}

func TestArchiveIsUnpackedAndDescribed(t *testing.T) {
	inWorld(t, "a1", func(t *testing.T, w *world) {
		elf := "\x7fELF" + strings.Repeat("\x00", 14) + "\xb7\x00"
		a, err := w.upload(zipped(t, tarOf(t, "bin/web*="+elf, "run->bin/web", "job*=#!/bin/sh", "conf=1", "self->.", "up->self/..")))
		must(t, err)
		if want := map[string]string{"bin/web": "linux/arm64", "run": "linux/arm64", "job": ""}; !maps.Equal(a.Programs, want) || a.Image != nil {
			t.Errorf("programs %v, image %v", a.Programs, a.Image)
		}
		dir, err := w.nodes["a1"].Dir(t.Context(), a.Digest)
		must(t, err)
		for name, mode := range map[string]os.FileMode{"run": 0o555, "up/conf": 0o444} { // up stays inside
			if info, err := os.Stat(dir + "/" + name); err != nil || info.Mode() != mode {
				t.Errorf("%s: %v, %v", name, info, err)
			}
		}

		config := `{"os":"linux","architecture":"arm64"}`
		a, err = w.upload(tarOf(t, "blobs/c="+config, "1/layer.tar=x", "2/layer.tar->../1/layer.tar", `manifest.json=[{"Config":"blobs/c","RepoTags":["web:1"]}]`))
		must(t, err)
		if want := (fsm.ArtifactImage{Name: "web:1", ID: digestOf([]byte(config)), Platform: "linux/arm64"}); a.Image == nil || *a.Image != want {
			t.Errorf("image %v", a.Image)
		}
	})
}

// The digest is written down: another one would make every cluster deploy anew.
func TestSameContentSameDigest(t *testing.T) {
	const want = "sha256:6fde5605697d0e0785f3379940017083b8e815e37d560a779d9610557761e83b"
	dir := t.TempDir()
	must(t, errors.Join(os.Mkdir(dir+"/d", 0o700), os.WriteFile(dir+"/d/web", []byte("#!/bin/sh"), 0o700),
		os.WriteFile(dir+"/a.tar", tarOf(t, "./web*=#!/bin/sh"), 0o600), os.WriteFile(dir+"/a.tgz", zipped(t, tarOf(t, "web*=#!/bin/sh")), 0o600)))
	must(t, errors.Join(os.Mkdir(dir+"/d/.git", 0o700), os.WriteFile(dir+"/d/.git/config", []byte("left out"), 0o600)))
	for _, source := range []string{"d", "d/web", "a.tar", "a.tgz"} {
		var b bytes.Buffer
		if got, err := artifact.Pack(t.Context(), &b, dir+"/"+source); err != nil || got != want || got != digestOf(b.Bytes()) {
			t.Errorf("%s has %s, %v", source, got, err)
		}
	}
	must(t, os.Symlink("../a.tar", dir+"/d/link"))
	_, err := artifact.Pack(t.Context(), io.Discard, dir+"/d")
	refused(t, err, fsm.Invalid, "outside")
}
