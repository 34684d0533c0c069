package app_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	comment    = regexp.MustCompile(`(?m)\s*(^| )# .*$`)
	shellBlock = regexp.MustCompile("(?s)```sh\n.*?```")
	link       = regexp.MustCompile(`\]\((\S+?)\)`)
)

// The Chinese README has the same commands and leads to the same pages.
func TestReadmesSayTheSame(t *testing.T) {
	facts := func(file string) (list []string) {
		raw, err := os.ReadFile(filepath.Join(repository, file))
		if err != nil {
			t.Fatal(err)
		}
		for i, text := range strings.Split(string(raw), "```") {
			if i%2 == 1 {
				list = append(list, strings.Split(comment.ReplaceAllString(text, ""), "\n")...)
				continue
			}
			for _, m := range link.FindAllStringSubmatch(text, -1) {
				if !strings.HasPrefix(m[1], "README") { // the other one
					list = append(list, m[1])
				}
			}
		}
		return list
	}
	english, chinese := facts("README.md"), facts("README.zh-CN.md")
	for i, want := range english {
		if i >= len(chinese) || chinese[i] != want {
			t.Fatalf("%q is missing in README.zh-CN.md, where it has %q", want, chinese[i:min(i+1, len(chinese))])
		}
	}
	if !slices.Equal(english, chinese) {
		t.Errorf("only README.zh-CN.md has %q", chinese[len(english):])
	}
}

// By default, an interactive zsh reads a # as an argument.
func TestReadmeCommandsHaveNoComments(t *testing.T) {
	for _, file := range []string{"README.md", "README.zh-CN.md"} {
		raw, err := os.ReadFile(filepath.Join(repository, file))
		if err != nil {
			t.Fatal(err)
		}

		blocks := shellBlock.FindAllString(string(raw), -1)
		if len(blocks) == 0 {
			t.Errorf("%s has no commands", file)
		}
		if found := comment.FindString(strings.Join(blocks, "\n")); found != "" {
			t.Errorf("%s: move the comment %q out of its block", file, found)
		}
	}
}

// The README's two commands differ from those that TestClusterOverSSH types only in their machines and their host.
func TestReadmeShowsTheTestedWayToHTTPS(t *testing.T) {
	read := func(path string) string {
		raw, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(raw)
	}

	_, section, _ := strings.Cut(read(filepath.Join(repository, "README.md")), "\n## From empty servers to HTTPS\n")
	commands := regexp.MustCompile(`(?m)^paceline .*`).FindAllString(shellBlock.FindString(section), -1)
	if len(commands) != 2 {
		t.Fatalf("the README has the commands %q, want two", commands)
	}

	var source strings.Builder
	for _, file := range matching(t, repository, "e2e/apps/cluster*_test.go") {
		source.WriteString(read(file))
	}

	operands := regexp.MustCompile(`( root@\S+| \S+\.example\.com)+$`)
	for _, command := range commands {
		// The test appends its own operands to a string that ends here.
		if start := operands.ReplaceAllString(command, ""); !strings.Contains(source.String(), start+` "`) {
			t.Errorf("no test of a cluster over SSH types %q", start)
		}
	}
}
