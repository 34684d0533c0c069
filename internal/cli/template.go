package cli

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/deploy"
)

func templateView(a *app) view[fsm.Template] {
	return view[fsm.Template]{
		name:     func(t *fsm.Template) string { return t.Name },
		document: func(t *fsm.Template) any { return client.ViewTemplate(t) },
		columns: []column[fsm.Template]{
			{title: "NAME", cell: func(t *fsm.Template) string { return t.Name }},
			{title: "VERSION", cell: func(t *fsm.Template) string { return strconv.Itoa(t.Version) }},
			{title: "DRIVER", cell: func(t *fsm.Template) string { return t.Driver }},
			{title: "RUNS", cell: func(t *fsm.Template) string {
				return dash(strings.TrimSpace(strings.TrimSpace(t.Image+" "+t.Command) + " " + strings.Join(t.Args, " ")))
			}},
			{title: "CPU", cell: func(t *fsm.Template) string { return limit(t.Resources.CPU, "") }},
			{title: "MEMORY", cell: func(t *fsm.Template) string { return limit(float64(t.Resources.MemoryMiB), "MiB") }},
			{title: "CHECK", wide: true, cell: checkSummary},
			{title: "VOLUMES", wide: true, cell: mountsOf},
			{title: "AGE", cell: func(t *fsm.Template) string { return a.age(t.CreatedAt) }},
			{title: "REVISION", wide: true, cell: func(t *fsm.Template) string { return strconv.FormatUint(t.Revision, 10) }},
			{title: "STOP", wide: true, cell: stopSummary},
			{title: "LINKS", wide: true, cell: linksOf},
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
	return dash(strings.Join(parts, ", "))
}

// limit shows an amount of which 0 means unlimited.
func limit(v float64, unit string) string {
	if v == 0 {
		return "-"
	}
	return strconv.FormatFloat(v, 'g', -1, 64) + unit
}

func templateCommand(a *app) *cobra.Command {
	r := resource[fsm.Template]{
		app: a, kind: "template", view: templateView(a), names: []namer{templateNames}, fields: templateFields,
		flagGroups: deployFlagGroups,

		upload: a.uploadForTemplate,
		preset: completeDriver,
		keep:   a.completeTemplatePatch,
		after:  a.tellOutdated,
	}
	create := r.create("paceline template create web --command @sample --cpu 0.2 --memory 64 --check-http /healthz\n" +
		"paceline template create shop --artifact ./dist --command bin/shop\n" +
		"paceline template create cart --command /usr/bin/cart --check grpc --check-service shop.Cart\n" +
		"paceline template create worker --command /usr/bin/worker --check ttl --check-ttl 15s\n" +
		"paceline template create api --image team/api:3 --container-port 8000 --registry-secret team-login\n" +
		"paceline template create db --image postgres:17 --volume data:/var/lib/postgresql/data\n" +
		"paceline template create -f web.yaml")
	update := r.update("paceline template update web --memory 128\n" +
		"paceline template update web --env COLOR=blue\n" +
		"paceline template update web --link db=POSTGRES --unlink cache\n" +
		"paceline template update web --check-host example.org --check-status 200-299,401\n" +
		"paceline template update web --stop-signal QUIT --stop-timeout 1m")
	return noun("template", "Manage instance templates", create, update, r.put(), templateGet(a), templateList(a), templateVersions(a), templateDiff(a), templateDelete(a))
}

// completeDriver fills in a template's default driver, because older nodes require the field.
func completeDriver(template document) { template["driver"] = deploy.DriverOf(template) }

// templateFields are the flags that describe a template.
func templateFields(cmd *cobra.Command) *fields {
	f := &fields{}
	f.text(cmd, "driver", "driver", "driver that runs the instances (default: docker with --image, otherwise process)")
	f.text(cmd, "artifact", "artifact", "executable, directory or archive to upload, or the digest of an uploaded artifact")
	cmd.Flags().String("command", "", "executable to run: an absolute path, a path in the artifact, or @sample; pass arguments with --arg")
	f.tie(cmd, "command", "command", func(c *cobra.Command) (any, error) { return executable(c) })
	f.list(cmd, "arg", "args", "argument for the command; '$PORT' expands to the instance's port (repeatable; replaces all existing arguments)")
	runFirstFields(cmd, f)
	f.text(cmd, "image", "image", "container or machine image; makes docker the default driver")
	f.text(cmd, "registry-secret", "registrySecret", "secret that holds the login for the image's registry, as USER:PASSWORD; '' removes it")
	f.text(cmd, "instance-type", "instanceType", "machine type, for the webhook driver")
	f.text(cmd, "user-data", "userData", "user data passed to a machine at boot; other instances get it as $PACELINE_USER_DATA")
	f.list(cmd, "security-group", "securityGroups", "container network or machine security group (repeatable)")
	f.pairs(cmd, "env", "environment", "environment variable")
	envFileField(cmd, f)
	variableFields(cmd, f)
	cmd.Flags().StringArray("secret", nil, "expose a secret as an environment variable (VARIABLE=SECRET, repeatable)")
	cmd.Flags().StringArray("secret-file", nil, "expose a secret as a file in $PACELINE_SECRETS, or at an absolute path in a container (FILE=SECRET, repeatable)")
	f.tie(cmd, "secret", "secrets", secretUses)
	f.tie(cmd, "secret-file", "secrets", secretUses)
	linkFields(cmd, f)
	volumeFields(cmd, f)
	fileFields(cmd, f)
	backupFields(cmd, f)
	f.pairs(cmd, "label", "labels", "label to set")
	f.number(cmd, "cpu", "resources.cpu", "CPU cores per instance, such as 0.5 or 500m")
	f.integer(cmd, "memory", "resources.memoryMiB", "memory per instance, in MiB or with a unit, such as 1Gi")
	f.integer(cmd, "storage", "resources.storageGiB", "disk space per container or machine, in GiB or with a unit")
	f.integer(cmd, "port", "networking.port", "fixed port to listen on (default: a free port)")
	f.integer(cmd, "container-port", "networking.containerPort", "port on which the program listens inside its container, if the image does not expose exactly that one")
	containerFields(cmd, f)
	checkFields(cmd, f)
	stopFields(cmd, f)
	f.number(cmd, "price", "pricePerHour", "hourly price per instance")
	return f
}

// stopFields are the flags of a template's graceful shutdown.
func stopFields(cmd *cobra.Command, f *fields) {
	f.span(cmd, "stop-grace", "stop.grace", "delay between draining an instance and sending the stop signal")
	f.span(cmd, "stop-drain", "stop.drain", "longest wait for requests in flight before the stop signal (default 30s)")
	f.span(cmd, "stop-timeout", "stop.timeout", "time between the stop signal and KILL; for an owner of shards it begins after their release (default 10s)")
	f.boolean(cmd, "stop-signal-all", "stop.signalAll", "send the stop signal to all processes at once, not to the main process first")

	signals := fsm.StopSignals()
	signal := cmd.Flags().String("stop-signal", "", "signal that stops an instance: "+strings.Join(signals, ", ")+" (default: an image's STOPSIGNAL, or TERM)")
	f.tie(cmd, "stop-signal", "stop.signal", func(*cobra.Command) (any, error) {
		return strings.TrimPrefix(strings.ToUpper(*signal), "SIG"), nil
	})
	_ = cmd.RegisterFlagCompletionFunc("stop-signal", cobra.FixedCompletions(signals, cobra.ShellCompDirectiveNoFileComp))
}

// executable reads --command, and refuses a whole command line with the flags
// that would be right.
func executable(c *cobra.Command) (string, error) {
	command, err := c.Flags().GetString("command")
	words := strings.Fields(command)
	if err != nil || len(words) < 2 {
		return command, err
	}
	e := &usageError{
		text: "--command must not contain arguments; pass each one with --arg",
		hint: "if the path contains a space, set it in a file (-f)",
	}
	if strings.ContainsAny(command, "'\"\\") { // only a shell could tell which words belong together
		return "", e
	}
	path := words[0]
	if found, err := exec.LookPath(path); err == nil {
		path = found
	}
	e.hint = fmt.Sprintf("%s --command %s", strings.Join(append([]string{c.CommandPath()}, c.Flags().Args()...), " "), shellWord(path))
	for _, word := range words[1:] {
		e.hint += " --arg=" + shellWord(word)
	}
	return "", e
}

// plainWord is a word that means itself in every shell.
var plainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// shellWord quotes a word that a shell would change, such as $PORT.
func shellWord(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// tellOutdated names the groups that stay on another version of a template, and
// the commands that move them.
func (a *app) tellOutdated(ctx context.Context, c *client.Client, t *fsm.Template) error {
	for g, err := range client.Pages(ctx, c.ListGroups, client.WithFilter("template", t.Name), client.WithLimit(maxPage)) {
		if err != nil {
			return err
		}
		if g.Version != t.Version && !g.Deleting {
			_, _ = printf(a.Err, "group %s still uses version %d; to update it: paceline group update %[1]s --template %[3]s\n", g.Name, g.Version, t.Name)
		}
	}
	return nil
}

func templateGet(a *app) *cobra.Command {
	cmd := a.verb("get NAME", "Show a template", "paceline template get web\npaceline template get web -o yaml", exactly(1),
		showing(a, templateView(a), func(ctx context.Context, c *client.Client, args []string) (*fsm.Template, error) {
			return c.GetTemplate(ctx, args[0])
		}))
	return a.live(cmd, templateNames)
}

func templateList(a *app) *cobra.Command {
	return watchable(labelled(listAll(a, "list", "List templates", "paceline template list\npaceline template list -o name",
		templateView(a), (*client.Client).ListTemplates)))
}

// listing shows a listing, and again while watched.
func listing[T any](ctx context.Context, a *app, again bool, v view[T], read func(context.Context, ...client.Option) (*client.List[T], error)) error {
	return watch(ctx, a, again, read, func(w io.Writer, l *client.List[T]) error {
		return showList(a, w, v, l.Items, l.Next)
	})
}

func templateDelete(a *app) *cobra.Command {
	var w writeFlags
	cmd := a.verb("delete NAME", "Delete a template that no group uses", "paceline template delete web", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.DeleteTemplate(ctx, args[0], w.options()...); err != nil {
				return err
			}
			return a.said("template %s deleted", args[0])
		})
	w.add(cmd)
	return a.live(cmd, templateNames)
}

// said tells a human what was done; formats for programs get nothing that is
// not of their format.
func (a *app) said(format string, args ...any) error {
	switch a.output {
	case "json", "yaml", "jsonl":
		return a.encodeLine(a.Out, client.Done{Message: fmt.Sprintf(format, args...)})
	case "name":
		return nil
	}
	_, err := printf(a.Out, format+"\n", args...)
	return err
}

// encodeLine writes a value in one of the formats for programs.
func (a *app) encodeLine(w io.Writer, v any) error {
	if a.output == "jsonl" {
		return showRows(a, w, view[any]{}, []any{v})
	}
	return a.encode(w, v)
}
