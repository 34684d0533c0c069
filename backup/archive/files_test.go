//go:build linux

package archive_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

// laterStream is a frame of zstd with one raw block.
const laterStream = "\x28\xb5\x2f\xfd\x00\x00\x41\x00\x00PLFILES\x02"

func TestFilesOfVolumes(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/upload", []byte("picture"), 0o600); err != nil {
		t.Fatal(err)
	}
	var saved bytes.Buffer
	cfg := volumecopy.SaveConfig{Trees: []volumecopy.Tree{{Name: "data", Dir: dir}}, PauseLimit: time.Hour}
	if _, err := volumecopy.Save(t.Context(), &saved, cfg); err != nil {
		t.Fatal(err)
	}

	type section struct {
		name    string
		content []byte
		failure error
	}
	stream := saved.Bytes()
	whole := section{name: "files/web", content: stream}
	aborted := errors.New("the pause did not hold")

	for what, c := range map[string]struct {
		sections []section
		isFiles  bool
		problem  string
	}{
		"whole":                   {[]section{whole}, true, ""},
		"after aborted sections":  {[]section{{"files/a", stream[:20], aborted}, {"files/b", []byte("no stream"), aborted}, {"files/c", stream, aborted}, whole}, true, ""},
		"cut off":                 {[]section{{name: "files/web", content: stream[:len(stream)-1]}}, true, `"volume/web": the stream of files is damaged`},
		"of a later version":      {[]section{{name: "files/web", content: []byte(laterStream)}}, true, "backup: has files in a format that"},
		"listed as a dump":        {[]section{whole}, false, "does not have what its summary lists"},
		"in the section of dumps": {[]section{{name: "volume/web", content: stream}}, true, "does not have what its summary lists"},
		"beside a dump":           {[]section{{name: "volume/web", content: stream}, whole}, true, "twice"},
	} {
		key := peer.NewSecret()
		var file bytes.Buffer
		w, err := archive.NewWriter(&file, key.SealKey())
		if err != nil {
			t.Fatal(err)
		}

		_ = w.Section(archive.State, func() error { return fsmtest.New().State().WriteSnapshot(w) })
		for _, s := range c.sections {
			_ = w.Section(s.name, func() error {
				_, err := w.Write(s.content)
				return errors.Join(err, s.failure)
			})
		}
		want := client.BackupPart{Name: "volume/web", Bytes: int64(len(stream)), Files: c.isFiles, Paused: 5}
		if err := w.Finish(&archive.Trailer{Summary: client.BackupSummary{ID: "b", Parts: []client.BackupPart{want}}}); err != nil {
			t.Fatal(err)
		}

		contents, err := archive.Verify(bytes.NewReader(file.Bytes()), key.RecoveryText(), nil)
		if c.problem != "" {
			if err == nil || !strings.Contains(err.Error(), c.problem) {
				t.Errorf("%s: got %v, want %q", what, err, c.problem)
			}
			continue
		}
		if err != nil || len(contents.Files) != 1 || contents.Files["volume/web"].Bytes != 7 {
			t.Fatalf("%s: %+v, %v", what, contents, err)
		}

		part, _ := contents.Part("volume/web")
		r, err := archive.NewReader(&file, key.RecoveryText())
		if err != nil || r.SkipTo(archive.SectionOf(part)) != nil {
			t.Fatalf("%s: the section of %+v cannot be found: %v", what, part, err)
		}
		if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, stream) {
			t.Errorf("%s: the section has %d bytes: %v", what, len(got), err)
		}
	}
}
