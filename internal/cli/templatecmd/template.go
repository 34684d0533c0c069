// Package templatecmd has the commands template, artifact and secret, and the flags of a template, which deploy shares.
package templatecmd

import (
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/cli/command"
	"github.com/pacelinehq/paceline/internal/cli/exit"
	"github.com/pacelinehq/paceline/internal/cli/output"
	"github.com/pacelinehq/paceline/internal/cli/spec"
	"github.com/pacelinehq/paceline/internal/deploy"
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
			{Title: "CHECK", Wide: true, Cell: checkSummary},
			{Title: "VOLUMES", Wide: true, Cell: mountsOf},
			{Title: "AGE", Cell: func(t *fsm.Template) string { return out.Age(t.CreatedAt) }},
			{Title: "REVISION", Wide: true, Cell: func(t *fsm.Template) string { return strconv.FormatUint(t.Revision, 10) }},
			{Title: "STOP", Wide: true, Cell: stopSummary},
			{Title: "LINKS", Wide: true, Cell: linksOf},
		},
	}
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
		Env: env, Kind: "template", View: templateView(env.Out), Names: []command.Namer{command.TemplateNames}, Fields: TemplateFields,
		FlagGroups: spec.DeployFlagGroups,

		Upload: uploadForTemplate, Preset: SetDefaultDriver, Keep: mergeWithStoredTemplate, After: noteOutdatedGroups,
		HasOtherChanges: removesVariables,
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
	return command.Noun("template", "Manage instance templates", create, update, r.Put(), templateGet(env), templateList(env), templateVersions(env), templateDiff(env), templateDelete(env))
}

// SetDefaultDriver fills in a template's default driver, because older nodes require the field.
func SetDefaultDriver(template spec.Document) { template["driver"] = deploy.DriverOf(template) }

// TemplateFields are the flags that describe a template.
func TemplateFields(cmd *cobra.Command) *spec.Fields {
	f := &spec.Fields{}
	f.Text(cmd, "driver", "driver", "driver that runs the instances (default: docker with --image, otherwise process)")
	f.Text(cmd, "artifact", "artifact", "executable, directory or archive to upload, or the digest of an uploaded artifact")
	cmd.Flags().String("command", "", "executable to run: an absolute path, a path in the artifact, or @sample; pass arguments with --arg")
	f.Tie(cmd, "command", "command", func(c *cobra.Command) (any, error) { return executable(c) })
	f.List(cmd, "arg", "args", "argument for the command; '$PORT' expands to the instance's port (repeatable; replaces all existing arguments)")
	runFirstFields(cmd, f)
	f.Text(cmd, "image", "image", "container or machine image; makes docker the default driver")
	f.Text(cmd, "registry-secret", "registrySecret", "secret that holds the login for the image's registry, as USER:PASSWORD; '' removes it")
	f.Text(cmd, "instance-type", "instanceType", "machine type, for the webhook driver")
	f.Text(cmd, "user-data", "userData", "user data passed to a machine at boot; other instances get it as $PACELINE_USER_DATA")
	f.List(cmd, "security-group", "securityGroups", "container network or machine security group (repeatable)")
	f.Pairs(cmd, "env", "environment", "environment variable")
	EnvFileField(cmd, f)
	variableFields(cmd, f)
	cmd.Flags().StringArray("secret", nil, "expose a secret as an environment variable (VARIABLE=SECRET, repeatable)")
	cmd.Flags().StringArray("secret-file", nil, "expose a secret as a file in $PACELINE_SECRETS, or at an absolute path in a container (FILE=SECRET, repeatable)")
	f.Tie(cmd, "secret", "secrets", secretUses)
	f.Tie(cmd, "secret-file", "secrets", secretUses)
	linkFields(cmd, f)
	volumeFields(cmd, f)
	fileFields(cmd, f)
	backupFields(cmd, f)
	f.Pairs(cmd, "label", "labels", "label to set")
	f.Number(cmd, "cpu", "resources.cpu", "CPU cores per instance, such as 0.5 or 500m")
	f.Integer(cmd, "memory", "resources.memoryMiB", "memory per instance, in MiB or with a unit, such as 1Gi")
	f.Integer(cmd, "storage", "resources.storageGiB", "disk space per container or machine, in GiB or with a unit")
	f.Integer(cmd, "port", "networking.port", "fixed port to listen on (default: a free port)")
	f.Integer(cmd, "container-port", "networking.containerPort", "port on which the program listens inside its container, if the image does not expose exactly that one")
	containerFields(cmd, f)
	checkFields(cmd, f)
	trafficFields(cmd, f)
	stopFields(cmd, f)
	f.Number(cmd, "price", "pricePerHour", "hourly price per instance")
	return f
}

// stopFields are the flags of a template's graceful shutdown.
func stopFields(cmd *cobra.Command, f *spec.Fields) {
	f.Duration(cmd, "stop-grace", "stop.grace", "delay between draining an instance and sending the stop signal")
	f.Duration(cmd, "stop-drain", "stop.drain", "longest wait for requests in flight before the stop signal (default 30s)")
	f.Duration(cmd, "stop-timeout", "stop.timeout", "time between the stop signal and KILL; for an owner of shards it begins after their release (default 10s)")
	f.Bool(cmd, "stop-signal-all", "stop.signalAll", "send the stop signal to all processes at once, not to the main process first")

	signals := fsm.StopSignals()
	signal := cmd.Flags().String("stop-signal", "", "signal that stops an instance: "+strings.Join(signals, ", ")+" (default: an image's STOPSIGNAL, or TERM)")
	f.Tie(cmd, "stop-signal", "stop.signal", func(*cobra.Command) (any, error) {
		return strings.TrimPrefix(strings.ToUpper(*signal), "SIG"), nil
	})
	command.CompleteWords(cmd, "stop-signal", signals...)
}

// executable reads --command. It refuses a value with arguments, and suggests the equivalent --arg flags.
func executable(c *cobra.Command) (string, error) {
	line, err := c.Flags().GetString("command")
	words := strings.Fields(line)
	if err != nil || len(words) < 2 {
		return line, err
	}
	e := exit.Usagef("--command must not contain arguments; pass each one with --arg").
		WithHint("if the path contains a space, set it in a file (-f)")
	if strings.ContainsAny(line, "'\"\\") { // only a shell could tell which words belong together
		return "", e
	}
	path := words[0]
	if found, err := exec.LookPath(path); err == nil {
		path = found
	}
	e.Hint = fmt.Sprintf("%s --command %s", strings.Join(append([]string{c.CommandPath()}, c.Flags().Args()...), " "), output.ShellWord(path))
	for _, word := range words[1:] {
		e.Hint += " --arg=" + output.ShellWord(word)
	}
	return "", e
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

// runFirstFields are the flags of a template's runFirst.
func runFirstFields(cmd *cobra.Command, f *spec.Fields) {
	line := cmd.Flags().String("run-first", "", "command to run once before each new version is launched, such as 'bin/web migrate'; '' removes it")
	f.Tie(cmd, "run-first", "runFirst", func(*cobra.Command) (any, error) {
		if strings.ContainsAny(*line, "'\"\\&|;<>$`") {
			return nil, &exit.UsageError{Text: "--run-first is split on spaces and does not support shell syntax", Hint: "put the command in a script, or set runFirst.command to a list in a file"}
		}
		if words := strings.Fields(*line); len(words) > 0 {
			return map[string]any{"command": words}, nil
		}
		return nil, nil
	})
	f.Duration(cmd, "run-first-timeout", "runFirst.timeout", "stop the --run-first command after this long (default 1h)")
	f.Number(cmd, "run-first-cpu", "runFirst.resources.cpu", "CPU cores of the --run-first command (default: those of an instance)")
	f.Integer(cmd, "run-first-memory", "runFirst.resources.memoryMiB", "memory of the --run-first command, in MiB or with a unit (default: that of an instance)")
}
