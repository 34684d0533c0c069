package templatecmd

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

func secretView(out *output.Printer) output.View[fsm.Secret] {
	return output.NewView([]output.Column[fsm.Secret]{
		{Title: "SECRET", Cell: func(s *fsm.Secret) string { return s.Name }},
		{Title: "VERSION", Cell: func(s *fsm.Secret) string { return strconv.Itoa(s.Version) }},
		{Title: "BY", Cell: func(s *fsm.Secret) string { return output.Dash(s.UpdatedBy) }},
		{Title: "AGE", Cell: func(s *fsm.Secret) string { return out.Age(s.UpdatedAt) }},
	})
}

// SecretCommand makes `paceline secret`.
func SecretCommand(env *command.Env) *cobra.Command {
	set := secretWriteVerb(env, "set", "Set a secret from standard input; instances that use it are replaced one by one")
	create := secretWriteVerb(env, "create", "Set a secret that does not exist yet")
	update := secretWriteVerb(env, "update", "Set a secret that exists")
	get := command.GetListed(env, "secret", "get NAME", "Show a secret's version and author, without its value", "paceline secret get shop-db",
		secretView(env.Out), (*client.Client).ListSecrets)

	return command.Noun("secret", "Manage secrets for instances, certificates and notifiers",
		env.Complete(set, command.SecretNames), create, env.Complete(update, command.SecretNames), secretList(env), get, env.Complete(secretDelete(env), command.SecretNames))
}

// secretCondition returns the precondition of create or update. It also checks the precondition itself, so that the command fails
// before the user types a value.
func secretCondition(ctx context.Context, out *output.Printer, c *client.Client, verb, name string) ([]client.Option, error) {
	if verb == "set" {
		return nil, nil
	}

	_, err := command.FindListed(ctx, c, "secret", name, secretView(out), (*client.Client).ListSecrets)
	switch {
	case verb == "update":
		return []client.Option{client.WithHeader("If-Match", "*")}, err
	case err == nil:
		return nil, fsm.Errorf(fsm.Conflict, "secret", name, "already exists").WithHint("to change it: paceline secret update %s", name)
	}
	return []client.Option{client.IfAbsent()}, command.IgnoreNotFound(err)
}

// secretWriteVerb makes set, create or update.
func secretWriteVerb(env *command.Env, verb, short string) *cobra.Command {
	example := "paceline secret " + verb + " shop-db"
	return env.Verb(verb+" NAME", short, example+" < password-file\n"+example+"      # prompts for the value", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			opts, err := secretCondition(ctx, env.Out, c, verb, args[0])
			if err != nil {
				return err
			}
			value, err := secretValue(env, args[0])
			if err != nil {
				return err
			}
			var meta client.Meta
			s, err := c.PutSecret(ctx, args[0], value, append(opts, client.Capture(&meta))...)
			if err != nil {
				return err
			}
			if meta.Warning != "" {
				env.Out.Warn([]string{meta.Warning})
			}

			if s.Version > 1 && holdsCertificate(ctx, c, s.Name, value) {
				return env.Out.Say("secret %s saved as version %d; the nodes switch to its certificate without a restart: paceline certificate list", s.Name, s.Version)
			}
			if s.Version > 1 && mayRollOut(ctx, c, s.Name) {
				return env.Out.Say("secret %s saved as version %d; groups that use it are updated by a rollout: paceline rollout list", s.Name, s.Version)
			}
			return env.Out.Say("secret %s saved as version %d", s.Name, s.Version)
		})
}

// holdsCertificate reports whether a service takes its certificate from a secret. The result only selects a message, so an error
// counts as false.
func holdsCertificate(ctx context.Context, c *client.Client, name string, value []byte) bool {
	if !bytes.Contains(value, []byte("CERTIFICATE")) {
		return false
	}
	l, err := command.AllPages(ctx, c.ListCertificates)
	return err == nil && slices.ContainsFunc(l, func(cert client.Certificate) bool { return cert.Secret == name })
}

// mayRollOut reports whether a new value of a secret may start a rollout. The result only selects a message, so it is true when in
// doubt: after an error, or for a group that runs an older version of its template.
func mayRollOut(ctx context.Context, c *client.Client, secret string) bool {
	groups, err := c.ListGroups(ctx, client.WithLimit(command.MaxPage))
	if err != nil || groups.Next != "" {
		return true
	}
	templates, err := c.ListTemplates(ctx, client.WithLimit(command.MaxPage))
	if err != nil {
		return true
	}

	withoutSecret := map[fsm.Release]bool{}
	for _, t := range templates.Items {
		uses := slices.Collect(maps.Values(t.Secrets))
		usesSecret := slices.ContainsFunc(uses, func(u fsm.SecretUse) bool { return u.Secret == secret })
		withoutSecret[fsm.Release{Template: t.Name, Version: t.Version}] = !usesSecret
	}
	return slices.ContainsFunc(groups.Items, func(g client.GroupItem) bool {
		return !withoutSecret[fsm.Release{Template: g.Template, Version: g.Version}]
	})
}

// secretValue reads a secret's value from standard input, byte for byte. On a terminal, it prompts for one line.
func secretValue(env *command.Env, name string) ([]byte, error) {
	if env.In.CanPrompt() {
		line, err := env.In.AskSecret("value of " + name + ": ")
		if line != strings.TrimSpace(line) {
			env.Out.Notef("warning: the value begins or ends with white space, which instances receive as part of it")
		}
		return []byte(line), err
	}
	b, err := textfile.ReadValue(env.In.Stdin, command.InputName("-"), fsm.MaxSecret)
	if err == nil && len(b) == 0 {
		return nil, exit.Usagef("no value provided; usage: paceline secret set %s < FILE", name)
	}

	switch {
	case textfile.IsUTF16(b):
		env.Out.NoteLines("warning: the value looks like UTF-16, which cannot be passed as a variable; if it is text, save it as UTF-8 and set the secret again")
	case textfile.HasBOM(b):
		env.Out.Notef("warning: the value begins with a byte order mark, which instances receive as part of it; if it is text, save it as UTF-8 without one")
	}
	return b, err
}

func secretList(env *command.Env) *cobra.Command {
	return command.ListAll(env, "list", "List secrets, without their values", "paceline secret list",
		secretView(env.Out), (*client.Client).ListSecrets)
}

func secretDelete(env *command.Env) *cobra.Command {
	return env.Verb("delete SECRET", "Delete a secret that no template, service or notifier uses", "paceline secret delete shop-db", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			var meta client.Meta
			if err := c.DeleteSecret(ctx, args[0], client.Capture(&meta)); err != nil {
				return err
			}
			if meta.Warning != "" {
				env.Out.Warn([]string{meta.Warning})
			}
			return env.Out.Say("secret %s deleted", args[0])
		})
}
