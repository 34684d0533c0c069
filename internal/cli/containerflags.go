package cli

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/units"
)

var containerFlags = FlagGroup{"Container", []string{
	"build", "dockerfile", "build-target", "build-arg", "platform",
	"image-defaults", "user", "hostname", "entrypoint", "workdir", "init", "shm-size", "tmpfs", "read-only", "expose",
}}

// containerFields are the flags of a template's container section. They have the names that docker run has.
func containerFields(cmd *cobra.Command, f *fields) {
	f.boolean(cmd, "image-defaults", "container.imageDefaults", "use the image's HEALTHCHECK unless a check is set, and fill new volumes from the image")
	f.text(cmd, "user", "container.user", "user of the container, as NAME or UID with an optional :GROUP; root needs nodes that allow it")
	f.text(cmd, "hostname", "container.hostname", "host name of the container")
	f.list(cmd, "entrypoint", "container.entrypoint", "entry point of the container; repeat the flag for each word; '' removes the image's")
	f.text(cmd, "workdir", "container.workingDir", "working directory in the container")
	f.boolean(cmd, "init", "container.init", "run an init as process 1, which is the default; --init=false for an image that has its own")
	f.integer(cmd, "shm-size", "container.sharedMemoryMiB", "size of /dev/shm, in MiB or with a unit")
	f.boolean(cmd, "read-only", "container.readOnly", "make the container's file system read-only, except for volumes and tmpfs")

	mounts := cmd.Flags().StringArray("tmpfs", nil, "directory in memory, as PATH or PATH:size=64Mi,mode=1777,exec (repeatable; replaces all); '' removes all")
	f.tie(cmd, "tmpfs", "container.tmpfs", func(*cobra.Command) (any, error) { return parseEach(*mounts, parseTmpfs) })

	ports := cmd.Flags().StringSlice("expose", nil, "further TCP port of the container, beside --container-port (repeatable; replaces all); '' removes all")
	f.tie(cmd, "expose", "container.ports", func(*cobra.Command) (any, error) { return parseEach(*ports, parseExposed) })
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
