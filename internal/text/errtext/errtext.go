// Package errtext gives the errors of the replicated state the wording that users read.
//
// The state remembers the error of each request with an Idempotency-Key, and below feature level 12
// its text counts for the digest that nodes of different versions compare. So the texts of releases
// up to 0.3.0 are a stored format and can never change. catalog.txt maps them to the present wording,
// which the API and the CLI apply when they report an error. Later errors are reworded in place.
package errtext

import (
	_ "embed"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/pacelinehq/paceline/fsm"
)

//go:embed catalog.txt
var catalogText string

// verb matches a formatting verb of the catalog.
var verb = regexp.MustCompile(`%(?:\.\d+)?[dqsv%]`)

// arguments has the pattern of what each verb prints.
var arguments = map[byte]string{'d': `(-?\d+)`, 'q': `("(?:[^"\\]|\\.)*")`, 's': `(.*?)`, 'v': `(.*?)`, '%': `(%)`}

// entry is one line of the catalog.
type entry struct {
	stored *regexp.Regexp // with a group for each verb
	shown  string
}

// catalog is compiled at the first error, which many processes never see.
var catalog = sync.OnceValue(func() (entries []entry) {
	for line := range strings.SplitSeq(catalogText, "\n") {
		stored, shown, found := strings.Cut(line, " => ")
		if found && !strings.HasPrefix(line, "#") {
			entries = append(entries, entry{stored: patternOf(stored), shown: shown})
		}
	}
	return entries
})

// patternOf returns a pattern that matches exactly the texts which a format prints.
func patternOf(format string) *regexp.Regexp {
	verbs := verb.FindAllString(format, -1)
	var pattern strings.Builder
	for i, literal := range verb.Split(format, -1) {
		pattern.WriteString(regexp.QuoteMeta(literal))
		if i < len(verbs) {
			pattern.WriteString(arguments[verbs[i][len(verbs[i])-1]])
		}
	}
	return regexp.MustCompile("^" + pattern.String() + "$")
}

// Reword returns an error with its message, hint and field errors in the present wording. Texts
// that the catalog lacks stay as they are.
func Reword(e fsm.Error) fsm.Error {
	if e.Hint == "" {
		e.Hint = missingHint(&e)
	}

	e.Message = reword(e.Message)
	e.Hint = reword(e.Hint)
	if isCommandLine(&e) {
		e.Hint = commandLineHint
	}
	if isBareCommand(&e) && !strings.HasSuffix(e.Hint, nodeProgramHint) {
		e.Hint += nodeProgramHint
	}

	e.Fields = slices.Clone(e.Fields) // they may belong to a row of the state
	for i := range e.Fields {
		e.Fields[i].Message = reword(e.Fields[i].Message)
	}
	return e
}

// nodeProgramHint continues the hint that lists an artifact's programs.
const nodeProgramHint = "; for a program of the node, use an absolute path such as /bin/sh, if the node allows it"

// commandLineHint replaces that hint for a command with spaces.
const commandLineHint = "a command is one program, and is not split at spaces: put its arguments in args, or pass each with --arg" + nodeProgramHint

func isMissingProgram(e *fsm.Error) bool {
	return e.Noun == "command" && strings.HasPrefix(e.Message, "is not an executable in artifact ")
}

// isCommandLine reports whether an error is about a program with its arguments, such as python3 -m http.server.
func isCommandLine(e *fsm.Error) bool {
	return isMissingProgram(e) && strings.ContainsAny(e.Key, " \t")
}

// isBareCommand reports whether an error is about a name such as sh, which an artifact lacks and a node may have.
func isBareCommand(e *fsm.Error) bool {
	return isMissingProgram(e) && !strings.Contains(e.Key, "/")
}

// missingHint returns the remedy for an error that is stored without one, or "".
func missingHint(e *fsm.Error) string {
	if e.Noun == "secret" && strings.HasPrefix(e.Message, "is out of reach for token ") {
		return "a token's --groups also limit its secrets by name: create a token whose --groups include " + e.Key + ", or use a secret whose name they match"
	}
	return ""
}

func reword(text string) string {
	if shown, found := lookUp(text); found {
		return shown
	}

	// Some texts end in another one, as in "cannot be promoted: REASON".
	if before, reason, has := strings.Cut(text, ": "); has {
		if shown, found := lookUp(reason); found {
			return before + ": " + shown
		}
	}
	return text
}

func lookUp(text string) (shown string, found bool) {
	for _, e := range catalog() {
		match := e.stored.FindStringSubmatch(text)
		if match == nil {
			continue
		}

		return verb.ReplaceAllStringFunc(e.shown, func(string) string {
			match = match[1:]
			return match[0]
		}), true
	}
	return "", false
}

// Outcome returns the stored outcome of a rollout in the present wording.
func Outcome(stored string) string {
	if rest, found := strings.CutPrefix(stored, "taken back by "); found {
		return "rolled back by " + rest
	}
	return stored
}
