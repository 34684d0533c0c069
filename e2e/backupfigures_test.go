//go:build linux

package e2e_test

import (
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

var (
	figureFiles  = flag.Int("backup-files", 100_000, "the number of files for TestFileBackupFigures, a multiple of 100")
	figureTrials = flag.Int("backup-trials", 3, "how often TestFileBackupFigures measures")
)

// meanFileSize makes 1 GiB of 100,000 files.
const meanFileSize = 1 << 30 / 100_000

// changingProgram overwrites the beginning of the first of each 100 files, once a second.
const changingProgram = `#!/bin/sh
while sleep 1; do
  round=$((round + 1))
  for file in "$PACELINE_VOLUMES"/data/*/00; do
    [ ! -e "$file" ] || echo "$round" 1<>"$file"
  done
done
`

// TestFileBackupFigures prints how long a backup and a restore of a volume's files take beside restic's, and checks
// the memory of the nodes and what is restored. The commands reach a node that does not have the volume.
func TestFileBackupFigures(t *testing.T) {
	tier.Require(t, tier.Bench)
	needs(t, "restic")

	f := backupFleet(t)
	d := newDrill(f)
	must(t, os.WriteFile(filepath.Join(d.dir, "db", "start"), []byte(changingProgram), 0o755))
	d.run(f, nil, 0, "cluster recovery-key recovery.key")
	d.run(f, nil, 0, "deploy files db --command start --volume data --check none --bake 1ms")

	volume := func() *client.Volume {
		var v *client.Volume
		eventually(t, settleDeadline, "the directory of the volume", func() (err error) {
			v, err = f.any().GetVolume(t.Context(), "files", "data")
			if err == nil && v.Directory == "" {
				return fs.ErrNotExist
			}
			return err
		})
		return v
	}
	if volume().Node == f.nodes[0].name {
		f.nodes[0], f.nodes[1] = f.nodes[1], f.nodes[0]
	}
	fillVolume(t, volume().Directory, *figureFiles)
	want := hashOfSteadyFiles(t, volume().Directory)

	idle := f.peakMemory(t, func() {})
	withNodes := func(line string) (took time.Duration, extraMiB float64, out []byte) {
		peak := f.peakMemory(t, func() { took = timed(func() { out = d.run(f, nil, 0, line) }) })
		if peak.resident-idle.resident > maxBackupMiB {
			t.Errorf("%s takes more than %d MiB", line, maxBackupMiB)
		}
		return took, peak.resident - idle.resident, out
	}

	for trial := range *figureTrials {
		// Nothing is deleted before the end: ext4 is slow to reuse the inodes of files that were just deleted.
		scratch := filepath.Join(d.dir, fmt.Sprint("restic", trial))
		restic(t, scratch, "init")
		resticSave := timed(func() { restic(t, scratch, "backup", volume().Directory) })
		resticRestore := timed(func() {
			restic(t, scratch, "restore", "latest", "--verify", "--target", scratch+"/restored")
			syscall.Sync()
		})

		file := fmt.Sprint("backup", trial)
		save, saveMiB, out := withNodes("backup save -o json " + file)
		var summary client.BackupSummary
		must(t, json.Unmarshal(out, &summary))
		part := summary.Parts[len(summary.Parts)-1]

		before := volume().Directory
		restore, restoreMiB, _ := withNodes(restoreLine + file + " --only volume/files --yes")
		if after := volume().Directory; after == before || !part.Files || hashOfSteadyFiles(t, after) != want {
			t.Fatalf("%s does not have the files that were saved as %+v", after, part)
		}

		t.Logf("backup  %6.2f s, restic %6.2f s, ratio %.2f; %+.0f MiB; pause %.2f s; file %d MiB", save.Seconds(), resticSave.Seconds(),
			save.Seconds()/resticSave.Seconds(), saveMiB, time.Duration(part.Paused).Seconds(), summary.Bytes>>20)
		t.Logf("restore %6.2f s, restic %6.2f s, ratio %.2f; %+.0f MiB", restore.Seconds(), resticRestore.Seconds(),
			restore.Seconds()/resticRestore.Seconds(), restoreMiB)
	}
}

// timed first waits for the writes of the step before.
func timed(step func()) time.Duration {
	syscall.Sync()
	began := time.Now()
	step()
	return time.Since(began)
}

func restic(t *testing.T, scratch string, args ...string) {
	cmd := exec.CommandContext(t.Context(), "restic", append([]string{"--quiet", "--repo", scratch + "/repository", "--cache-dir", scratch + "/cache"}, args...)...)
	cmd.Env = append(environment(), "RESTIC_PASSWORD=benchmark")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("restic %s: %v: %s", args[0], err, out)
	}
}

// fillVolume writes directories of 100 files for the volume's owner. Every other file is text, and the rest is random.
func fillVolume(t *testing.T, dir string, files int) {
	var owner syscall.Stat_t
	must(t, syscall.Stat(dir, &owner))
	source := rand.NewChaCha8([32]byte{})
	random := rand.New(source)

	for n := range files {
		content := make([]byte, 1+random.IntN(2*meanFileSize))
		_, _ = source.Read(content) // it never fails
		if n%2 == 1 {
			var text []byte
			for len(text) < len(content) {
				text = fmt.Appendf(text, `{"order":%d,"customer":%d,"state":"shipped"}`+"\n", random.IntN(1e6), random.IntN(1e4))
			}
			copy(content, text)
		}

		path := fmt.Sprintf("%s/%04d/%02d", dir, n/100, n%100)
		if n%100 == 0 {
			must(t, os.Mkdir(filepath.Dir(path), 0o755))
			must(t, os.Chown(filepath.Dir(path), int(owner.Uid), int(owner.Gid)))
		}
		must(t, os.WriteFile(path, content, 0o644))
		must(t, os.Chown(path, int(owner.Uid), int(owner.Gid)))
	}
}

// hashOfSteadyFiles hashes all names, and the content of the files that changingProgram leaves alone.
func hashOfSteadyFiles(t *testing.T, dir string) string {
	sum := sha256.New()
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, e fs.DirEntry, err error) error {
		_, _ = sum.Write([]byte(path)) // a hash never fails
		if err != nil || e.IsDir() || strings.HasSuffix(path, "/00") {
			return err
		}

		content, err := os.ReadFile(filepath.Join(dir, path))
		_, _ = sum.Write(content)
		return err
	}))
	return string(sum.Sum(nil))
}
