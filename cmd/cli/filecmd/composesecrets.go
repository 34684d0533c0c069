package filecmd

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// secretValues reads the values of a project's secrets for its request. A secret that the cluster has may lack a local value,
// as it does in most pipelines; it then gets a note. Nothing is read unless the cluster accepts values.
func secretValues(
	ctx context.Context, c *client.Client, project *compose.Project, secrets []compose.Secret, isAccepted bool,
) (values map[string][]byte, notes []compose.Message, err error) {
	if len(secrets) == 0 {
		return nil, nil, nil
	}
	stored, err := command.AllPages(ctx, c.ListSecrets, command.Strong)
	if err != nil {
		return nil, nil, err
	}

	values = map[string][]byte{}
	for _, s := range secrets {
		var value []byte
		if isAccepted {
			value, err = readSecret(project, s)
		}

		exists := slices.ContainsFunc(stored, func(other fsm.Secret) bool { return other.Name == s.Name })
		isAbsent := err == nil || errors.Is(err, fs.ErrNotExist)
		switch {
		case err == nil && len(value) > 0:
			values[s.Name] = value
		case exists && isAbsent:
			notes = append(notes, noteKeptSecret(s, isAccepted))
		default:
			return nil, nil, errNoSecretValue(s, isAccepted, err)
		}
	}
	return values, notes, nil
}

// readSecret returns the value of a project's secret, from its file or its variable.
func readSecret(project *compose.Project, s compose.Secret) ([]byte, error) {
	if s.Path == "" {
		return []byte(s.Value), nil
	}
	return textfile.ReadValueFile(filepath.Join(project.Dir, filepath.FromSlash(s.Path)), fsm.MaxSecret)
}

const untilAccepted = "until the cluster is secured and every node is upgraded"

func noteKeptSecret(s compose.Secret, isAccepted bool) compose.Message {
	note := compose.Message{Places: []compose.Place{s.Source}, Text: "the secret " + s.Name + " keeps its value, because yours is missing or empty"}
	if !isAccepted {
		note.Text = "the secret " + s.Name + " is NOT compared with yours " + untilAccepted
		note.Remedy = "to change it: " + setSecretCommand(s)
	}
	return note
}

func errNoSecretValue(s compose.Secret, isAccepted bool, cause error) error {
	if !isAccepted {
		return &exit.UsageError{Text: s.Source.String() + ": apply cannot create the secret " + s.Name + " " + untilAccepted, Hint: "create it first: " + setSecretCommand(s)}
	}

	problem := exit.Usagef("%s: the secret %s is empty or not set", s.Source, s.Name)
	if cause != nil {
		problem = exit.Usagef("%s: cannot read ./%s: %s", s.Source, s.Path, textfile.Reason(cause))
	}
	problem.Hint = "give it a value, or create it first: paceline secret set " + s.Name
	return problem
}

func setSecretCommand(s compose.Secret) string {
	switch {
	case s.Service != "":
		return "paceline secret set " + s.Name + ", with the value of " + s.Variable + " in service " + s.Service
	case s.Path == "":
		return "printenv " + s.Variable + " | paceline secret set " + s.Name
	}
	return "paceline secret set " + s.Name + " < " + s.Path
}
