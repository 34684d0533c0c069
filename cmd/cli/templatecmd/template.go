// Package templatecmd has the commands template, artifact and secret.
package templatecmd

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/cmd/cli/templateflags"
	"github.com/pacelinehq/paceline/fsm"
)

func templateView(out *output.Printer) output.View[fsm.Template] {
	return output.View[fsm.Template]{
		Name:     func(t *fsm.Template) string { return t.Name },
		Document: func(t *fsm.Template) any { return client.ViewTemplate(t) },
		Columns: []output.Column[fsm.Template]{
			{Title: "NAME", Cell: func(t *fsm.Template) string { return t.Name }},
			{Title: "VERSION", Cell: func(t *fsm.Template) string { return strconv.Itoa(t.Version) }},
			{Title: "DRIVER", Cell: func(t *fsm.Template) string { return t.Driver }},
			{Title: "RUNS", Cell: func(t *fsm.Template) string {
				return output.Dash(strings.TrimSpace(strings.TrimSpace(t.Image+" "+t.Command) + " " + strings.Join(t.Args, " ")))
			}},
			{Title: "CPU", Cell: func(t *fsm.Template) string { return output.Limit(t.Resources.CPU, "") }},
			{Title: "MEMORY", Cell: func(t *fsm.Template) string { return output.Limit(float64(t.Resources.MemoryMiB), "MiB") }},
			{Title: "PROTOCOL", IsOptional: true, Cell: protocolOf},
			{Title: "CHECK", Wide: true, Cell: checkSummary},
			{Title: "VOLUMES", Wide: true, Cell: mountsOf},
			{Title: "AGE", Cell: func(t *fsm.Template) string { return out.Age(t.CreatedAt) }},
			{Title: "REVISION", Wide: true, Cell: func(t *fsm.Template) string { return strconv.FormatUint(t.Revision, 10) }},
			{Title: "STOP", Wide: true, Cell: stopSummary},
			{Title: "LINKS", Wide: true, Cell: linksOf},
		},
	}
}

func protocolOf(t *fsm.Template) string {
	if len(t.Handles) > 0 {
		return "turns; handles " + strings.Join(t.Handles, ", ")
	}
	if t.Turns {
		return "turns"
	}
	return ""
}

// stopSummary lists the stop settings that a template sets.
func stopSummary(t *fsm.Template) string {
	if t.Stop == nil {
		return "-"
	}

	var parts []string
	add := func(isSet bool, text string) {
		if isSet {
			parts = append(parts, text)
		}
	}
	add(t.Stop.Signal != "", t.Stop.Signal)
	add(t.Stop.SignalAll, "all processes")
	add(t.Stop.Grace != 0, "grace "+t.Stop.Grace.Std().String())
	add(t.Stop.Drain != 0, "drain "+t.Stop.Drain.Std().String())
	add(t.Stop.Timeout != 0, "timeout "+t.Stop.Timeout.Std().String())
	return output.Dash(strings.Join(parts, ", "))
}

// Command makes `paceline template`.
func Command(env *command.Env) *cobra.Command {
	r := spec.Resource[fsm.Template]{
		Env: env, Kind: "template", View: templateView(env.Out), Names: []command.Namer{command.TemplateNames}, Fields: templateflags.Fields,
		FlagGroups: spec.DeployFlagGroups,

		Upload: uploadForTemplate, Preset: templateflags.SetDefaultDriver, Keep: templateflags.MergeWithStored, After: noteOutdatedGroups,
		HasOtherChanges: templateflags.RemovesVariables,
	}
	create := r.Create("paceline template create web --command @sample --cpu 0.2 --memory 64 --check-http /healthz\n" +
		"paceline template create shop --artifact ./dist --command bin/shop\n" +
		"paceline template create cart --command /usr/bin/cart --check grpc --check-service shop.Cart\n" +
		"paceline template create worker --command /usr/bin/worker --check ttl --check-ttl 15s\n" +
		"paceline template create api --image team/api:3 --container-port 8000 --registry-secret team-login\n" +
		"paceline template create db --image postgres:17 --volume data:/var/lib/postgresql/data\n" +
		"paceline template create -f web.yaml")
	update := r.Update("paceline template update web --memory 128\n" +
		"paceline template update web --env COLOR=blue\n" +
		"paceline template update web --link db=POSTGRES --unlink cache\n" +
		"paceline template update web --check-host example.org --check-status 200-299,401\n" +
		"paceline template update web --stop-signal QUIT --stop-timeout 1m")
	return command.Noun("template", "Manage instance templates", create, update, templateGet(env), templateList(env), templateVersions(env), templateDiff(env), templateDelete(env))
}

// noteOutdatedGroups names each group that runs another version of a template, with the command that updates it.
func noteOutdatedGroups(ctx context.Context, out *output.Printer, c *client.Client, t *fsm.Template) error {
	for g, err := range client.Pages(ctx, c.ListGroups, client.WithFilter("template", t.Name), client.WithLimit(command.MaxPage)) {
		if err != nil {
			return err
		}
		if g.Version != t.Version && !g.Deleting {
			out.Notef("group %s still uses version %d; to update it: paceline group update %[1]s --template %[3]s", g.Name, g.Version, t.Name)
		}
	}
	return nil
}

func templateGet(env *command.Env) *cobra.Command {
	cmd := env.Verb("get NAME", "Show a template", "paceline template get web\npaceline template get web -o yaml", command.Exactly(1),
		command.Showing(env.Out, templateView(env.Out), func(ctx context.Context, c *client.Client, args []string) (*fsm.Template, error) {
			return c.GetTemplate(ctx, args[0])
		}))
	return env.Complete(cmd, command.TemplateNames)
}

func templateList(env *command.Env) *cobra.Command {
	return command.WithWatch(command.WithLabels(command.ListAll(env, "list", "List templates", "paceline template list\npaceline template list -o name",
		templateView(env.Out), (*client.Client).ListTemplates)))
}

func templateDelete(env *command.Env) *cobra.Command {
	cmd := command.DeleteVerb(env, "Delete a template that no group uses", "paceline template delete web",
		"template %s deleted", (*client.Client).DeleteTemplate)
	return env.Complete(cmd, command.TemplateNames)
}

func templateVersions(env *command.Env) *cobra.Command {
	cmd := command.ListVerb(env, "versions NAME", "List the retained versions of a template", "paceline template versions web", command.Exactly(1), templateView(env.Out),
		func(ctx context.Context, c *client.Client, args []string, opts ...client.Option) (*client.List[fsm.Template], error) {
			return c.TemplateVersions(ctx, args[0], opts...)
		})
	return env.Complete(cmd, command.TemplateNames)
}

func templateDiff(env *command.Env) *cobra.Command {
	cmd := env.Verb("diff NAME FROM TO", "Show the differences between two versions of a template", "paceline template diff web 7 8", command.Exactly(3),
		func(ctx context.Context, c *client.Client, args []string) (err error) {
			var versions [2]int
			for k, text := range args[1:] {
				if versions[k], err = strconv.Atoi(strings.TrimPrefix(text, "v")); err != nil {
					return exit.Usagef("invalid version number %q", text)
				}
			}
			list, err := c.DiffTemplate(ctx, args[0], versions[0], versions[1])
			switch {
			case err != nil:
				return err
			case !env.Out.ForPeople():
				return output.WriteList(env.Out, env.Out.Stdout, output.View[fsm.Difference]{Name: func(d *fsm.Difference) string { return d.Field }}, list.Items, "")
			case len(list.Items) == 0:
				return env.Out.Say("the versions are identical")
			}
			for _, d := range list.Items {
				_, _ = fmt.Fprintln(env.Out.Stdout, output.EscapeLines(d.String()))
			}
			return nil
		})
	return env.Complete(cmd, command.TemplateNames, versionNumbers, versionNumbers)
}

var versionNumbers = command.NamesWithin((*client.Client).TemplateVersions, func(t *fsm.Template) string { return strconv.Itoa(t.Version) })

// checkSummary describes a template's health check in a few words, without the values of its headers.
func checkSummary(t *fsm.Template) string {
	check := t.CheckOrDefault()
	kind := check.Type
	if check.HTTPS {
		kind = "https"
	}

	text := strings.TrimSpace(kind + " " + check.Host + check.Path + check.Service)
	switch {
	case t.HealthCheck != nil && len(t.HealthCheck.Statuses) > 0: // not the default
		text += ", status " + strings.Join(check.Statuses, ",")
	case check.Type == fsm.CheckHTTP && check.AcceptsStatus(http.StatusFound): // the default of an older template
		text += ", status 200-399"
	}
	if len(check.Headers) > 0 {
		text += ", with " + strings.Join(slices.Sorted(maps.Keys(check.Headers)), ",")
	}
	return text
}

// linksOf lists a template's links as --link spells them.
func linksOf(t *fsm.Template) string {
	var list []string
	for _, l := range t.Links {
		list = append(list, strings.TrimSuffix(l.Group+"="+l.As, "="))
	}
	return output.Dash(strings.Join(list, ","))
}

// mountsOf lists a template's volumes as --volume spells them.
func mountsOf(t *fsm.Template) string {
	var list []string
	for _, m := range t.Volumes {
		list = append(list, templateflags.SpellMount(m))
	}
	return output.Dash(strings.Join(list, ","))
}
