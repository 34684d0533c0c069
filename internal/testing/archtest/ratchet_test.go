package archtest_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/archtest"
)

// TestRatchet starts from a file that may keep two violations.
func TestRatchet(t *testing.T) {
	const counts = "mixed-operators a/old.go 2\n"
	rules := archtest.Rules()
	rule := rules[slices.IndexFunc(rules, func(r archtest.Rule) bool { return r.Name == "mixed-operators" })]
	source := func(n int) string { return "package a\n" + strings.Repeat("var _ = a || b && c\n", n) }

	cases := []struct {
		name                        string
		old, fresh                  int // violations in old.go and new.go
		reports, reportsAfterUpdate int
		countsAfterUpdate           string
	}{
		{"unchanged", 2, 0, 0, 0, counts},
		{"one more", 3, 0, 3, 3, counts},
		{"one in another file", 2, 1, 1, 1, counts},
		{"one moved to another file", 1, 1, 2, 1, "mixed-operators a/old.go 1\n"},
		{"one fewer", 1, 0, 1, 0, "mixed-operators a/old.go 1\n"},
		{"none left", 0, 0, 1, 0, ""},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			root := t.TempDir()
			write(t, root, archtest.RatchetFile, counts)
			write(t, root, "a/old.go", source(c.old))
			write(t, root, "a/new.go", source(c.fresh))

			tree := load(t, root)
			if vs := tree.CheckRule(rule); len(vs) != c.reports {
				t.Errorf("want %d reports, got:\n%s", c.reports, join(vs))
			}

			if err := tree.TightenRatchet(); err != nil {
				t.Fatal(err)
			}
			if vs := load(t, root).CheckRule(rule); len(vs) != c.reportsAfterUpdate {
				t.Errorf("after the update, want %d reports, got:\n%s", c.reportsAfterUpdate, join(vs))
			}
			got, err := os.ReadFile(filepath.Join(root, archtest.RatchetFile))
			if err != nil || string(got) != c.countsAfterUpdate {
				t.Errorf("after the update, the counts are %q, %v; want %q", got, err, c.countsAfterUpdate)
			}
		})
	}
}

func TestBrokenRatchetFile(t *testing.T) {
	root := t.TempDir()
	write(t, root, archtest.RatchetFile, "<<<<<<< HEAD\n")
	if _, err := archtest.Load(root); err == nil {
		t.Error("a ratchet file with a conflict marker was accepted")
	}
}
