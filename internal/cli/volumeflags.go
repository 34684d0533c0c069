package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// volumeFields are the flags of a template's volumes.
func volumeFields(cmd *cobra.Command, f *fields) {
	cmd.Flags().StringArray("volume", nil, "directory on one node that outlives the instance: NAME:PATH for a container, or NAME for a process, "+
		"which finds it at $PACELINE_VOLUMES/NAME; GROUP/NAME is another group's shared volume; append :shared, :overlap, :ro, :nocopy or "+
		":may-be-empty, with commas between several (repeatable; other volumes stay)")
	cmd.Flags().StringArray("detach-volume", nil, "stop mounting the volume with this name, and keep its data; the group needs --change-volumes (repeatable)")

	for _, flag := range []string{"volume", "detach-volume"} {
		f.tie(cmd, flag, "volumes", func(c *cobra.Command) (any, error) { return readMounts(c) })
		_ = cmd.RegisterFlagCompletionFunc(flag, cobra.NoFileCompletions)
	}
}

func changesMounts(cmd *cobra.Command) bool {
	return cmd.Flags().Changed("volume") || cmd.Flags().Changed("detach-volume")
}

const changeVolumesHelp = "allow a version that drops a volume, or mounts it elsewhere; no data is deleted"

func changeVolumesFlag(cmd *cobra.Command) {
	cmd.Flags().Bool("change-volumes", false, changeVolumesHelp)
}

// allowsVolumeChanges reports whether --change-volumes is set. A command need not have the flag.
func allowsVolumeChanges(cmd *cobra.Command) bool {
	allows, _ := cmd.Flags().GetBool("change-volumes")
	return allows
}

// changeVolumes returns the option for --change-volumes, if it is set.
func changeVolumes(cmd *cobra.Command) []client.Option {
	if !allowsVolumeChanges(cmd) {
		return nil
	}
	return []client.Option{client.WithChangeVolumes()}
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
		case slices.Contains(mounts, m):
		case slices.ContainsFunc(mounts, mountsVolume(m.Name)):
			return nil, fmt.Errorf("--volume names %s twice, but a volume has one path", m.Name)
		default:
			mounts = append(mounts, m)
		}
	}
	return mounts, nil
}

// parseMount reads [GROUP/]NAME[:PATH][:OPTIONS], and explains the forms that only Docker has. The server checks the rest.
func parseMount(text string) (m fsm.VolumeMount, err error) {
	spec := text
	if at := strings.LastIndex(text, ":"); at >= 0 && setMountOptions(&m, text[at+1:]) {
		spec = text[:at]
	}

	name, path, hasPath := strings.Cut(spec, ":")
	isDrive := len(name) == 1 && (strings.HasPrefix(path, `\`) || (strings.ToLower(name) != name && strings.HasPrefix(path, "/")))

	switch {
	case name == "" || (hasPath && path == ""):
		return m, fmt.Errorf("--volume must be NAME or NAME:PATH, such as data:/var/lib/data, not %q", text)
	case name[0] == '/' && !hasPath:
		return m, &usageError{text: fmt.Sprintf("--volume %q needs a name", text), hint: "--volume " + shellWord("data:"+text)}
	case isDrive || strings.ContainsAny(name[:1], `/.~$\`):
		return m, &usageError{
			text: fmt.Sprintf("--volume %q names a directory of the host, which cannot be mounted: the node creates a volume's directory itself", text),
			hint: "give the volume a name, as in --volume data:/var/lib/data; for files that the program only reads, use --mount",
		}
	case strings.Contains(path, ":"):
		return m, &usageError{text: fmt.Sprintf("--volume %q has an unknown option", text), hint: "the options are shared, overlap, ro, nocopy and may-be-empty, as in data:/srv:shared,overlap"}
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

// setMountOptions reports whether a text is a list of options. Docker's rw changes nothing.
func setMountOptions(m *fsm.VolumeMount, list string) bool {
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

// spellMount is the reverse of parseMount.
func spellMount(m fsm.VolumeMount) string {
	var options []string
	for _, o := range mountOptions(&m) {
		if *o.isSet {
			options = append(options, o.name)
		}
	}

	parts := []string{strings.TrimPrefix(m.Owner+"/"+m.Name, "/"), m.Path, strings.Join(options, ",")}
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), ":")
}

func mountsVolume(name string) func(fsm.VolumeMount) bool {
	return func(m fsm.VolumeMount) bool { return m.Name == name }
}

// keepMounts merges --volume and --detach-volume into the volumes of base, which is nil for a new template. A patch
// replaces a list as a whole.
func (a *app) keepMounts(cmd *cobra.Command, base *fsm.Template, patch document) error {
	if !changesMounts(cmd) {
		return nil
	}
	added, err := readMounts(cmd)
	if err != nil {
		return err
	}

	var mounts []fsm.VolumeMount
	if base != nil {
		mounts = slices.Clone(base.Volumes)
	}

	detached, _ := cmd.Flags().GetStringArray("detach-volume")
	for _, name := range detached {
		if !slices.ContainsFunc(mounts, mountsVolume(name)) {
			_, _ = printf(a.Err, "note: no volume named %s is mounted\n", name)
		}
		mounts = slices.DeleteFunc(mounts, mountsVolume(name))
	}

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

// completeMounts merges a deploy's --volume and --detach-volume into the volumes of the version that it changes.
func (d *deployment) completeMounts(ctx context.Context, cmd *cobra.Command) error {
	if !changesMounts(cmd) {
		return nil
	}

	change, err := d.readTemplate(ctx)
	if err != nil {
		return err
	}
	return d.keepMounts(cmd, change.Base, d.template)
}

// mountsOf lists a template's volumes as --volume spells them.
func mountsOf(t *fsm.Template) string {
	var list []string
	for _, m := range t.Volumes {
		list = append(list, spellMount(m))
	}
	return dash(strings.Join(list, ","))
}

// mountFlagOf words a field such as volumes[0].path for a user of --volume; "" for other fields.
func mountFlagOf(field string) string {
	switch listIndex.ReplaceAllString(field, "") {
	case "volumes.name":
		return "the NAME of --volume"
	case "volumes.path":
		return "the PATH of --volume"
	}
	return ""
}
