package cli

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// namer lists names for the shell's completion.
type namer func(ctx context.Context, c *client.Client, args []string) ([]string, error)

// fileArguments are the placeholders of usage lines that the shell completes with its files.
var fileArguments = []string{"FILE", "PATH", "DIRECTORY"}

// live completes the n-th argument with names that exist now. One without a namer is completed only if it is a file.
func (a *app) live(c *cobra.Command, namers ...namer) *cobra.Command {
	c.ValidArgsFunction = func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		n, usage := len(args), placeholders(cmd)
		switch {
		case n < len(namers) && namers[n] != nil:
			return a.names(cmd.Context(), namers[n], args), cobra.ShellCompDirectiveNoFileComp
		case n < len(usage) && slices.Contains(fileArguments, usage[n]):
			return nil, cobra.ShellCompDirectiveDefault
		}
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return c
}

// completeFlags completes the flags that take the name of a resource, unless they have a completion of their own.
func (a *app) completeFlags(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		list := namerOfFlag(f.Name)
		if list == nil || f.Value.Type() != "string" {
			return
		}

		_ = cmd.RegisterFlagCompletionFunc(f.Name, func(c *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			return a.names(c.Context(), list, args), cobra.ShellCompDirectiveNoFileComp
		})
	})
}

func namerOfFlag(flag string) namer {
	switch flag {
	case "group", "owners":
		return groupNames
	case "node", "via":
		return nodeNames
	case "instance", "owner":
		return instanceIDs
	case "template":
		return templateNames
	}
	if strings.HasSuffix(flag, "-secret") {
		return secretNames
	}
	return nil
}

// completeKeys completes KEYSPACE/KEY: first the keyspace, then the keys that begin with what was typed.
func (a *app) completeKeys(c *cobra.Command) *cobra.Command {
	c.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}

		keyspace, prefix, hasKeyspace := strings.Cut(typed, "/")
		if !hasKeyspace {
			names := a.names(cmd.Context(), keyspaceNames, nil)
			for k := range names {
				names[k] += "/"
			}
			return names, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
		}

		keys := func(ctx context.Context, c *client.Client, _ []string) ([]string, error) {
			l, err := c.ListKeys(ctx, keyspace, prefix, client.WithLimit(completionLimit))
			return namesOf(l, err, func(v *client.KeyValue) string { return keyspace + "/" + exactKey(v) })
		}
		return a.names(cmd.Context(), keys, nil), cobra.ShellCompDirectiveNoFileComp
	}
	return c
}

// names asks the cluster, briefly: completion must never hang a shell.
func (a *app) names(ctx context.Context, list namer, args []string) []string {
	if ctx == nil {
		ctx = context.Background()
	}
	ctx, cancel := context.WithTimeout(ctx, completionTime)
	defer cancel()
	cl, err := a.client()
	if err != nil {
		return nil
	}
	defer cl.Close()
	names, err := list(ctx, cl, args)
	if err != nil {
		return nil
	}

	// A key may be any text, and completion scripts pass what they get through the shell.
	return slices.DeleteFunc(names, func(name string) bool { return !plainWord.MatchString(name) })
}

func namesOf[T any](l *client.List[T], err error, name func(*T) string) ([]string, error) {
	if err != nil {
		return nil, err
	}
	out := make([]string, len(l.Items))
	for i := range l.Items {
		out[i] = name(&l.Items[i])
	}
	return out, nil
}

func templateNames(ctx context.Context, c *client.Client, _ []string) ([]string, error) {
	l, err := c.ListTemplates(ctx, client.WithLimit(completionLimit))
	return namesOf(l, err, func(t *fsm.Template) string { return t.Name })
}

func groupNames(ctx context.Context, c *client.Client, _ []string) ([]string, error) {
	l, err := c.ListGroups(ctx, client.WithLimit(completionLimit))
	return namesOf(l, err, func(g *client.GroupItem) string { return g.Name })
}

func keyspaceNames(ctx context.Context, c *client.Client, _ []string) ([]string, error) {
	l, err := c.ListKeyspaces(ctx, client.WithLimit(completionLimit))
	return namesOf(l, err, func(k *fsm.Keyspace) string { return k.Name })
}

func policyNames(ctx context.Context, c *client.Client, args []string) ([]string, error) {
	l, err := c.ListPolicies(ctx, args[0])
	return namesOf(l, err, func(p *fsm.Policy) string { return p.Name })
}

func instanceIDs(ctx context.Context, c *client.Client, _ []string) ([]string, error) {
	l, err := c.ListInstances(ctx, client.WithLimit(completionLimit))
	return namesOf(l, err, func(i *fsm.Instance) string { return i.ID })
}

func nodeNames(ctx context.Context, c *client.Client, _ []string) ([]string, error) {
	l, err := c.ListNodes(ctx, client.WithLimit(completionLimit))
	return namesOf(l, err, func(n *fsm.Node) string { return n.Name })
}

// listedNames completes with the names in a list.
func listedNames[T any](v view[T], list lister[T]) namer {
	return func(ctx context.Context, c *client.Client, _ []string) ([]string, error) {
		l, err := list(c, ctx, client.WithLimit(completionLimit))
		return namesOf(l, err, v.name)
	}
}

// fixedNames completes with words.
func fixedNames(words ...string) namer {
	return func(context.Context, *client.Client, []string) ([]string, error) { return slices.Clone(words), nil }
}

func secretNames(ctx context.Context, c *client.Client, _ []string) ([]string, error) {
	l, err := c.ListSecrets(ctx, client.WithLimit(completionLimit))
	return namesOf(l, err, func(s *fsm.Secret) string { return s.Name })
}

func runIDs(ctx context.Context, c *client.Client, args []string) ([]string, error) {
	l, err := c.Runs(ctx, args[0])
	return namesOf(l, err, func(r *fsm.Run) string { return strconv.Itoa(r.ID) })
}

func rolloutIDs(ctx context.Context, c *client.Client, args []string) ([]string, error) {
	l, err := c.Rollouts(ctx, args[0])
	return namesOf(l, err, func(r *fsm.Rollout) string { return strconv.Itoa(r.ID) })
}

func decisionIDs(ctx context.Context, c *client.Client, args []string) ([]string, error) {
	l, err := c.Decisions(ctx, args[0])
	return namesOf(l, err, func(d *fsm.Decision) string { return strconv.FormatUint(d.ID, 10) })
}

func versionNumbers(ctx context.Context, c *client.Client, args []string) ([]string, error) {
	l, err := c.TemplateVersions(ctx, args[0])
	return namesOf(l, err, func(t *fsm.Template) string { return strconv.Itoa(t.Version) })
}

func shardNumbers(ctx context.Context, c *client.Client, args []string) ([]string, error) {
	l, err := c.ListShards(ctx, args[0], client.WithLimit(completionLimit))
	return namesOf(l, err, shardView.name)
}

func machineIDs(ctx context.Context, c *client.Client, args []string) (ids []string, err error) {
	p, err := c.GetPool(ctx, args[0])
	if err != nil {
		return nil, err
	}

	for _, m := range p.Machines {
		if m.State != fsm.PoolMachineDeleted {
			ids = append(ids, m.ID)
		}
	}
	return ids, nil
}
