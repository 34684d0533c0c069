// Package composecmd has the command compose: the verbs of Docker Compose, as a thin layer over other commands.
package composecmd

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/compose"
)

// verbs makes the verbs of compose, which share the flags that name a project.
type verbs struct {
	*command.Env
	options compose.Options
}

// Command makes `paceline compose`.
func Command(env *command.Env) *cobra.Command {
	v := &verbs{Env: env}
	cmd := command.Noun("compose", "Run a Docker Compose project with the verbs of docker compose",
		v.up(), v.down(), v.ps(), v.logs(), v.restart(), v.stop(), v.start(), v.pull(), v.run(), v.exec(), v.build(), v.config())
	cmd.Long = cmd.Short + `.

The project is the compose.yaml or docker-compose.yml of the working directory or of one above it, or
the files of -f or COMPOSE_FILE. Unlike under Docker Compose, compose.override.yaml is read only if you
name it. The service web of the project shop is the group shop-web, on which all other commands work.`

	flags := cmd.PersistentFlags()
	flags.StringArrayVarP(&v.options.Files, "file", "f", nil, "Compose file; further ones override the first (repeatable) [COMPOSE_FILE]")
	flags.StringVarP(&v.options.Name, "project-name", "p", "", "`name` of the project, instead of its own or its directory's [COMPOSE_PROJECT_NAME]")
	flags.StringArrayVar(&v.options.EnvFiles, "env-file", nil, "`file` with the project's variables, instead of its .env (repeatable) [COMPOSE_ENV_FILES]")
	flags.StringArrayVar(&v.options.Profiles, "profile", nil, "include the services of a `profile` (repeatable) [COMPOSE_PROFILES]")

	v.freeShortFlags(cmd)
	addLacking(cmd)
	return cmd
}

// freeShortFlags redefines, without their letters, the inherited flags whose letters mean something else after a verb.
func (v *verbs) freeShortFlags(noun *cobra.Command) {
	for _, verb := range noun.Commands() {
		redefine := func(name string) {
			inherited := *noun.PersistentFlags().Lookup(name)
			inherited.Shorthand = ""
			verb.Flags().AddFlag(&inherited)
		}

		if verb.Name() == "logs" {
			redefine("file")
		}
		if verb.Name() == "run" {
			redefine("project-name")
		}
		if verb.Name() == "run" || verb.Name() == "exec" {
			verb.Flags().StringSliceVar(&v.Cluster.Endpoints, "endpoint", nil, "node address, as host:port or URL (repeatable) [PACELINE_ENDPOINTS]")
		}
	}
}

// SpellOutFlags returns the arguments with the long forms of -f, -p and -e before the verb, and true, if they are for a verb of
// compose. No other rewriting may be applied to those, because the command of run and exec follows without a "--".
func SpellOutFlags(root *cobra.Command, args []string) ([]string, bool) {
	if !slices.Contains(args, "compose") {
		return nil, false
	}
	verb, _, _ := root.Find(args)
	if verb == nil || !verb.HasParent() || verb.Parent().Name() != "compose" || verb.Parent().Parent() != root {
		return nil, false
	}

	longForms := map[string]string{"-f": "--file", "-p": "--project-name", "-e": "--endpoint"}
	args = slices.Clone(args)
	for k := 0; k < len(args) && args[k] != verb.Name(); k++ {
		short := args[k][:min(len(args[k]), 2)]
		long, isShort := longForms[short]
		switch {
		case isShort && args[k] == short:
			args[k] = long
			k++ // its value may be any text
		case isShort:
			args[k] = long + "=" + strings.TrimPrefix(args[k][len(short):], "=")
		}
	}
	return args, true
}

// memberVerb makes a verb that acts on the named services of a project in the cluster, or on all of them.
func (v *verbs) memberVerb(name, short, example string, act func(ctx context.Context, p *project, named []string) error) *cobra.Command {
	cmd := v.Verb(name+" [SERVICE...]", short, example, cobra.ArbitraryArgs, func(ctx context.Context, c *client.Client, named []string) error {
		p, err := v.open(ctx, c)
		if err != nil {
			return err
		}
		if err := p.checkNames(named); err != nil {
			return err
		}
		return act(ctx, p, named)
	})
	return v.completeServices(cmd)
}

// completeServices completes the arguments that a command's usage line calls SERVICE, from the project's files.
func (v *verbs) completeServices(cmd *cobra.Command) *cobra.Command {
	services := func(ctx context.Context, _ *client.Client, _ []string) ([]string, error) {
		files, err := v.load(ctx, nil)
		if err != nil {
			return nil, err
		}
		return serviceNames(files), nil
	}

	cmd.ValidArgsFunction = func(c *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 && !strings.Contains(c.Use, "SERVICE...") {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return v.Names(c.Context(), services, args), cobra.ShellCompDirectiveNoFileComp
	}
	return cmd
}
