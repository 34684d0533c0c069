package templateflags

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
)

// volumeFields are the flags of a template's volumes.
func volumeFields(cmd *cobra.Command, f *spec.Fields) {
	cmd.Flags().StringArray("volume", nil, "directory on one node that outlives the instance: NAME:PATH for a container, or NAME for a process, "+
		"which finds it at $PACELINE_VOLUMES/NAME; GROUP/NAME is another group's shared volume; append :shared, :overlap, :ro, :nocopy or "+
		":may-be-empty, with commas between several (repeatable; other volumes stay)")
	cmd.Flags().StringArray("detach-volume", nil, "stop mounting the volume with this name, and keep its data; the group needs --change-volumes (repeatable)")

	for _, flag := range []string{"volume", "detach-volume"} {
		f.Tie(cmd, flag, "volumes", func(c *cobra.Command) (any, error) { return readMounts(c) })
		command.CompleteNothing(cmd, flag)
	}
}

func changesMounts(cmd *cobra.Command) bool {
	return cmd.Flags().Changed("volume") || cmd.Flags().Changed("detach-volume")
}

// readMounts returns the volumes that --volume names.
func readMounts(cmd *cobra.Command) ([]fsm.VolumeMount, error) {
	added, _ := cmd.Flags().GetStringArray("volume")
	detached, _ := cmd.Flags().GetStringArray("detach-volume")

	for _, name := range detached {
		if !fsm.ValidName(name) {
			return nil, fmt.Errorf("--detach-volume must be the name of one volume, such as data, not %q", name)
		}
	}

	mounts := []fsm.VolumeMount{}
	for _, text := range added {
		m, err := parseMount(text)
		switch {
		case err != nil:
			return nil, err
		case slices.Contains(detached, m.Name):
			return nil, fmt.Errorf("--volume and --detach-volume both name %s; --volume alone changes its path", m.Name)
		case slices.Contains(mounts, m): // an exact repetition is harmless
		case slices.ContainsFunc(mounts, mountsVolume(m.Name)):
			return nil, fmt.Errorf("--volume names %s twice, but a volume has one path", m.Name)
		default:
			mounts = append(mounts, m)
		}
	}
	return mounts, nil
}

// parseMount reads [GROUP/]NAME[:PATH][:OPTIONS]. It refuses the forms that only Docker accepts, such as a path on the host. The
// server checks the rest.
func parseMount(text string) (m fsm.VolumeMount, err error) {
	spec := text
	if rest, options, found := strings.CutLast(text, ":"); found && setmountOptions(&m, options) {
		spec = rest
	}

	name, path, hasPath := strings.Cut(spec, ":")
	isWindowsDrive := len(name) == 1 && (strings.HasPrefix(path, `\`) || (strings.ToLower(name) != name && strings.HasPrefix(path, "/")))

	switch {
	case name == "" || (hasPath && path == ""):
		return m, fmt.Errorf("--volume must be NAME or NAME:PATH, such as data:/var/lib/data, not %q", text)
	case name[0] == '/' && !hasPath:
		return m, &exit.UsageError{Text: fmt.Sprintf("--volume %q needs a name", text), Hint: "--volume " + output.ShellWord("data:"+text)}
	case isWindowsDrive || strings.ContainsAny(name[:1], `/.~$\`):
		return m, exit.Usagef("--volume %q names a directory of the host, which cannot be mounted: the node creates a volume's directory itself", text).
			WithHint("give the volume a name, as in --volume data:/var/lib/data; for files that the program only reads, use --mount")
	case strings.Contains(path, ":"):
		return m, &exit.UsageError{Text: fmt.Sprintf("--volume %q has an unknown option", text), Hint: "the options are shared, overlap, ro, nocopy and may-be-empty, as in data:/srv:shared,overlap"}
	}

	if len(path) > 1 {
		path = strings.TrimSuffix(path, "/")
	}

	m.Name, m.Path = name, path
	if owner, own, isGuest := strings.Cut(name, "/"); isGuest {
		m.Owner, m.Name = owner, own
	}
	return m, nil
}

// mountOption is an option of --volume, and its field of a mount.
type mountOption struct {
	name  string
	isSet *bool
}

func mountOptions(m *fsm.VolumeMount) []mountOption {
	return []mountOption{{"shared", &m.Shared}, {"overlap", &m.Overlap}, {"ro", &m.ReadOnly}, {"nocopy", &m.NoCopy}, {"may-be-empty", &m.MayBeEmpty}}
}

// setmountOptions parses a list of options, such as "shared,ro", into m, and reports whether it is one. It accepts and ignores
// Docker's rw.
func setmountOptions(m *fsm.VolumeMount, list string) bool {
	var parsed fsm.VolumeMount
	options := append(mountOptions(&parsed), mountOption{"rw", new(bool)})
	for name := range strings.SplitSeq(list, ",") {
		k := slices.IndexFunc(options, func(o mountOption) bool { return o.name == name })
		if k < 0 {
			return false
		}
		*options[k].isSet = true
	}

	*m = parsed
	return true
}

func mountsVolume(name string) func(fsm.VolumeMount) bool {
	return func(m fsm.VolumeMount) bool { return m.Name == name }
}

// MergeVolumes merges --volume and --detach-volume into the volumes of base, which is empty for a new template. A patch
// replaces a list as a whole.
func MergeVolumes(out *output.Printer, cmd *cobra.Command, base *fsm.Template, patch spec.Document) error {
	if !changesMounts(cmd) {
		return nil
	}
	added, err := readMounts(cmd)
	if err != nil {
		return err
	}

	mounts := removeNamed(out, cmd, "detach-volume", base.Volumes, mountsVolume, "note: no volume named %s is mounted")

	// A volume that is named again keeps its place, so that repeating a command makes no new version.
	for _, m := range added {
		k := slices.IndexFunc(mounts, mountsVolume(m.Name))
		if k < 0 {
			mounts = append(mounts, m)
			continue
		}

		if !m.IsGuest() {
			m.Seed = mounts[k].Seed // no flag sets it
		}
		mounts[k] = m
	}

	patch["volumes"] = mounts
	if len(mounts) == 0 {
		patch["volumes"] = nil
	}
	return nil
}

// SpellMount returns a volume as --volume spells it; it is the reverse of parseMount.
func SpellMount(m fsm.VolumeMount) string {
	var options []string
	for _, o := range mountOptions(&m) {
		if *o.isSet {
			options = append(options, o.name)
		}
	}

	parts := []string{strings.TrimPrefix(m.Owner+"/"+m.Name, "/"), m.Path, strings.Join(options, ",")}
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), ":")
}
