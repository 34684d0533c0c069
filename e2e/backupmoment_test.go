//go:build linux

package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const (
	counterFiles = 16
	// momentBackups is large because a single backup without a pause often agrees by luck on a busy machine.
	momentBackups = 12
)

// counterProgram writes a counter to the first line of each file, from the last file to the first. The files are large,
// so that it takes a while to read them.
const counterProgram = `#!/bin/sh
cd "$PACELINE_VOLUMES/data"
files=$(seq %d -1 1)
for file in $files; do yes 0 | head -c 1048576 >$file; done
while :; do
  count=$((count + 1))
  for file in $files; do echo $count 1<>$file; done
  [ -e started ] || : >started
done
`

func TestFilesAreOfOneMoment(t *testing.T) {
	t.Parallel()
	full(t)
	f := running(t, 1, "--allow-artifacts")
	d := newDrill(f)
	must(t, os.WriteFile(filepath.Join(d.dir, "db", "start"), fmt.Appendf(nil, counterProgram, counterFiles), 0o755))
	d.run(f, nil, 0, "cluster recovery-key recovery.key")
	d.run(f, nil, 0, "deploy db db --command start --volume data --check none --bake 1ms --backup-max-pause 1m")
	eventually(t, settleDeadline, "the first count", func() error {
		_, err := os.Stat(filepath.Join(f.nodes[0].dir, "volumes", "mounts", "db", "data", "started"))
		return err
	})

	for n := range momentBackups {
		d.run(f, nil, 0, fmt.Sprintf("backup save backup%d", n))
		d.run(f, nil, 0, fmt.Sprintf("backup extract backup%d volume/db --recovery-key-file recovery.key --to files", n))

		counts := readCounts(t, filepath.Join(d.dir, "files", "data"))
		if !slices.IsSorted(counts) || counts[0] == 0 || slices.Max(counts)-counts[0] > 1 {
			t.Fatalf("the files of backup %d are not of one moment: %v", n, counts)
		}
		must(t, os.RemoveAll(filepath.Join(d.dir, "files")))
	}
}

func readCounts(t *testing.T, dir string) (counts []int) {
	for n := range counterFiles {
		content, err := os.ReadFile(filepath.Join(dir, strconv.Itoa(n+1)))
		must(t, err)

		line, _, _ := strings.Cut(string(content), "\n")
		count, err := strconv.Atoi(line)
		must(t, err)
		counts = append(counts, count)
	}
	return counts
}
