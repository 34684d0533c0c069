// Package compat checks that what users wrote against a release keeps working: it extracts the
// public surface from a source tree, and compares it with the lists recorded from each release.
// Only its own tests use it. DESIGN.md says how to add a release or accept a difference.
package compat

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Lists names the lists of a surface. Each is one file of a release's directory.
var Lists = []string{"commands", "configuration", "environment", "events", "exit-codes", "http", "metrics", "output", "problem-codes"}

// Fact is one thing that a program may rely on, such as a flag of a command.
type Fact struct {
	List    string
	Subject string // such as "group create"
	Member  string // such as "--min"; it has no spaces
}

// String returns the fact as reports and accepted.txt have it.
func (f Fact) String() string { return f.List + ": " + f.Subject + ": " + f.Member }

// Surface is a set of facts.
type Surface map[Fact]bool

func (s Surface) add(list, subject string, members ...string) {
	for _, member := range members {
		s[Fact{list, subject, member}] = true
	}
}

// Missing returns the facts of s that a later surface lacks, sorted.
func (s Surface) Missing(later Surface) []string {
	var missing []string
	for f := range s {
		if !later[f] {
			missing = append(missing, f.String())
		}
	}
	slices.Sort(missing)
	return missing
}

// Write stores each list in a file of dir, with a line "subject: member member" for each subject.
func (s Surface) Write(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}

	for _, list := range Lists {
		members := map[string][]string{}
		for f := range s {
			if f.List == list {
				members[f.Subject] = append(members[f.Subject], f.Member)
			}
		}

		var text strings.Builder
		text.WriteString("# Recorded from the release by TestRecord. Do not edit.\n")
		for _, subject := range slices.Sorted(maps.Keys(members)) {
			slices.Sort(members[subject])
			fmt.Fprintf(&text, "%s: %s\n", subject, strings.Join(members[subject], " "))
		}
		if err := os.WriteFile(filepath.Join(dir, list+".txt"), []byte(text.String()), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// Read reads what [Surface.Write] has stored. An empty list is an error, because it guards nothing.
func Read(dir string) (Surface, error) {
	s := Surface{}
	for _, list := range Lists {
		file := filepath.Join(dir, list+".txt")
		lines, err := readLines(file)
		if err != nil {
			return nil, err
		}
		if len(lines) == 0 {
			return nil, fmt.Errorf("%s is empty", file)
		}

		for _, line := range lines {
			subject, members, ok := strings.Cut(line, ": ")
			if !ok {
				return nil, fmt.Errorf("%s: want \"subject: members\", got %q", file, line)
			}
			s.add(list, subject, strings.Fields(members)...)
		}
	}
	return s, nil
}

// ReadAccepted reads a file of accepted differences, one a line. A missing file has none.
func ReadAccepted(file string) ([]string, error) {
	lines, err := readLines(file)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	return lines, err
}

// readLines returns the lines of a file that are neither empty nor comments.
func readLines(file string) ([]string, error) {
	raw, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}

	var lines []string
	for line := range strings.Lines(string(raw)) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "#") {
			lines = append(lines, line)
		}
	}
	return lines, nil
}

// Judge returns a line for each difference that is not accepted, and for each accepted one
// that does not exist, so that the accepted list can neither hide a break nor outlive one.
func Judge(differences, accepted []string) []string {
	var problems []string
	for _, d := range differences {
		if !slices.Contains(accepted, d) {
			problems = append(problems, "broken: "+d)
		}
	}
	for _, a := range accepted {
		if !slices.Contains(differences, a) {
			problems = append(problems, "accepted, but no longer different: "+a)
		}
	}
	return problems
}
