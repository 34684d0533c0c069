package spec

import (
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
)

// CommandFields are the fields that take a command, by kind. A template's command continues in its args.
var CommandFields = map[string][]string{
	fsm.KindTemplate: {"command", "container.entrypoint", "runFirst.command", "healthCheck.command", "trafficCheck.command", "catchUpCheck.command", "backup.dump", "backup.restore"},
	fsm.KindCron:     {"command"},
}

var (
	// shellOperator matches a word that joins commands or redirects a stream.
	shellOperator = regexp.MustCompile(`^(&&?|\|\|?|;|<|[12&]?>>?(&[12]|[A-Za-z./][\w./-]*)?)$`)
	// shellExpansion matches a word with $(COMMAND), or one of plain text and variables, unlike a script or a query.
	shellExpansion = regexp.MustCompile(`^[\w./=:@-]*(\$\(|(\$\{?[A-Z_][A-Z0-9_]*\}?[\w./:@-]*)+$)`)
	// shellVariable captures the name of a variable.
	shellVariable = regexp.MustCompile(`\$\{?([A-Z_][A-Z0-9_]*)`)

	// expandedByDrivers are the variables that arguments may use without a shell.
	expandedByDrivers = []string{"PORT", "PACELINE_VOLUMES"}
	shells            = []string{"sh", "ash", "bash", "dash", "ksh", "zsh"}
)

// ShellSyntaxIn returns the first word of a command that only a shell would understand; "" for none.
// The executable, words[0], may be empty.
func ShellSyntaxIn(words []string) string {
	if len(words) == 0 {
		return ""
	}
	if strings.ContainsAny(words[0], " \t\n") || command.Assignment.MatchString(words[0]) {
		return words[0]
	}

	namesShell := slices.ContainsFunc(words, func(w string) bool { return slices.Contains(shells, path.Base(w)) })
	mayBeForShell := words[0] == "" && len(words) > 1 && words[1] == "-c" // the executable comes from the image or the stored template
	hasScript := namesShell || mayBeForShell
	isFind := slices.Contains(words, "-exec") || slices.Contains(words, "-execdir") // these end with a semicolon
	for _, word := range words {
		if shellOperator.MatchString(word) && (word != ";" || !isFind) {
			return word
		}

		if !hasScript && needsExpansion(word) {
			return word
		}
	}
	return ""
}

// needsExpansion reports whether a word has a command or a variable that no driver expands.
func needsExpansion(word string) bool {
	if !shellExpansion.MatchString(word) {
		return false
	}

	staysUnexpanded := func(match []string) bool { return !slices.Contains(expandedByDrivers, match[1]) }
	return strings.Contains(word, "$(") || slices.ContainsFunc(shellVariable.FindAllStringSubmatch(word, -1), staysUnexpanded)
}

// WarnOfShellSyntax warns of a command that seems written for a shell. It is no error: any word can be a valid argument.
func WarnOfShellSyntax(out *output.Printer, subject string, words []string) {
	word := ShellSyntaxIn(words)
	if word == "" {
		return
	}

	if end := strings.IndexAny(word, "= \t\n"); end >= 0 && word == words[0] { // the rest may have a password
		word = word[:end+1] + "..."
	}
	out.Notef("warning: %s runs without a shell, so %.60q is used as it is; for shell syntax, run a script or sh -c 'COMMAND LINE'", subject, word)
}

// WarnOfCommands is [WarnOfShellSyntax] for each command in the description of a resource, or in a patch.
// It also notes variables that no shell will expand.
func WarnOfCommands(out *output.Printer, kind, name string, d Document) {
	if kind == fsm.KindTemplate {
		noteLiteralReferences(out, name, d)
	}
	if CommandFields[kind] == nil {
		return
	}

	// Encoding and decoding gives the lists and objects from flags and from files the same Go types.
	var fields map[string]any
	raw, err := d.JSON()
	if err != nil || json.Unmarshal(raw, &fields) != nil {
		return // the write that follows reports the error
	}

	for _, field := range CommandFields[kind] {
		words := wordsAt(fields, field)
		if kind == fsm.KindTemplate && field == "command" {
			words = append([]string{strings.Join(words, " ")}, wordsAt(fields, "args")...)
		}
		WarnOfShellSyntax(out, fmt.Sprintf("%s %s: %s", kind, name, field), words)
	}
}

// wordsAt returns the text, or the texts of the list, at a dotted path.
func wordsAt(fields map[string]any, field string) (words []string) {
	var value any = fields
	for name := range strings.SplitSeq(field, ".") {
		object, _ := value.(map[string]any)
		value = object[name]
	}

	switch value := value.(type) {
	case string:
		return []string{value}
	case []any:
		for _, word := range value {
			words = append(words, fmt.Sprint(word))
		}
	}
	return words
}

// LikelyReference matches ${NAME}, and $NAME in upper case. Passwords and hashes have other dollar signs.
var LikelyReference = regexp.MustCompile(`\$\{[A-Za-z_][^{}]*\}|\$[A-Z][A-Z0-9]*_[A-Z0-9_]+\b|(^|\W)\$[A-Z]{2,}\b`)

// literalReferences lists the variables of a template's description, or of a patch, that are not expanded but look as if
// they should be.
func literalReferences(d Document) (names []string) {
	var t struct {
		Environment map[string]any
		Expand      []string
	}
	raw, err := d.JSON()
	if err != nil || json.Unmarshal(raw, &t) != nil {
		return nil // the write that follows reports the error
	}

	// The process driver always replaces this one.
	withoutVolumes := strings.NewReplacer("${PACELINE_VOLUMES}", "", "$PACELINE_VOLUMES", "")
	for _, name := range slices.Sorted(maps.Keys(t.Environment)) {
		value, _ := t.Environment[name].(string)
		if LikelyReference.MatchString(withoutVolumes.Replace(value)) && !slices.Contains(t.Expand, name) {
			names = append(names, name)
		}
	}
	return names
}

// noteLiteralReferences notes each variable that seems to refer to another one but is not expanded. It prints no values, which may
// be passwords.
func noteLiteralReferences(out *output.Printer, template string, d Document) {
	for _, name := range literalReferences(d) {
		out.Notef("note: template %s: %s seems to refer to another variable, but is passed as it is; to replace references: --expand %[2]s, or list it under expand",
			template, name)
	}
}
