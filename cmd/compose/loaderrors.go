package compose

import (
	"cmp"
	"errors"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/compose-spec/compose-go/v2/template"
	"github.com/sirupsen/logrus"

	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// The library's errors have no lines, and may quote passwords.

func errReading(name string, err error) error {
	if mistake, isInFile := errors.AsType[*textfile.Error](err); isInFile {
		return refusal(Place{name, mistake.Line}, mistake.Remedy, "%s", mistake.Cause)
	}
	return refusal(Place{File: name}, "", "%v", err)
}

// lineIn returns the last line number that an error names, or 0.
func lineIn(err error) int {
	matches := regexp.MustCompile(`(?:\bline |\bL)(\d+)`).FindAllStringSubmatch(err.Error(), -1)
	if len(matches) == 0 {
		return 0
	}
	line, _ := strconv.Atoi(matches[len(matches)-1][1]) // one that is too large is none
	return line
}

func errSyntax(name string, err error) error {
	text := err.Error()
	if _, cause, found := strings.CutLast(text, ": "); found {
		text = cause
	}
	if strings.Contains(text, "anchor") { // it would quote a password that begins with *
		text = "an alias has no anchor"
	}
	return refusal(Place{name, lineIn(err)}, "check the indentation, and put values with special characters in quotes", "invalid YAML: %s", text)
}

func errEnvFile(name string, err error) error {
	if missing, isMissing := errors.AsType[*template.MissingRequiredError](err); isMissing {
		return errRequired(Place{File: name}, missing)
	}

	line := 0
	if m := regexp.MustCompile(`: line (\d+): `).FindString(err.Error()); m != "" {
		line = lineIn(errors.New(m))
	}
	return refusal(Place{name, line}, "write NAME=VALUE, and put a value with $ or quotes in single quotes", "is not a valid env file")
}

func errRequired(at Place, missing *template.MissingRequiredError) error {
	return refusal(at, "set it in .env or in the shell", "the variable %s is required: %s", missing.Variable, cmp.Or(missing.Reason, "it has no value"))
}

// errLibrary words an error of the library, at the line of the key that it names.
func (r *reader) errLibrary(err error) error {
	text := strings.ReplaceAll(err.Error(), r.project.Dir+string(filepath.Separator), "")
	at := cmp.Or(r.project.documents.at(pathIn(text)...), r.project.file)

	if m := regexp.MustCompile(`^failed to read (.*?): `).FindStringSubmatch(text); m != nil {
		return errEnvFile(m[1], err)
	}
	if missing, isMissing := errors.AsType[*template.MissingRequiredError](err); isMissing {
		return errRequired(at, missing)
	}
	if strings.Contains(text, "invalid interpolation format") {
		return refusal(at, "write $$ for a dollar sign, and ${NAME} for a variable", "a value has a $ that begins no variable")
	}

	text = regexp.MustCompile(`^validating .*?: |: invalid compose project$`).ReplaceAllString(text, "")
	for _, name := range r.project.passwordNames() {
		text = strings.ReplaceAll(text, r.variables[name], "${"+name+"}")
	}

	remedy := "`docker compose config` checks a file by the same rules"
	if len(r.project.unset) > 0 {
		remedy = "these variables are not set, so define them in .env: " + strings.Join(r.project.unset, ", ")
	}
	return refusal(at, remedy, "%s", strings.Join(strings.Fields(text), " "))
}

// pathIn returns the path of the key that a message names.
func pathIn(text string) (path []string) {
	if m := regexp.MustCompile(`\b(services|volumes|networks|secrets|configs|x-paceline)[.\[][\w.\[\]-]+`).FindString(text); m != "" {
		path = strings.FieldsFunc(m, func(r rune) bool { return strings.ContainsRune(".[]", r) })
	} else if m := regexp.MustCompile(`service "?([\w.-]+)`).FindStringSubmatch(text); m != nil {
		path = []string{"services", m[1]}
	}

	for k, part := range path {
		if _, err := strconv.Atoi(part); err == nil && k > 1 {
			path[k] = anyItem
		}
	}
	if m := regexp.MustCompile(`additional properties '([^']+)'`).FindStringSubmatch(text); m != nil {
		path = append(path, m[1])
	}
	return path
}

// libraryLog guards the process's logger, through which alone the library reports variables that are not set.
var libraryLog sync.Mutex

// unsetHook adds the names of those variables to a project.
type unsetHook struct{ project *Project }

func (unsetHook) Levels() []logrus.Level { return []logrus.Level{logrus.WarnLevel} }

func (h unsetHook) Fire(e *logrus.Entry) error {
	name, isUnset := strings.CutSuffix(e.Message, `" variable is not set. Defaulting to a blank string.`)
	if isUnset {
		names := append(h.project.unset, strings.TrimPrefix(name, `The "`))
		slices.Sort(names)
		h.project.unset = slices.Compact(names)
	}
	return nil
}

// listen takes over the library's log until release is called.
func (p *Project) listen() (release func()) {
	libraryLog.Lock()
	logrus.SetOutput(io.Discard)
	hooks := logrus.LevelHooks{}
	hooks.Add(unsetHook{p})
	earlier := logrus.StandardLogger().ReplaceHooks(hooks)

	return func() {
		logrus.StandardLogger().ReplaceHooks(earlier)
		libraryLog.Unlock()
	}
}
