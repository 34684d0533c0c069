package source

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/dotenv"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/scaling/instance/redact"
)

const (
	// envFile has the values of the secrets, beside the settings.
	envFile = ".env"
	// secretsDir has a program's secret files, in its scratch directory. No group has this name.
	secretsDir = "_secrets"
)

// readEnvFile reads the values for the template's secrets. Without secrets, the file may have any syntax.
func (p *project) readEnvFile() error {
	if p.settings == "" {
		return nil
	}

	path := filepath.Join(filepath.Dir(p.settings), envFile)
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() { // a virtualenv may have this name
		return nil
	}

	text, err := textfile.ReadValueFile(path, dotenv.MaxSize)
	if err == nil {
		p.env, err = dotenv.Read(bytes.NewReader(text), path)
	}
	if len(p.template.Secrets) == 0 {
		return nil
	}
	return err
}

// envNameOf returns the name under which a secret's value is looked up. That of a file need not suit a variable, so its secret's counts.
func envNameOf(name string, use fsm.SecretUse) string {
	if !use.InFile() {
		return name
	}

	name = strings.ToUpper(strings.ReplaceAll(use.Secret, "-", "_"))
	if strings.IndexFunc(name, unicode.IsDigit) == 0 {
		return "_" + name
	}
	return name
}

// lookUp returns a value from .env, or else from the developer's shell.
func (p *project) lookUp(name string) (value string, isSet bool) {
	value, isSet = p.env[name]
	if isSet || strings.HasPrefix(name, "PACELINE_") { // the shell's may lead to another cluster
		return value, isSet
	}
	return os.LookupEnv(name)
}

// masker returns one for the values of the template's secrets.
func (p *project) masker() *redact.Masker {
	var values [][]byte
	for name, use := range p.template.Secrets {
		if value, _ := p.lookUp(envNameOf(name, use)); value != "" {
			values = append(values, []byte(value))
		}
	}
	return redact.New(values...)
}

// secretNotes returns what the developer should know about the secrets. It names no value.
func (p *project) secretNotes() (notes []string) {
	var missing []string
	undeclared := maps.Clone(p.env)
	for name, use := range p.template.Secrets {
		name = envNameOf(name, use)
		delete(undeclared, name)
		if _, isSet := p.lookUp(name); !isSet {
			missing = append(missing, name)
		}
	}

	if len(missing) > 0 {
		slices.Sort(missing)
		notes = append(notes, "no value is set for "+abridge(missing)+"; add NAME=VALUE to "+envFile+" beside "+settingsFile)
	}
	if len(undeclared) > 0 && len(p.groups) == 1 { // another group may declare them
		names := abridge(slices.Sorted(maps.Keys(undeclared)))
		notes = append(notes, "dev does not pass on "+names+" from "+envFile+"; declare each in the template, as in secrets: {NAME: {secret: my-secret}}")
	}
	return notes
}

// provideSecrets writes the secret files to a directory, in place of earlier ones, and returns the variables for all secrets.
func (p *project) provideSecrets(dir string) (map[string]string, error) {
	if err := os.RemoveAll(dir); err != nil {
		return nil, err
	}

	variables := map[string]string{}
	for name, use := range p.template.Secrets {
		value, isSet := p.lookUp(envNameOf(name, use))
		switch {
		case !isSet:
		case use.InFile():
			variables["PACELINE_SECRETS"] = dir
			if err := writeSecret(dir, name, value); err != nil {
				return nil, err
			}
		default:
			variables[name] = value
		}
	}
	return variables, nil
}

func writeSecret(dir, name, value string) error {
	if !filepath.IsLocal(name) || filepath.Base(name) != name {
		return exit.Usagef("%s: secret %q must be a file's name, without a directory", settingsFile, name)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, name), []byte(value), 0o400) //archtest:ok the file ends with its program
}
