package cli_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/internal/input/textfile/textfiletest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// numbered repeats a format for the numbers from 1 to n.
func numbered(n int, format string) string {
	var b strings.Builder
	for k := 1; k <= n; k++ {
		fmt.Fprintf(&b, format+"%.0[1]s%.0[2]s", fmt.Sprint(k), fmt.Sprint(k-1))
	}
	return b.String()
}

// Each input is refused by a process that the kernel would end after 5 s of CPU, or above 400 MB of data.
func TestFleetLimitsUnderCaps(t *testing.T) {
	tier.Require(t, tier.CI)
	tier.SkipWithRaceDetector(t)
	t.Parallel()
	caps := "ulimit -d 400000 && ulimit -t 5"
	if info, _ := debug.ReadBuildInfo(); slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		caps = "ulimit -t 60" // the race detector maps terabytes
	}

	const head = "kind: template\nname: t0\ncommand: /bin/app\n"
	long := strings.Repeat("y", 120_000)
	for name, c := range map[string]struct {
		text  string
		files int
		want  string
	}{
		"aliases of a text": {head + "userData: &big " + long + "\nargs: [" + strings.Repeat("*big, ", 30_000) + "]", 1, "f1.yaml:5: the input expands to more than the limit of 8 MiB"},
		"a tree of aliases": {"x-0: &n0 [a]\n" + numbered(40, "x-%[1]s: &n%[1]s [*n%[2]s, *n%[2]s]\n"), 1, "limit of 200000 values"},
		"merge keys":        {"x-0: &m\n" + numbered(5000, "  k%[1]s: v\n") + numbered(20_000, "x-%[1]s: {<<: *m}\n"), 1, "limit of 200000 values"},
		"extends":           {head + "labels:\n" + numbered(9000, "  k%[1]s: v\n") + numbered(999, "--- {kind: template, name: t%[1]s, extends: t%[2]s}\n"), 1, "limit of 200000 values"},
		"documents":         {numbered(26_000, "---\nkind: keyspace\nname: s%[1]s\n"), 1, "f1.yaml:3002: the input has more than the limit of 1000 documents"},
		"labels":            {head + "labels:\n" + numbered(65_000, "  l%[1]s: v\n"), 1, "f1.yaml:5: a map has more than the limit of 10000 keys"},
		"keys in JSON":      {"{" + numbered(65_000, `"l%[1]s":1,`) + `"l":1}`, 1, "limit of 10000 keys"},
		"depth":             {"a: " + strings.Repeat("[", 200_000), 1, "limit of 64 levels"},
		"depth of blocks":   {strings.Repeat("- ", 200_000), 1, "limit of 64 levels"},
		"depth in JSON":     {strings.Repeat(`{"a":`, 150_000), 1, "limit of 64 levels"},
		"depth of aliases":  {"x-0: &n0 a\n" + numbered(300, "x-%[1]s: &n%[1]s [*n%[2]s]\n"), 1, "limit of 64 levels"},
		"small values":      {"a: [" + strings.Repeat("b,", 240_000) + "]", 1, "limit of 200000 values"},
		"empty pairs":       {"a: [" + strings.Repeat(":,", 520_000) + "]", 1, "limit of 250000 commas"},
		"a long tag prefix": {"%TAG ! " + long + "\n---\n" + strings.Repeat("- !a b\n", 100_000), 1, "f1.yaml:1: %TAG lines"},
		"tag lines":         {numbered(50_000, "%%TAG !a%[1]s! b\n") + "---", 1, "f1.yaml:17: %TAG lines"},
		"one large file":    {"# " + strings.Repeat(long, 10), 1, "limit of 1 MiB"},
		"large files":       {"# " + strings.Repeat(long, 8), 10, "together are larger than the limit of 8 MiB"},
		"many files":        {"", 10_001, "more than the limit of 10000 entries"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			first := filepath.Join(dir, "f1.yaml")
			if err := os.WriteFile(first, []byte(c.text), 0o600); err != nil {
				t.Fatal(err)
			}
			for k := 2; k <= c.files; k++ {
				if err := os.Link(first, filepath.Join(dir, fmt.Sprintf("f%d.yaml", k))); err != nil {
					t.Fatal(err)
				}
			}

			// The files are refused before any request, so the endpoint is never dialed.
			cmd := exec.CommandContext(t.Context(), "sh", "-c", caps+` && exec paceline plan -e 127.0.0.1:0 -f "$0"`, dir)
			out, _ := cmd.CombinedOutput()
			if cmd.ProcessState.ExitCode() != exit.Usage || !strings.Contains(string(out), c.want) {
				t.Fatalf("%v, want a usage error with %q:\n%.600s", cmd.ProcessState, c.want, out)
			}
			t.Logf("CPU %v", cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime())
		})
	}
}

// Ten times the resources allocate at most about ten times the memory, in the CLI and the node together.
func TestPlanGrowsLinearly(t *testing.T) {
	tier.SkipWithRaceDetector(t)
	run := emptyCluster(t)
	allocated := func(resources int) uint64 {
		text := "x-env: &env\n" + numbered(10, "  V%[1]s: value\n") +
			numbered(resources, "--- {kind: template, name: t%[1]s, command: '@sample', environment: *env}\n")

		return textfiletest.Allocated(func() {
			if code, out := run([]byte(text), "plan", "-f", "-"); code != exit.Differs {
				t.Fatal(out)
			}
		})
	}

	allocated(1)
	usual, tenfold := allocated(100), allocated(1000)
	t.Logf("100 resources: %d bytes; 1,000: %d bytes", usual, tenfold)
	if tenfold > 12*usual {
		t.Error("the growth is more than linear")
	}
}
