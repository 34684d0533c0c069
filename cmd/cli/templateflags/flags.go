package templateflags

import (
	"errors"
	"fmt"
	"path"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/units"
)

// checkFields adds the flags of a template's health check.
func checkFields(cmd *cobra.Command, f *spec.Fields) {
	f.Text(cmd, "check", "healthCheck.type", "health check type: http, tcp, grpc, exec, ttl or none")
	f.Text(cmd, "check-http", "healthCheck.path", "path for an HTTP health check; implies --check http")
	f.AlsoSet("check-http", "healthCheck.type", func(*cobra.Command) (any, error) { return fsm.CheckHTTP, nil })
	f.Text(cmd, "check-service", "healthCheck.service", "service name for a grpc check (default: the whole server)")
	f.List(cmd, "check-command", "healthCheck.command", "command for an exec check; repeat the flag for each argument")
	f.Integer(cmd, "check-port", "healthCheck.port", "port to check (default: the instance's port)")
	f.Duration(cmd, "check-ttl", "healthCheck.ttl", "how long a heartbeat stays valid in a ttl check (default 10s)")
	f.Duration(cmd, "check-interval", "healthCheck.interval", "time between health checks")
	f.Duration(cmd, "check-timeout", "healthCheck.timeout", "time after which a health check fails (default 1s)")
	f.Duration(cmd, "check-grace", "healthCheck.grace", "time allowed for a new instance to become healthy")

	f.Text(cmd, "check-host", "healthCheck.host", "Host header of an http check, for programs that accept only their own names (default: the instance's address)")
	f.Bool(cmd, "check-https", "healthCheck.https", "use TLS for an http check, without verifying the certificate")

	headers := cmd.Flags().StringArray("check-header", nil, "request header of an http check, as 'NAME: VALUE' (repeatable); 'NAME:' removes it")
	f.Tie(cmd, "check-header", "healthCheck.headers", func(*cobra.Command) (any, error) { return ParseHeaders(*headers) })

	statuses := cmd.Flags().StringArray("check-status", nil, "statuses that pass an http check, such as 200-299,401; replaces the current list (default 200-299)")
	f.Tie(cmd, "check-status", "healthCheck.statuses", func(*cobra.Command) (any, error) {
		return strings.Fields(strings.ReplaceAll(strings.Join(*statuses, ","), ",", " ")), nil
	})
}

// ParseHeaders reads "NAME: VALUE" as curl does, and NAME=VALUE as the other flags do: a header's
// name contains neither sign. The error quotes nothing, because values are often credentials.
func ParseHeaders(lines []string) (map[string]any, error) {
	headers := map[string]any{}
	for _, line := range lines {
		at := strings.IndexAny(line, ":=")
		if at < 1 {
			return nil, errors.New("--check-header must be 'NAME: VALUE'")
		}

		name, value := line[:at], strings.Trim(line[at+1:], " \t")
		headers[name] = value
		if value == "" {
			headers[name] = nil // a merge patch removes it
		}
	}
	return headers, nil
}

// containerFields are the flags of a template's container section. They have the names that docker run has.
func containerFields(cmd *cobra.Command, f *spec.Fields) {
	f.Bool(cmd, "image-defaults", "container.imageDefaults", "use the image's HEALTHCHECK unless a check is set, and fill new volumes from the image")
	f.Text(cmd, "user", "container.user", "user of the container, as NAME or UID with an optional :GROUP; root needs nodes that allow it")
	f.Text(cmd, "hostname", "container.hostname", "host name of the container")
	f.List(cmd, "entrypoint", "container.entrypoint", "entry point of the container; repeat the flag for each word; '' removes the image's")
	f.Text(cmd, "workdir", "container.workingDir", "working directory in the container")
	f.Bool(cmd, "init", "container.init", "run an init as process 1, which is the default; --init=false for an image that has its own")
	f.Integer(cmd, "shm-size", "container.sharedMemoryMiB", "size of /dev/shm, in MiB or with a unit")
	f.Bool(cmd, "read-only", "container.readOnly", "make the container's file system read-only, except for volumes and tmpfs")

	mounts := cmd.Flags().StringArray("tmpfs", nil, "directory in memory, as PATH or PATH:size=64Mi,mode=1777,exec (repeatable; replaces all); '' removes all")
	f.Tie(cmd, "tmpfs", "container.tmpfs", func(*cobra.Command) (any, error) { return parseEach(*mounts, parseTmpfs) })

	temporary := cmd.Flags().StringArray("temporary-path", nil, "`PATH` of a VOLUME of the image whose files need not last, so that it gets no volume (repeatable; replaces all); '' removes all")
	f.Tie(cmd, "temporary-path", "container.temporaryPaths", func(*cobra.Command) (any, error) {
		return parseEach(*temporary, func(at string) (string, error) { return path.Clean(at), nil })
	})

	ports := cmd.Flags().StringSlice("expose", nil, "further TCP port of the container, beside --container-port (repeatable; replaces all); '' removes all")
	f.Tie(cmd, "expose", "container.ports", func(*cobra.Command) (any, error) { return parseEach(*ports, parseExposed) })
}

// parseEach parses the values of a repeatable flag, and skips empty ones.
func parseEach[T any](texts []string, parse func(string) (T, error)) ([]T, error) {
	list := []T{}
	for _, text := range texts {
		if text == "" {
			continue
		}
		value, err := parse(text)
		if err != nil {
			return nil, err
		}
		list = append(list, value)
	}
	return list, nil
}

func parseExposed(text string) (int, error) {
	port, err := strconv.Atoi(strings.TrimSuffix(text, "/tcp"))
	if err != nil {
		return 0, fmt.Errorf("--expose takes the number of a TCP port, not %q", text)
	}
	return port, nil
}

// parseTmpfs reads a value of --tmpfs, such as /tmp:size=64m,exec.
func parseTmpfs(text string) (m fsm.Tmpfs, err error) {
	var options string
	m.Path, options, _ = strings.Cut(text, ":")
	for _, option := range strings.FieldsFunc(options, func(r rune) bool { return r == ',' }) {
		switch name, value, _ := strings.Cut(option, "="); name {
		case "size":
			m.SizeMiB, err = units.ParseSize(value, units.MiB)
		case "mode":
			m.Mode = value
		case "exec":
			m.Exec = true
		case "rw", "noexec", "nosuid", "nodev": // the defaults
		default:
			err = fmt.Errorf("%q is not one of size, mode and exec", name)
		}
		if err != nil {
			return m, fmt.Errorf("--tmpfs %s: %w", m.Path, err)
		}
	}
	return m, nil
}

// backupFields are the flags of a template's backup commands.
func backupFields(cmd *cobra.Command, f *spec.Fields) {
	cmd.Flags().String("backup-dump", "", "command that writes the volumes' data to standard output for a backup, such as pg_dumpall; '' removes both commands")
	cmd.Flags().String("backup-restore", "", "command that loads that dump from standard input")
	cmd.Flags().Bool("backup-restore-before-start", false, "run that command before the instance starts, because it writes the program's files")
	f.Tie(cmd, "backup-dump", "backup", backupCommands)
	f.Tie(cmd, "backup-restore", "backup", backupCommands)
	f.Tie(cmd, "backup-restore-before-start", "backup", backupCommands)
}

// backupCommands reads the three --backup-* flags as the template's field backup. An empty command removes the whole field.
func backupCommands(cmd *cobra.Command) (any, error) {
	commands := map[string]any{}
	for _, field := range []string{"dump", "restore"} {
		flag := cmd.Flags().Lookup("backup-" + field)
		line := flag.Value.String()
		words := strings.Fields(line)

		switch {
		case !flag.Changed:
		case len(words) == 0:
			return nil, nil
		case strings.ContainsAny(line, "'\"\\&|;<>$`"):
			return nil, &exit.UsageError{
				Text: "--" + flag.Name + " is split on spaces and does not support shell syntax",
				Hint: "put the command in a script, or set backup." + field + " to a list in a file",
			}
		default:
			commands[field] = words
		}
	}

	if flag := cmd.Flags().Lookup("backup-restore-before-start"); flag.Changed {
		commands["restoreBeforeStart"] = flag.Value.String() == "true"
	}
	return commands, nil
}
