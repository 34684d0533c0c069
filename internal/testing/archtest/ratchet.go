package archtest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// RatchetFile lists, below a tree's root, how many violations of each Ratchet rule a file
// has from before the rule. Each line is a rule, a path and a count.
const RatchetFile = "internal/testing/archtest/ratchet.txt"

// debt names one count of the ratchet.
type debt struct{ rule, path string }

// readRatchet reads the counts of a tree. Without the file, no violation is allowed.
func readRatchet(root string) (map[debt]int, error) {
	text, err := os.ReadFile(filepath.Join(root, RatchetFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	counts := map[debt]int{}
	for line := range strings.Lines(string(text)) {
		var d debt
		var count int
		if _, err := fmt.Sscan(line, &d.rule, &d.path, &count); err != nil {
			return nil, fmt.Errorf("%s: %q is not a rule, a path and a count", RatchetFile, line)
		}
		counts[d] = count
	}
	return counts, nil
}

// applyRatchet drops the violations of files that have no more than their count. A count
// that is too high is a violation itself: it would make room for a new one.
func (t *Tree) applyRatchet(r Rule, found []Violation) (left []Violation) {
	counts := countViolations(found)
	for _, v := range found {
		d := debt{v.Rule, v.Path}
		has, allowed := counts[d], t.ratchet[d]
		if has <= allowed {
			continue
		}
		if allowed > 0 {
			v.Message += fmt.Sprintf(" (the file has %d of these, and may keep %d)", has, allowed)
		}
		left = append(left, v)
	}

	for d, allowed := range t.ratchet {
		if d.rule == r.Name && counts[d] < allowed {
			message := fmt.Sprintf("the count fell from %d to %d; record that with: go test ./internal/testing/archtest -update", allowed, counts[d])
			left = append(left, Violation{Path: d.path, Rule: r.Name, Message: message})
		}
	}
	return left
}

// TightenRatchet lowers the counts of [RatchetFile] to what the files have. It never raises or adds one.
func (t *Tree) TightenRatchet() error {
	var found []Violation
	for _, r := range Rules() {
		if r.Ratchet {
			found = append(found, t.find(r)...)
		}
	}
	counts := countViolations(found)

	var lines []string
	for d, allowed := range t.ratchet {
		t.ratchet[d] = min(allowed, counts[d])
		if t.ratchet[d] > 0 {
			lines = append(lines, fmt.Sprintln(d.rule, d.path, t.ratchet[d]))
		}
	}
	slices.Sort(lines)
	return os.WriteFile(filepath.Join(t.Root, RatchetFile), []byte(strings.Join(lines, "")), 0o644)
}

func countViolations(found []Violation) map[debt]int {
	counts := map[debt]int{}
	for _, v := range found {
		counts[debt{v.Rule, v.Path}]++
	}
	return counts
}
