package cli

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/compose"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// localSecret is a secret that an apply creates.
type localSecret struct {
	name  string
	value []byte
}

// findSecrets reads the values of a project's secrets that the cluster lacks. It leaves the others alone: a value
// cannot be read back, and the file at hand may be one for development.
func (f *fileFlags) findSecrets(ctx context.Context, c *client.Client, project *compose.Project, secrets []compose.Secret, isRestricted bool) (notes []compose.Message, err error) {
	if len(secrets) == 0 {
		return nil, nil
	}
	existing, err := wholeList(ctx, c.ListSecrets, strong)
	if err != nil {
		return nil, err
	}

	for _, s := range secrets {
		note := compose.Message{Places: []compose.Place{s.Source}, Text: "apply creates the secret " + s.Name}
		if slices.ContainsFunc(existing.Items, func(other fsm.Secret) bool { return other.Name == s.Name }) {
			note.Text, note.Remedy = "the secret "+s.Name+" is NOT compared with yours, and keeps the value that it has", "to change it: "+setSecretCommand(s)
		} else if isRestricted {
			return nil, &usageError{text: s.Source.String() + ": only an admin can create the secret " + s.Name, hint: "with an admin's token: " + setSecretCommand(s)}
		} else {
			value, err := readSecret(project, s)
			if err != nil {
				return nil, err
			}
			f.secrets = append(f.secrets, localSecret{name: s.Name, value: value})
		}
		notes = append(notes, note)
	}
	return notes, nil
}

func readSecret(project *compose.Project, s compose.Secret) (value []byte, err error) {
	value = []byte(s.Value)
	if s.Path != "" {
		value, err = textfile.ReadValueFile(filepath.Join(project.Dir, filepath.FromSlash(s.Path)), fsm.MaxSecret)
	}
	if err == nil && len(value) > 0 {
		return value, nil
	}

	problem := usagef("%s: the secret %s is empty or not set", s.Source, s.Name)
	if err != nil {
		problem = usagef("%s: cannot read ./%s: %s", s.Source, s.Path, textfile.Reason(err))
	}
	problem.hint = "give it a value, or create it first: paceline secret set " + s.Name
	return nil, problem
}

func setSecretCommand(s compose.Secret) string {
	if s.Path == "" {
		return "printenv " + s.Variable + " | paceline secret set " + s.Name
	}
	return "paceline secret set " + s.Name + " < " + s.Path
}

// createSecrets creates the secrets that a plan has assumed. It fails if one has appeared since.
func createSecrets(ctx context.Context, c *client.Client, secrets []localSecret) error {
	for k, s := range secrets {
		if _, err := c.PutSecret(ctx, s.name, s.value, client.IfAbsent()); err != nil {
			dropSecrets(ctx, c, secrets[:k])
			return err
		}
	}
	return nil
}

// dropSecrets deletes the secrets of an apply that has failed, so that the next one reads their files again. A node
// refuses that if the apply has succeeded after all, because its templates use them.
func dropSecrets(ctx context.Context, c *client.Client, secrets []localSecret) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), healthTime) // also after Ctrl-C
	defer cancel()

	for _, s := range secrets {
		_ = c.DeleteSecret(ctx, s.name, client.Once())
	}
}
