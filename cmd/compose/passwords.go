package compose

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// The patterns are compiled at their first use, because a node needs neither.
var (
	passwordName = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(?i)PASS|SECRET|TOKEN|KEY(\b|_)|_PW|SALT|CREDENTIAL`)
	})
	passwordURL = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`://[^/\s]*:[^/\s]+@`) })
)

// isPassword reports whether a variable seems to hold a password, by its name or as a part of a URL.
func isPassword(name, value string) bool {
	return passwordName().MatchString(name) || passwordURL().MatchString(value)
}

// isPasswordSetting reports whether a variable is only about a password: the path of its file, or a switch.
func isPasswordSetting(name, value string) bool {
	isPath := strings.HasSuffix(name, "_FILE") && !passwordURL().MatchString(value)
	return isPath || slices.Contains([]string{"true", "false", "yes", "no"}, strings.ToLower(value))
}

// minPassword is the length from which a value is looked for in other text. Shorter ones are there by chance.
const minPassword = 6

// passwordNames returns the variables for interpolation that seem to hold a password.
func (p *Project) passwordNames() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.variables)), func(name string) bool {
		return len(p.variables[name]) < minPassword || !isPassword(name, p.variables[name])
	})
}

// isPrivatePassword reports whether a service's variable holds a password that comes from an env file or the shell. One
// that stands in the Compose files is no secret to anybody who can read those.
func (p *Project) isPrivatePassword(name, value string) bool {
	isSupplied := p.variables[name] == value || p.supplied[value] || p.supplied[name+"="+value]
	if !isSupplied {
		return false
	}
	if isPassword(name, value) && !isPasswordSetting(name, value) {
		return true
	}

	return slices.ContainsFunc(p.passwordNames(), func(other string) bool {
		return strings.Contains(value, p.variables[other]) && !isPasswordSetting(other, p.variables[other])
	})
}

// movePasswords turns the passwords in the fields of a service's template into secrets. A variable that is a secret in the
// cluster stays one, wherever its value comes from this time.
func (t *translation) movePasswords(s *service, template fields) {
	var plain fsm.Template
	if template.decode(&plain) != nil || plain.Validate() != nil { // it is refused later
		return
	}

	s.passwords = map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(plain.Environment)) {
		value := plain.Environment[name]
		switch isSecret := t.runningTemplate(s).HasSecretVariable(name); {
		case value == "":
		case !isSecret && !t.isPrivatePassword(name, value):
		case !isSecret && t.facts.KeepsPlainPasswords:
			t.explain(t.file, "passwords are stored in plain text until the cluster is secured and every node is upgraded")
		default:
			t.movePassword(s, template, name, value)
		}
	}

	if len(s.passwords) > 0 && len(template.object("environment")) == 0 {
		delete(template, "environment")
	}
}

// movePassword turns one variable into a secret, unless that would make the template invalid.
func (t *translation) movePassword(s *service, template fields, name, value string) {
	secret := Secret{Name: fsm.VariableSecretName(s.template.Name, name), Source: t.at(s, "environment"), Service: s.Name, Variable: name, Value: value}
	if strings.HasSuffix(value, "\n") { // a node removes one final line end
		secret.Value += "\n"
	}

	move := map[string]any{
		"environment": map[string]any{name: nil},
		"secrets":     map[string]any{name: map[string]any{"secret": secret.Name}},
	}
	var trial fields
	var moved fsm.Template
	_ = template.decode(&trial) // the caller has decoded it
	if fields(client.MergePatch(trial, move)).decode(&moved) != nil || moved.Validate() != nil {
		t.warn(secret.Source, "the variable %s of service %s stays readable to operators, because it is in expand, or the service has too many secrets", name, s.Name)
		return
	}

	client.MergePatch(template, move)
	s.passwords[name] = value
	t.result.Secrets = append(t.result.Secrets, secret)
}
