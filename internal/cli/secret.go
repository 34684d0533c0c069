package cli

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/charmbracelet/x/term"
	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

func secretView(a *app) view[fsm.Secret] {
	return view[fsm.Secret]{
		name: func(s *fsm.Secret) string { return s.Name },
		columns: []column[fsm.Secret]{
			{title: "SECRET", cell: func(s *fsm.Secret) string { return s.Name }},
			{title: "VERSION", cell: func(s *fsm.Secret) string { return strconv.Itoa(s.Version) }},
			{title: "BY", cell: func(s *fsm.Secret) string { return dash(s.UpdatedBy) }},
			{title: "AGE", cell: func(s *fsm.Secret) string { return a.age(s.UpdatedAt) }},
		},
	}
}

func secretCommand(a *app) *cobra.Command {
	set := secretWriter(a, "set", "Set a secret from standard input; instances that use it are replaced one by one")
	create := secretWriter(a, "create", "Set a secret that does not exist yet")
	update := secretWriter(a, "update", "Set a secret that exists")
	get := getListed(a, "secret", "get NAME", "Show a secret's version and author, without its value", "paceline secret get shop-db",
		secretView(a), (*client.Client).ListSecrets)

	return noun("secret", "Manage secrets for instances, certificates and notifiers",
		a.live(set, secretNames), create, a.live(update, secretNames), secretList(a), get, a.live(secretDelete(a), secretNames))
}

// secretCondition returns the options with which a verb writes a secret. It also checks them itself: before the user
// types a value, and because nodes of earlier releases ignore them.
func (a *app) secretCondition(ctx context.Context, c *client.Client, verb, name string) ([]client.Option, error) {
	if verb == "set" {
		return nil, nil
	}

	_, err := findListed(ctx, c, "secret", name, secretView(a), (*client.Client).ListSecrets)
	switch {
	case verb == "update":
		return []client.Option{client.WithHeader("If-Match", "*")}, err
	case err == nil:
		return nil, fsm.Errorf(fsm.Conflict, "secret", name, "already exists").WithHint("to change it: paceline secret update %s", name)
	}
	return []client.Option{client.IfAbsent()}, ignoreNotFound(err)
}

// secretWriter makes set, create or update.
func secretWriter(a *app, verb, short string) *cobra.Command {
	example := "paceline secret " + verb + " shop-db"
	return a.verb(verb+" NAME", short, example+" < password-file\n"+example+"      # prompts for the value", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			opts, err := a.secretCondition(ctx, c, verb, args[0])
			if err != nil {
				return err
			}
			value, err := a.secretValue(args[0])
			if err != nil {
				return err
			}
			var meta client.Meta
			s, err := c.PutSecret(ctx, args[0], value, append(opts, client.Capture(&meta))...)
			if err != nil {
				return err
			}
			if meta.Warning != "" {
				a.printWarnings([]string{meta.Warning})
			}

			if s.Version > 1 && holdsCertificate(ctx, c, s.Name, value) {
				return a.said("secret %s saved as version %d; the nodes switch to its certificate without a restart: paceline certificate list", s.Name, s.Version)
			}
			if s.Version > 1 && mayRollOut(ctx, c, s.Name) {
				return a.said("secret %s saved as version %d; groups that use it are updated by a rollout: paceline rollout list", s.Name, s.Version)
			}
			return a.said("secret %s saved as version %d", s.Name, s.Version)
		})
}

// holdsCertificate reports whether a service has its certificate in a secret. It only chooses a message, so errors count as no.
func holdsCertificate(ctx context.Context, c *client.Client, name string, value []byte) bool {
	if !bytes.Contains(value, []byte("CERTIFICATE")) {
		return false
	}
	l, err := wholeList(ctx, c.ListCertificates)
	return err == nil && slices.ContainsFunc(l.Items, func(cert client.Certificate) bool { return cert.Secret == name })
}

// mayRollOut reports whether a new value of a secret may start a rollout. It only chooses a message, so what two
// listings cannot decide counts as yes.
func mayRollOut(ctx context.Context, c *client.Client, secret string) bool {
	groups, err := c.ListGroups(ctx, client.WithLimit(maxPage))
	if err != nil || groups.Next != "" {
		return true
	}
	templates, err := c.ListTemplates(ctx, client.WithLimit(maxPage))
	if err != nil {
		return true
	}

	withoutSecret := map[fsm.Release]bool{}
	for _, t := range templates.Items {
		uses := slices.Collect(maps.Values(t.Secrets))
		isGiven := slices.ContainsFunc(uses, func(u fsm.SecretUse) bool { return u.Secret == secret })
		withoutSecret[fsm.Release{Template: t.Name, Version: t.Version}] = !isGiven
	}
	return slices.ContainsFunc(groups.Items, func(g client.GroupItem) bool {
		return !withoutSecret[fsm.Release{Template: g.Template, Version: g.Version}]
	})
}

// secretValue reads a value as it is, or asks a person for a line.
func (a *app) secretValue(name string) ([]byte, error) {
	if f, is := a.In.(*os.File); is && term.IsTerminal(f.Fd()) {
		line, err := a.ask("value of " + name + ": ")
		if line != strings.TrimSpace(line) {
			_, _ = fmt.Fprintln(a.Err, "warning: the value begins or ends with white space, which instances receive as part of it")
		}
		return []byte(line), err
	}
	b, err := textfile.ReadValue(a.In, nameOfInput("-"), fsm.MaxSecret)
	if err == nil && len(b) == 0 {
		return nil, usagef("no value provided; usage: paceline secret set %s < FILE", name)
	}

	switch {
	case textfile.IsUTF16(b):
		a.notef("warning: the value looks like UTF-16, which cannot be passed as a variable; if it is text, save it as UTF-8 and set the secret again")
	case textfile.HasBOM(b):
		_, _ = fmt.Fprintln(a.Err, "warning: the value begins with a byte order mark, which instances receive as part of it; if it is text, save it as UTF-8 without one")
	}
	return b, err
}

func secretList(a *app) *cobra.Command {
	return listAll(a, "list", "List secrets, without their values", "paceline secret list",
		secretView(a), (*client.Client).ListSecrets)
}

func secretDelete(a *app) *cobra.Command {
	return a.verb("delete SECRET", "Delete a secret that no template, service or notifier uses", "paceline secret delete shop-db", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.DeleteSecret(ctx, args[0]); err != nil {
				return err
			}
			return a.said("secret %s deleted", args[0])
		})
}

// secretUses reads --secret and --secret-file of a template.
func secretUses(c *cobra.Command) (any, error) {
	uses := map[string]any{}
	for flag, as := range map[string]string{"secret": fsm.SecretAsVariable, "secret-file": fsm.SecretAsFile} {
		list, err := c.Flags().GetStringArray(flag)
		if err != nil {
			return nil, err
		}
		for _, kv := range list {
			name, secret, ok := strings.Cut(kv, "=")
			if !ok {
				return nil, fmt.Errorf("--%s must be NAME=SECRET, not %q", flag, kv)
			}
			if as == fsm.SecretAsFile && strings.HasPrefix(name, "/") {
				uses[secretFileAt(name)] = map[string]any{"secret": secret, "as": as, "path": name}
				continue
			}
			uses[name] = map[string]any{"secret": secret, "as": as}
		}
	}
	return uses, nil
}
