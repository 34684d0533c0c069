//go:build linux

package app_test

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

var extractedDump = strings.Repeat("a row\x00\xff\n", 30_000)

// backupWithVolumes returns a backup that has a dump and files, each once whole and once failed, and its recovery key.
func backupWithVolumes(t *testing.T) (file []byte, recoveryKey string) {
	volume := t.TempDir()
	must(t, os.Mkdir(volume+"/2026", 0o700))
	must(t, os.WriteFile(volume+"/2026/upload", []byte("picture"), 0o640))
	must(t, os.Chmod(volume, 0o755))

	key := peer.NewSecret()
	var out bytes.Buffer
	w, err := archive.NewWriter(&out, key.SealKey())
	must(t, err)

	dump := func() error {
		_, err := w.Write([]byte(extractedDump))
		return err
	}
	files := func() error {
		_, err := volumecopy.Save(t.Context(), w, volumecopy.SaveConfig{Trees: []volumecopy.Tree{{Name: "data", Dir: volume}}, PauseLimit: time.Hour})
		return err
	}
	failure := errors.New("no luck")

	must(t, w.Section("files/web", files))
	_ = w.Section("files/lost", func() error { return errors.Join(files(), failure) })
	must(t, w.Section("volume/db", dump))
	_ = w.Section("volume/failed", func() error { return errors.Join(dump(), failure) })
	must(t, w.Finish(&archive.Trailer{Summary: client.BackupSummary{
		ID: "b", Parts: []client.BackupPart{{Name: "volume/web", Files: true}, {Name: "volume/db"}},
		LeftOut: []client.BackupOmission{{Name: "volume/lost", Reason: "no pause"}, {Name: "volume/failed", Reason: "exit status 3"}},
	}}))
	return out.Bytes(), key.RecoveryText()
}

// extractor returns a function that runs `backup extract` in a new directory. No node responds.
func extractor(t *testing.T) func(t *testing.T) func(arguments string) (int, string) {
	file, key := backupWithVolumes(t)
	run := commandLine("http://127.0.0.1:1")

	return func(t *testing.T) func(string) (int, string) {
		t.Chdir(t.TempDir())
		must(t, os.WriteFile("whole", file, 0o600))
		must(t, os.WriteFile("cut-after", file[:len(file)*3/4], 0o600))
		must(t, os.WriteFile("cut-within", file[:len(file)/4], 0o600))
		must(t, os.WriteFile("right.key", []byte(key), 0o600))
		must(t, os.WriteFile("wrong.key", []byte(peer.NewSecret().RecoveryText()), 0o600))
		return func(arguments string) (int, string) {
			return run("backup extract --recovery-key-file right.key " + arguments)
		}
	}
}

func TestExtract(t *testing.T) {
	enter := extractor(t)
	for _, c := range []struct {
		arguments string
		code      int
		prints    string
		// file is written with content, and is all that changes, in a directory of the mode.
		file, content, mode string
	}{
		{"whole volume/db --to out", exit.OK, "extracted volume/db to out: a dump of", "out", extractedDump, "-rw-------"},
		{"cut-after volume/db --to out", exit.OK, "extracted", "out", extractedDump, "-rw-------"},
		{"whole volume/web --to out/", exit.OK, "2 files with 7 bytes, in data", "out/data/2026/upload", "picture", "drwx------"},
		{arguments: "whole volume/db --to -", code: exit.OK, prints: extractedDump},
		{arguments: "whole volume/failed --to -", code: exit.NotFound, prints: "lacks volume/failed: exit status 3"},
		{arguments: "whole volume/failed --to out", code: exit.NotFound, prints: "lacks volume/failed: exit status 3"},
		{arguments: "whole volume/lost --to out", code: exit.NotFound, prints: "lacks volume/lost: no pause"},
		{arguments: "whole volume/typo --to out", code: exit.NotFound, prints: "it has volume/web, volume/db"},
		{arguments: "cut-within volume/db --to out", code: exit.Usage, prints: "is cut off or damaged"},
		{arguments: "cut-within volume/db --to -", code: exit.Usage, prints: "is cut off or damaged"},
		{arguments: "whole volume/db --to out --recovery-key-file wrong.key", code: exit.Usage, prints: "another recovery key"},
		{arguments: "whole volume/web --to -", code: exit.Usage, prints: "has files, and not a dump"},
		{arguments: "whole volume/db --to out/", code: exit.Usage, prints: "has a dump, and not files"},
		{arguments: "whole volume/web --to missing/out", code: exit.Usage, prints: "cannot write missing/out"},
		{arguments: "whole state --to out", code: exit.Usage, prints: "only volume/GROUP"},
		{arguments: "whole volume/db --to=", code: exit.Usage, prints: "--to is required"},
	} {
		t.Run(c.arguments, func(t *testing.T) {
			extract := enter(t)
			before := contents(t)

			code, out := extract(c.arguments)

			if code != c.code || !strings.Contains(out, c.prints) || strings.Count(out, "a row") != strings.Count(c.prints, "a row") {
				t.Fatalf("exit code %d, want %d: %.300q", code, c.code, out)
			}
			if c.file == "" {
				wantSame(t, before, contents(t), "")
				return
			}

			after := contents(t)
			wantSame(t, before, after, "out")
			if readFile(t, c.file) != c.content || !strings.HasPrefix(after["out"], c.mode) {
				t.Errorf("out is %.20q, and %s has %.20q", after["out"], c.file, readFile(t, c.file))
			}
		})
	}
}

func TestExtractReplacesNothing(t *testing.T) {
	enter := extractor(t)
	for name, occupy := range occupants(t) {
		if name == "nothing" {
			continue
		}

		t.Run(name, func(t *testing.T) {
			extract := enter(t)
			occupy(t, "out")
			before := contents(t)

			for _, arguments := range []string{"whole volume/db --to out", "whole volume/web --to out", "whole volume/web --to out/"} {
				code, out := extract(arguments)
				wantExit(t, code, exit.Usage, out)
			}
			wantSame(t, before, contents(t), "")
		})
	}
}
