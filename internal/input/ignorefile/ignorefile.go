// Package ignorefile reads .pacelineignore, which lists the files that are no part of a program.
package ignorefile

import (
	"errors"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

const (
	// Name is the file that lists, at the top of a directory, what an upload leaves out. No other ignore file is read: those of
	// Git and Docker usually list the build's output.
	Name          = ".pacelineignore"
	maxIgnoreFile = 64 << 10
)

// ignoreRule is one line of the ignore file, in the syntax of .gitignore. The libraries for that syntax bring a whole
// Git implementation, or read it as Docker does, where ".env" matches only at the top.
type ignoreRule struct {
	// segments are patterns of [path.Match], or "**" for any number of names.
	segments            []string
	isNegated, dirsOnly bool
}

// Rules are the lines of an ignore file.
type Rules []ignoreRule

var gitRule = ignoreRule{segments: []string{"**", ".git"}, dirsOnly: true}

// Read returns the rules of a directory. They always leave out the ignore file itself, and the directories called .git.
func Read(dir string) (Rules, error) {
	rules, err := ReadFile(filepath.Join(dir, Name))
	if err != nil {
		return nil, err
	}
	return append(rules, ignoreRule{segments: []string{Name}}, gitRule), nil
}

// ReadFile returns the rules of any file in this syntax; none if it does not exist. After an invalid line, it returns the
// valid rules beside the error.
func ReadFile(file string) (rules Rules, err error) {
	text, err := textfile.ReadFile(file, maxIgnoreFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	for k, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}

		rule, isValid := parseIgnoreRule(line)
		switch {
		case isValid:
			rules = append(rules, rule)
		case err == nil:
			err = fsm.Errorf(fsm.Invalid, "artifact", "", "has an invalid pattern in line %d of %s: %.200q", k+1, filepath.Base(file), line).
				WithHint(`write patterns as in .gitignore, with / between names, and \ before a [, * or ? that is part of a name`)
		}
	}
	return rules, err
}

func parseIgnoreRule(line string) (rule ignoreRule, isValid bool) {
	line, rule.isNegated = strings.CutPrefix(line, "!")
	line, rule.dirsOnly = strings.CutSuffix(line, "/")
	if !strings.Contains(line, "/") {
		line = "**/" + line
	}
	if strings.HasSuffix(line, "/**") { // all that is inside, but not the directory
		line += "/*"
	}

	line = strings.TrimPrefix(strings.TrimPrefix(line, "./"), "/")
	rule.segments = strings.Split(strings.ReplaceAll(line, "[!", "[^"), "/")
	for _, segment := range rule.segments {
		if _, err := path.Match(segment, ""); err != nil || segment == "" || segment == ".." || hasWindowsSeparator(segment) {
			return rule, false
		}
	}
	return rule, true
}

// hasWindowsSeparator reports whether a backslash escapes nothing special. Git would match nothing, and the secret
// that the line is meant for would be uploaded.
func hasWindowsSeparator(segment string) bool {
	for k := 0; k+1 < len(segment); k++ {
		if segment[k] != '\\' {
			continue
		}

		k++
		if !strings.ContainsRune(`\[]*?!# `, rune(segment[k])) {
			return true
		}
	}
	return false
}

// Excludes reports whether the last rule that matches an entry leaves it out.
func (rules Rules) Excludes(name string, isDir bool) bool {
	rule, isMatch := rules.last(name, isDir)
	return isMatch && !rule.isNegated
}

// Includes reports whether the last rule that matches an entry begins with an exclamation mark.
func (rules Rules) Includes(name string, isDir bool) bool {
	rule, _ := rules.last(name, isDir)
	return rule.isNegated
}

// Names reports whether a line such as !.env includes a file by its name. Patterns such as !* are passed over, because their
// author did not have this file in mind.
func (rules Rules) Names(name string) bool {
	names := strings.Split(name, "/")
	for _, rule := range slices.Backward(rules) {
		if rule.dirsOnly || !rule.matches(names) {
			continue
		}
		if !rule.isNegated || !hasWildcard(rule.segments[len(rule.segments)-1]) {
			return rule.isNegated
		}
	}
	return false
}

func hasWildcard(segment string) bool {
	for k := 0; k < len(segment); k++ {
		switch segment[k] {
		case '\\':
			k++
		case '*', '?', '[':
			return true
		}
	}
	return false
}

var escaper = strings.NewReplacer(`\`, `\\`, `[`, `\[`, `]`, `\]`, `*`, `\*`, `?`, `\?`)

// Escape returns the pattern that matches a name literally.
func Escape(name string) string { return escaper.Replace(name) }

// last returns the last rule that matches an entry.
func (rules Rules) last(name string, isDir bool) (_ ignoreRule, isMatch bool) {
	if len(rules) == 0 {
		return ignoreRule{}, false
	}

	names := strings.Split(name, "/")
	for _, rule := range slices.Backward(rules) {
		if (isDir || !rule.dirsOnly) && rule.matches(names) {
			return rule, true
		}
	}
	return ignoreRule{}, false
}

// ExcludesFile reports whether the rules leave out a file, or a directory above it.
func (rules Rules) ExcludesFile(name string) bool {
	for k, c := range name {
		if c == '/' && rules.Excludes(name[:k], true) {
			return true
		}
	}
	return rules.Excludes(name, false)
}

// matches goes back only to the last "**", so its time is bounded by the product of both lengths.
func (r ignoreRule) matches(names []string) bool {
	segment, name := 0, 0
	afterStars, resumeAt := -1, 0
	for name < len(names) {
		switch {
		case segment < len(r.segments) && r.segments[segment] == "**":
			segment++
			afterStars, resumeAt = segment, name
		case segment < len(r.segments) && matchesName(r.segments[segment], names[name]):
			segment++
			name++
		case afterStars >= 0:
			resumeAt++
			segment, name = afterStars, resumeAt
		default:
			return false
		}
	}
	return segment == len(r.segments)
}

func matchesName(pattern, name string) bool {
	isMatch, _ := path.Match(pattern, name) // the pattern was checked
	return isMatch
}
