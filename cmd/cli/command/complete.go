package command

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
)

// Namer lists the names with which the shell can complete an argument. args are the arguments before it.
type Namer func(ctx context.Context, c *client.Client, args []string) ([]string, error)

// The names that the commands of several packages complete.
var (
	GroupNames    = ListedNames((*client.Client).ListGroups, func(g *client.GroupItem) string { return g.Name })
	TemplateNames = ListedNames((*client.Client).ListTemplates, func(t *fsm.Template) string { return t.Name })
	InstanceIDs   = ListedNames((*client.Client).ListInstances, func(i *fsm.Instance) string { return i.ID })
	NodeNames     = ListedNames((*client.Client).ListNodes, func(n *fsm.Node) string { return n.Name })
	SecretNames   = ListedNames((*client.Client).ListSecrets, func(s *fsm.Secret) string { return s.Name })
)

// fileArguments are the placeholders of usage lines that the shell completes with its files.
var fileArguments = []string{"FILE", "PATH", "DIRECTORY"}

// Complete completes each argument of a command with the namer at its position, and returns the command. An argument
// without a namer is completed only if the usage line calls it a file.
func (env *Env) Complete(c *cobra.Command, namers ...Namer) *cobra.Command {
	c.ValidArgsFunction = func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		n, usage := len(args), Placeholders(cmd)
		switch {
		case n < len(namers) && namers[n] != nil:
			return env.Names(cmd.Context(), namers[n], args), cobra.ShellCompDirectiveNoFileComp
		case n < len(usage) && slices.Contains(fileArguments, usage[n]):
			return nil, cobra.ShellCompDirectiveDefault
		}
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return c
}

// Names runs a namer against the cluster. It returns nothing after an error or a short time, so that no shell hangs.
func (env *Env) Names(ctx context.Context, list Namer, args []string) []string {
	if ctx == nil {
		ctx = context.Background()
	}
	ctx, cancel := context.WithTimeout(ctx, completionTime)
	defer cancel()
	cl, err := env.Cluster.Connect()
	if err != nil {
		return nil
	}
	defer cl.Close()
	names, err := list(ctx, cl, args)
	if err != nil {
		return nil
	}

	// A key may be any text, and completion scripts pass what they get through the shell.
	return slices.DeleteFunc(names, func(name string) bool { return !output.PlainWord.MatchString(name) })
}

// NamesOf returns the names of a page's items, or the error of reading the page.
func NamesOf[T any](l *client.List[T], err error, name func(*T) string) ([]string, error) {
	if err != nil {
		return nil, err
	}
	out := make([]string, len(l.Items))
	for i := range l.Items {
		out[i] = name(&l.Items[i])
	}
	return out, nil
}

// ListedNames completes with the names of the first items of a list.
func ListedNames[T any](list lister[T], name func(*T) string) Namer {
	return func(ctx context.Context, c *client.Client, _ []string) ([]string, error) {
		l, err := list(c, ctx, client.WithLimit(CompletionLimit))
		return NamesOf(l, err, name)
	}
}

// NamesWithin completes with the names of the items that belong to the first argument, such as the policies of a group.
func NamesWithin[T any](list GroupLister[T], name func(*T) string) Namer {
	return func(ctx context.Context, c *client.Client, args []string) ([]string, error) {
		l, err := list(c, ctx, args[0])
		return NamesOf(l, err, name)
	}
}

// FixedNames completes with words.
func FixedNames(words ...string) Namer {
	return func(context.Context, *client.Client, []string) ([]string, error) { return slices.Clone(words), nil }
}

// CompleteWords completes a flag's value with one of some words.
func CompleteWords(cmd *cobra.Command, flag string, words ...string) {
	_ = cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp))
}

// CompleteNothing keeps the shell from offering file names for some flags.
func CompleteNothing(cmd *cobra.Command, flags ...string) {
	for _, flag := range flags {
		_ = cmd.RegisterFlagCompletionFunc(flag, cobra.NoFileCompletions)
	}
}

// WholeID returns the ID of the one instance whose ID begins or ends with what the user has typed. If there is none,
// it returns the text unchanged, so that the next request reports that the instance does not exist.
func WholeID(ctx context.Context, c *client.Client, typed string) (string, error) {
	typed = strings.TrimPrefix(typed, "…") // as the web UI shortens it
	if typed == "" || len(typed) >= output.InstanceIDLength {
		return typed, nil
	}
	const maxCandidates = 10
	l, err := c.ListInstances(ctx, client.WithFilter("id", strings.ToUpper(typed)), client.WithLimit(maxCandidates))
	if err != nil || len(l.Items) == 0 {
		return typed, err
	}
	if len(l.Items) == 1 {
		return l.Items[0].ID, nil
	}
	p := &client.Problem{
		Title: "Ambiguous", Code: fsm.Invalid, Detail: fmt.Sprintf("%q matches more than one instance", typed), Hint: "use a longer prefix or suffix of the ID",
	}
	for _, i := range l.Items {
		p.Errors = append(p.Errors, fsm.FieldError{Field: i.ID, Message: fmt.Sprintf("in group %s, %s on %s", i.Group, i.State, i.Node)})
	}
	return "", p
}

// Completion asks for few names and gives up soon, so that it never hangs a shell.
const (
	CompletionLimit = 200
	completionTime  = 2 * time.Second
)

// Placeholders returns the arguments of a usage line up to its first flag, without their brackets.
func Placeholders(cmd *cobra.Command) (names []string) {
	for _, word := range strings.Fields(cmd.Use)[1:] {
		name := strings.Trim(word, "[].")
		if strings.HasPrefix(name, "-") {
			break
		}
		names = append(names, name)
	}
	return names
}
