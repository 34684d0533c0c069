package fsm

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// maxExpanded bounds a value after its expansion, which could otherwise double with each variable.
const maxExpanded = 32 << 10

// referencePattern matches $$, $NAME, ${NAME} and ${NAME:url}, and a ${ that begins none of them.
var referencePattern = regexp.MustCompile(`\$(?:\$|([A-Za-z_]\w*)|\{([A-Za-z_][\w.-]*)(:url)?\}|\{)`)

// references lists the variables that a value would refer to if it were expanded.
func references(value string) (names []string) {
	for _, match := range referencePattern.FindAllStringSubmatch(value, -1) {
		if name := match[1] + match[2]; name != "" {
			names = append(names, name)
		}
	}
	return names
}

// ExpandVariables replaces the references in some variables of an environment. The values of all others are inserted
// as they are. Errors quote no value, and leave the environment unchanged.
func ExpandVariables(environment map[string]string, names []string) error {
	e := expansion{environment: environment, names: names, done: map[string]string{}, begun: map[string]bool{}}
	for _, name := range names {
		if _, err := e.valueOf(name); err != nil {
			return Errorf(Invalid, "", "", "%v", err)
		}
	}

	maps.Copy(environment, e.done)
	return nil
}

type expansion struct {
	environment map[string]string
	names       []string
	done        map[string]string
	begun       map[string]bool
}

func (e expansion) valueOf(name string) (string, error) {
	text, isSet := e.environment[name]
	value, isDone := e.done[name]
	switch {
	case !isSet:
		return "", fmt.Errorf("variable %.64s is not set", name)
	case !slices.Contains(e.names, name):
		return text, nil
	case isDone:
		return value, nil
	case e.begun[name]:
		return "", fmt.Errorf("variable %s refers to itself, directly or through others", name)
	}

	e.begun[name] = true
	value, err := e.expand(name, text)
	if err == nil {
		e.done[name] = value
	}
	return value, err
}

// expand returns the value of a variable from its text.
func (e expansion) expand(name, text string) (string, error) {
	var value strings.Builder
	for value.Len() <= maxExpanded {
		match := referencePattern.FindStringSubmatch(text)
		if match == nil {
			value.WriteString(text)
			break
		}

		part, err := e.resolve(name, match)
		if err != nil {
			return "", err
		}

		before, after, _ := strings.Cut(text, match[0])
		value.WriteString(before + part)
		text = after
	}

	if value.Len() > maxExpanded {
		return "", fmt.Errorf("variable %s would have more than %d bytes", name, maxExpanded)
	}
	return value.String(), nil
}

// resolve returns what a match of referencePattern in a variable stands for.
func (e expansion) resolve(name string, match []string) (string, error) {
	switch match[0] {
	case "$$":
		return "$", nil
	case "${":
		return "", fmt.Errorf("variable %s has a ${ that begins neither ${NAME} nor ${NAME:url}; write $$ for a dollar sign", name)
	}

	target := match[1] + match[2]
	if _, isSet := e.environment[target]; !isSet {
		return "", fmt.Errorf("variable %s refers to %.64s, which is no variable, secret or link of the template; write $$ for a dollar sign", name, target)
	}

	value, err := e.valueOf(target)
	if match[3] != "" {
		value = escapeForURL(value)
	}
	return value, err
}

// escapeForURL leaves only the characters that are valid in every part of a URL.
func escapeForURL(text string) string {
	const unreserved = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~"

	var escaped []byte
	for _, c := range []byte(text) {
		if strings.IndexByte(unreserved, c) >= 0 {
			escaped = append(escaped, c)
		} else {
			escaped = fmt.Appendf(escaped, "%%%02X", c)
		}
	}
	return string(escaped)
}

// validateExpand tries the expansion with empty values for what only the node knows.
func (t *Template) validateExpand(f *fieldErrors) {
	switch {
	case len(t.Expand) == 0:
		return
	case t.Driver == DriverWebhook:
		f.add("expand", "cannot be used with the webhook driver")
		return
	case len(t.Expand) > len(t.Environment):
		f.add("expand", "has more entries than the environment has variables")
		return
	case len(f.list) > 0: // the environment may be of any size
		return
	}

	known := map[string]string{}
	for _, name := range t.builtInVariables() {
		known[name] = ""
	}
	for _, as := range sortedKeys(t.Secrets) {
		if t.Secrets[as].InFile() {
			known["PACELINE_SECRETS"] = ""
		} else {
			known[as] = ""
		}
	}
	for _, l := range t.Links {
		for _, name := range l.Variables(&InternalListener{}) {
			known[name] = ""
		}
	}

	for _, name := range t.Expand {
		_, isSet := t.Environment[name]
		f.check(isSet, "expand", "has %.64q, which is not in the environment", name)
	}
	if len(f.list) > 0 {
		return
	}

	maps.Copy(known, t.Environment)
	if err := ExpandVariables(known, t.Expand); err != nil {
		f.add("expand", "fails: %s", asError(err).Message)
	}
}

// builtInVariables lists the variables that every instance and run of the template gets from its node.
func (t *Template) builtInVariables() []string {
	names := []string{"PACELINE_ADDRESS", "PACELINE_INSTANCE", "PACELINE_GROUP", "PACELINE_ZONE", "PACELINE_NODE"}
	add := func(isSet bool, more ...string) {
		if isSet {
			names = append(names, more...)
		}
	}

	isProcess := t.Driver == "process"
	add(!t.ContainerOrDefault().NoPortVariable, "PORT")
	add(isProcess, "HOME", "TMPDIR", "PACELINE_DIR")
	add(isProcess && t.Artifact != "", "PACELINE_ARTIFACT")
	add(isProcess && len(t.Volumes) > 0, "PACELINE_VOLUMES")
	return names
}

// checkNoReference refuses a reference to a variable that a link does not set after all.
func (t *Template) checkNoReference(f *fieldErrors, variable string) {
	_, isInEnvironment := t.Environment[variable]
	if _, isSecret := t.Secrets[variable]; isSecret || isInEnvironment {
		return
	}

	for _, name := range t.Expand {
		isUsed := slices.Contains(references(t.Environment[name]), variable)
		f.check(!isUsed, "expand", "fails: variable %s refers to %s, which a link to a TCP service does not set", name, variable)
	}
}
