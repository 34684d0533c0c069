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

// lazyPattern compiles a pattern at its first use, because a node needs none of these.
func lazyPattern(pattern string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
}

// passwordWords are the ends of the words that name a password, as in PGPASSWORD or API_KEY.
const passwordWords = `(?i)(PASS(WORD|WD|PHRASE|CODE)?|SECRET|TOKEN|KEY|_PWD?|SALT|CREDENTIAL)`

var (
	passwordHint = lazyPattern(`(?i)PASS|SECRET|TOKEN|KEY(\b|_)|_PW|SALT|CREDENTIAL`)
	passwordURL  = lazyPattern(`://[^/\s]*:[^/\s]+@`)
	// passwordField is a part of a connection string.
	passwordField = lazyPattern(`(?i)\b(password|pwd)=[^\s;&]`)

	passwordWord     = lazyPattern(passwordWords + `S?([^A-Z]|$)`)
	lastPasswordWord = lazyPattern(passwordWords + `$`)

	// settingName matches the names that have a password's word, but describe something else.
	settingName = lazyPattern(`(?i)(^|[_.-])(BYPASS|PROXY_PASS|(PUBLIC|PUBLISHABLE)_?KEY|FILE|PATH|DIR|URL|URI|ENDPOINT|HOST|NAME|USER|USERNAME|` +
		`ID|TYPE|MODE|METHOD|ALGORITHM|FORMAT|ENCRYPTION|POLICY|PREFIX|HEADER|ISSUER|AUDIENCE|PROVIDER|BACKEND|DRIVER|ENV|REGION|` +
		`TTL|TIMEOUT|LIFETIME|EXPIRY|EXPIRATION|EXPIRES(_IN)?)$`)
	// passwordDespiteEnding matches NAME=VALUE where the name only looks like a setting's: the secret ID of Vault's AppRole,
	// and the password of a user or a backend, which is longer than their usual names.
	passwordDespiteEnding = lazyPattern(`(?i)^[^=]*(SECRET_ID=|(PASSWORD|SECRET)_(USER|BACKEND)=\S{12})`)
	// switchOrPath does not match base64 that begins with a slash.
	switchOrPath = lazyPattern(`^((?i:true|false|yes|no|on|off|none|null)|[01]|\.?/[\w./-]*\.[a-z]{2,4}|/(run|etc|var)/[\w./-]+)$`)
	// quantity is a number, a duration or a size.
	quantity = lazyPattern(`^\d{1,9} ?[a-zA-Z]{0,2}$`)
	// numericPassword matches NAME=VALUE where a number is too long for a setting such as PASSWORD_MIN_LENGTH.
	numericPassword = lazyPattern(`(?i)^[^=]*PASSWORD[^=]*=\d{6}`)
)

// mayHoldPassword reports whether a variable or a command has any sign of a password. It decides about reviews, where a
// false alarm costs little.
func mayHoldPassword(name, value string) bool {
	return passwordHint().MatchString(name) || embedsPassword(value)
}

// embedsPassword reports whether a value is a URL or a connection string with a password.
func embedsPassword(value string) bool {
	return passwordURL().MatchString(value) || passwordField().MatchString(value)
}

// isPassword reports whether a variable holds a password, and is not only a setting such as TOKEN_TTL=3600. A false alarm
// would hide a common value from operators, and mask it wherever it appears in logs.
func isPassword(name, value string) bool {
	line := name + "=" + value

	switch {
	case embedsPassword(value):
		return true
	case !passwordWord().MatchString(name), switchOrPath().MatchString(value):
		return false
	case settingName().MatchString(name):
		return passwordDespiteEnding().MatchString(line)
	}
	return lastPasswordWord().MatchString(name) || numericPassword().MatchString(line) || !quantity().MatchString(value)
}

// minPassword is the length from which a value is looked for in other text. Shorter ones are there by chance.
const minPassword = 6

// passwordNames returns the variables for interpolation that may hold a password.
func (p *Project) passwordNames() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.variables)), func(name string) bool {
		return len(p.variables[name]) < minPassword || !mayHoldPassword(name, p.variables[name])
	})
}

// isPrivatePassword reports whether a service's variable holds a password that comes from an env file or the shell. One
// that stands in the Compose files is no secret to anybody who can read those.
func (p *Project) isPrivatePassword(name, value string) bool {
	isSupplied := p.variables[name] == value || p.supplied[value] || p.supplied[name+"="+value]
	if !isSupplied {
		return false
	}
	if isPassword(name, value) {
		return true
	}

	return slices.ContainsFunc(p.passwordNames(), func(other string) bool {
		return strings.Contains(value, p.variables[other]) && isPassword(other, p.variables[other])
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
