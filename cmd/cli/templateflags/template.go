// Package templateflags has the flags of a template, which the commands template and deploy share.
package templateflags

import (
	"fmt"
	"os/exec"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

// SetDefaultDriver fills in a template's default driver, on which builds and uploads depend.
func SetDefaultDriver(template spec.Document) { template["driver"] = deploy.DriverOf(template) }

// Fields are the flags that describe a template.
func Fields(cmd *cobra.Command) *spec.Fields {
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
	f.Bool(cmd, "turns", "turns", "post each request to the program with the state of its --shard-key, and commit the reply exactly once; a deploy also sets --durable")
	cmd.Flags().StringArray("handles", nil, "with --turns, further turns that the program knows: tasks, listeners, questions, batches, or groups for other groups' messages (repeatable; replaces the current list), or none")
	f.Tie(cmd, "handles", "handles", func(c *cobra.Command) (any, error) { return spec.ListOrNull(c, "handles", "none") })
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
	f.Duration(cmd, "stop-drain", "stop.drain", "longest wait for requests in flight before the stop signal (default 30s, or 10m with --handles tasks)")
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
