//go:build linux

package e2e_test

import (
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

// TestResticRecipe runs the manual's commands for very large volumes, and restores the older of two backups.
func TestResticRecipe(t *testing.T) {
	t.Parallel()
	full(t)
	needs(t, "restic")

	page, err := os.ReadFile("../docs/reference/backups.md")
	must(t, err)
	recipe := regexp.MustCompile("(?s)### Dumps with restic\n.*?```sh\n(.*?)```").FindSubmatch(page)
	if recipe == nil {
		t.Fatal("the manual has no such recipe")
	}

	storage := s3mem.New()
	must(t, storage.CreateBucket("photos"))
	s3 := httptest.NewServer(gofakes3.New(storage).Server())
	defer s3.Close()

	f := backupFleet(t)
	d := newDrill(f)
	must(t, os.Mkdir(filepath.Join(d.dir, "photos"), 0o755))
	for name, script := range map[string]string{"start": "exec sleep 3600", "sh": `cd "$PACELINE_VOLUMES/data" && exec /bin/sh -e`} {
		must(t, os.WriteFile(filepath.Join(d.dir, "photos", name), []byte("#!/bin/sh\n"+script+"\n"), 0o755))
	}

	const product = `paceline() { "$BINARY" --endpoint "$ENDPOINT" "$@"; }` + "\n"
	shell := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", product+string(recipe[1]))
	shell.Dir = d.dir
	shell.Env = append(environment(), "BINARY="+os.Getenv(binEnv), "ENDPOINT="+f.nodes[0].api(), "RESTIC_CACHE_DIR="+t.TempDir(),
		"RESTIC_REPOSITORY=s3:"+s3.URL+"/photos", "RESTIC_PASSWORD=open-sesame", "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=not-a-real-key")
	if out, err := shell.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	inVolume := func(script string) string { return string(d.run(f, []byte(script), 0, "exec -i photos -- sh")) }
	d.run(f, nil, 0, "cluster recovery-key recovery.key")
	inVolume("mkdir 2026; echo first >2026/a; ln -s 2026/a latest")
	d.run(f, nil, 0, "backup save older")
	inVolume("echo second >2026/a; echo more >2026/b")
	d.run(f, nil, 0, "backup save newer")

	d.run(f, nil, 0, restoreLine+"older --only volume/photos --yes --skip-dump-check volume/photos")
	if got, want := inVolume("ls -A . 2026; cat latest"), ".:\n2026\nlatest\n\n2026:\na\nfirst\n"; got != want {
		t.Errorf("the volume has %q, want %q", got, want)
	}
}
