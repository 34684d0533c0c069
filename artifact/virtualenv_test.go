package artifact_test

import (
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/pacelinehq/paceline/artifact"
	"github.com/pacelinehq/paceline/fsm"
)

func TestVirtualenvIsAccepted(t *testing.T) {
	inWorld(t, "a1", func(t *testing.T, w *world) {
		venv := tarOf(t, "venv/pyvenv.cfg=home = /usr/bin", "venv/bin/python3->/usr/bin/python3", "venv/bin/python->python3")
		a, err := w.upload(venv)
		must(t, err)

		want := map[string]string{"venv/bin/python": "", "venv/bin/python3": ""}
		if !maps.Equal(a.Programs, want) {
			t.Errorf("programs %v, want %v", a.Programs, want)
		}

		dir, err := w.nodes["a1"].Dir(t.Context(), a.Digest)
		must(t, err)

		target, err := os.Readlink(dir + "/venv/bin/python3")
		if err != nil || target != "/usr/bin/python3" {
			t.Errorf("the link leads to %q, %v", target, err)
		}

		_, err = artifact.Pack(t.Context(), io.Discard, dir)
		must(t, err)
	})
}

// The link leads to a directory here, so that following it would show.
func TestInterpreterLinkIsNeverFollowed(t *testing.T) {
	outside := filepath.Join(t.TempDir(), "python3")
	must(t, errors.Join(
		os.Mkdir(outside, 0o700),
		os.WriteFile(outside+"/tool", []byte("#!/bin/sh"), 0o700),
		os.WriteFile(outside+"/config", []byte(`{"os":"linux","architecture":"arm64"}`), 0o600),
	))
	link := "bin/python3->" + outside

	inWorld(t, "a1", func(t *testing.T, w *world) {

		for entry, text := range map[string]string{
			"bin/python3/new=1":           "below that link",
			"bin/python3=1":               "twice",
			"hard=>bin/python3":           "hard link",
			"hard=>bin/python3/tool":      "hard link",
			"bin/sh->/usr/bin/python3":    "outside",
			"bin/python->/bin/sh":         "outside",
			"python->/usr/bin/python3":    "outside",
			"bin/python->../../x/python3": "outside",
		} {
			_, err := w.upload(tarOf(t, link, entry))
			refused(t, err, fsm.Invalid, text)
		}

		a, err := w.upload(tarOf(t, link, "tool->bin/python3/tool", `manifest.json=[{"Config":"bin/python3/config"}]`))
		must(t, err)

		if len(a.Programs) != 1 || a.Image != nil {
			t.Errorf("the row describes files outside: programs %v, image %v", a.Programs, a.Image)
		}
	})

	left, err := os.ReadDir(outside)
	if err != nil || len(left) != 2 {
		t.Errorf("outside are %v, %v", left, err)
	}
}
