package fsm_test

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/release"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// recordedStep is an entry of a log, and what a release made of it.
type recordedStep struct {
	// First begins a new log, with the empty state.
	First bool `json:"first"`
	// Probe says that the log goes on from the state before this entry.
	Probe  bool         `json:"probe"`
	Entry  fsm.LogEntry `json:"entry"`
	Digest uint64       `json:"digest"`
	// Errors are those of the refused commands, as JSON. They explain a wrong digest.
	Errors []string `json:"errors"`
}

// TestReleaseLogs applies logs that testdata/releases/record.sh has recorded with a release, and
// compares the digest after every entry with the one that the release computed. Old and new nodes
// make the same comparison during an upgrade. The digest covers every stored text, including the
// error of a refused request, so rewording one fails here. Gate such a change by a feature level;
// never record again.
func TestReleaseLogs(t *testing.T) {
	tier.SkipWithRaceDetector(t)
	files, err := filepath.Glob("testdata/releases/*.jsonl.gz")
	must(t, err)
	if len(files) == 0 {
		t.Fatal("there are no recordings")
	}

	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".jsonl.gz")
		t.Run(name, func(t *testing.T) {
			if name != release.Latest().Name() {
				tier.Require(t, tier.CI)
			}
			t.Parallel()
			replayRecording(t, readRecording(t, file))
		})
	}
}

func readRecording(t *testing.T, file string) (steps []recordedStep) {
	lines, err := gzip.NewReader(bytes.NewReader(readFile(t, file)))
	must(t, err)

	for in := json.NewDecoder(lines); in.More(); {
		var step recordedStep
		must(t, in.Decode(&step))
		steps = append(steps, step)
	}
	if len(steps) == 0 {
		t.Fatalf("%s is empty", file)
	}
	return steps
}

func replayRecording(t *testing.T, steps []recordedStep) {
	const maxReports = 10
	var (
		m                = fsm.NewMachine()
		diverged         bool // the rest of this log would only repeat the report
		reports, refused int
	)
	for line, step := range steps {
		if step.First {
			m, diverged = fsm.NewMachine(), false
		}
		if diverged {
			continue
		}

		before := m.State()
		outcomes, err := m.Apply([]fsm.LogEntry{step.Entry})
		if err != nil {
			t.Fatalf("line %d: %v", line+1, err)
		}
		refused += len(step.Errors)

		if got := m.State().Digest(); got != step.Digest {
			t.Errorf("line %d: the digest is %x, the release computed %x\n%s", line+1, got, step.Digest, explainStep(t, step, outcomes[0]))
			diverged = !step.Probe
			reports++
		}
		if reports == maxReports {
			t.Fatal("too many differences")
		}
		if step.Probe {
			m.Replace(before)
		}
	}
	t.Logf("%d entries, %d refused commands", len(steps), refused)
}

// explainStep shows the refusals that differ from the release's, or else the rows that were written.
func explainStep(t *testing.T, step recordedStep, o fsm.Outcome) string {
	entry, err := fsm.DecodeEntry(step.Entry.Data)
	must(t, err)

	var b strings.Builder
	var refusals []string
	for i, c := range entry.Commands {
		fmt.Fprintf(&b, "command: %s %.300s\n", c.Name, c.Body)
		if o.Errs[i] != nil {
			text, err := json.Marshal(o.Errs[i])
			must(t, err)
			refusals = append(refusals, string(text))
		}
	}

	if !slices.Equal(refusals, step.Errors) {
		fmt.Fprintf(&b, "refused now:  %.1000s\nrefused then: %.1000s", strings.Join(refusals, " "), strings.Join(step.Errors, " "))
		return b.String()
	}
	for _, c := range o.Changes {
		fmt.Fprintf(&b, "row: %s %.600s\n", c.Table, marshal(t, c.New()))
	}
	return b.String()
}
