// Package volumecmd has the command volume.
package volumecmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func volumeView(out *output.Printer) output.View[client.Volume] {
	type item = client.Volume
	return output.NewView([]output.Column[item]{
		{Title: "VOLUME", Cell: (*item).Title},
		{Title: "GROUP", Cell: func(v *item) string { return v.Group }},
		{Title: "NODE", Cell: func(v *item) string { return output.Dash(v.Node) }},
		{Title: "SIZE", Cell: func(v *item) string { return output.Dash(volumeSize(v)) }},
		{Title: "STATE", Cell: volumeState},
		{Title: "PATH", Wide: true, Cell: func(v *item) string { return output.Dash(v.Path) }},
		{Title: "DIRECTORY", Wide: true, Cell: func(v *item) string { return output.Dash(v.Directory) }},
		{Title: "ID", Wide: true, Cell: func(v *item) string { return output.Dash(v.ID) }},
		{Title: "GENERATION", Wide: true, Cell: func(v *item) string { return strconv.FormatInt(v.Generation, 10) }},
		{Title: "AGE", Cell: func(v *item) string { return out.Age(v.CreatedAt) }},
		{Title: "BACKUP", Cell: func(v *item) string { return backupAge(out, v.Backup) }},
		{Title: "NOTE", Cell: func(v *item) string { return output.Dash(output.OneLine(cmp.Or(volumeNote(v), backupNote(v.Backup)))) }},
	})
}

func volumeState(v *client.Volume) string { return strings.ReplaceAll(v.State, "_", " ") }

// volumeSize returns a volume's size; "" if it has no directory yet.
func volumeSize(v *client.Volume) string {
	if v.Node == "" || v.State == client.VolumeCreating {
		return ""
	}
	return knownSize(v.Bytes)
}

func knownSize(bytes *int64) string {
	if bytes == nil {
		return "unknown"
	}
	return format.Bytes(*bytes)
}

// volumeNote returns the explanation of a volume's state for the NOTE column, or "".
func volumeNote(v *client.Volume) string {
	switch {
	case v.Reason != "":
		return v.Reason
	case v.Held != "":
		return "held: " + v.Held
	case v.Move != nil:
		return describeMove(v)
	case v.State == client.VolumeUnused:
		return "its group was deleted"
	case v.State == client.VolumeDetached:
		return "its group no longer mounts it"
	}
	return ""
}

// Command makes `paceline volume`.
func Command(env *command.Env) *cobra.Command {
	cmd := command.Noun("volume", "Manage directories that outlive instances", volumeList(env), volumeGet(env), volumeMove(env), volumeDelete(env), volumeAbandon(env), volumeAdopt(env), volumeRevert(env))
	cmd.Long = `Manage directories that outlive instances.

A volume is a directory on one node, and is named GROUP/NAME. To create one, deploy with --volume.
Only "paceline volume delete" deletes its data. Volumes are not replicated, and snapshots do not contain their data.`
	return cmd
}

func volumeNames(ctx context.Context, c *client.Client, _ []string) ([]string, error) {
	l, err := c.ListVolumes(ctx, client.WithoutSizes(), client.WithLimit(command.CompletionLimit))
	return command.NamesOf(l, err, (*client.Volume).Title)
}

// splitVolume reads GROUP/NAME.
func splitVolume(title string) (group, name string, err error) {
	group, name, _ = strings.Cut(title, "/")
	if !fsm.ValidName(group) || !fsm.ValidName(name) {
		return "", "", &exit.UsageError{Text: fmt.Sprintf("a volume is named GROUP/NAME, such as db/data, not %q", title), Hint: "see: paceline volume list"}
	}
	return group, name, nil
}

func readVolume(ctx context.Context, c *client.Client, title string, opts ...client.Option) (*client.Volume, error) {
	group, name, err := splitVolume(title)
	if err != nil {
		return nil, err
	}
	return c.GetVolume(ctx, group, name, opts...)
}

func volumeList(env *command.Env) *cobra.Command {
	var node string
	cmd := command.ListVerb(env, "list [GROUP]", "List volumes, their retired copies, and directories that the cluster does not know",
		"paceline volume list\npaceline volume list --node n1 -o wide", command.Args(cobra.MaximumNArgs(1)), volumeView(env.Out),
		func(ctx context.Context, c *client.Client, args []string, opts ...client.Option) (*client.List[client.Volume], error) {
			l, err := c.ListVolumes(ctx, append(opts, command.GroupFilter(args), client.WithFilter("node", node))...)
			if err == nil && env.Out.ForPeople() {
				l.Items = directoryRows(l.Items)
			}
			return l, err
		})
	cmd.Flags().StringVar(&node, "node", "", "only show volumes that are on this node, or have a copy there")
	return env.Complete(command.WithWatch(cmd), command.GroupNames)
}

// directoryRows gives each copy of a volume a row of its own.
func directoryRows(volumes []client.Volume) (rows []client.Volume) {
	for _, v := range volumes {
		if v.ID != "" {
			rows = append(rows, v)
		}

		for _, c := range v.Copies {
			rows = append(rows, client.Volume{
				Group: v.Group, Name: v.Name, ID: c.ID, Generation: c.Generation, Node: c.Node, State: c.State + " copy",
				Reason: copyReason(c), Directory: c.Directory, Bytes: c.Bytes, CreatedAt: c.RetiredAt,
			})
		}
	}
	return rows
}

func copyReason(c client.VolumeCopy) string {
	return cmp.Or(c.Reason, "the cluster does not know this directory")
}

func volumeGet(env *command.Env) *cobra.Command {
	cmd := env.Verb("get GROUP/NAME", "Show a volume with its copies on all nodes", "paceline volume get db/data", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			v, err := readVolume(ctx, c, args[0])
			if err != nil {
				return err
			}
			if !env.Out.ForPeople() {
				return output.Show(env.Out, volumeView(env.Out), v)
			}
			return describeVolume(env.Out, env.Out.Stdout, v)
		})
	return env.Complete(cmd, volumeNames)
}

func describeVolume(out *output.Printer, w io.Writer, v *client.Volume) error {
	var lines output.Details
	lines.Add("volume", v.Title())
	lines.Add("state", volumeState(v))
	lines.Add("why", v.Reason)
	lines.Add("held", v.Held)
	lines.Add("node", v.Node)
	lines.Add("size", volumeSize(v))
	lines.Add("directory", v.Directory)
	if v.Attached {
		lines.Add("path", cmp.Or(v.Path, "$PACELINE_VOLUMES/"+v.Name))
	}
	lines.Add("instance", v.Instance)
	if v.Shared {
		lines.Add("shared with", cmp.Or(strings.Join(v.Guests, ", "), "no group yet"))
	}
	if v.ID != "" {
		lines.Add("id", fmt.Sprintf("%s, generation %d", v.ID, v.Generation))
	}
	lines.Add("created", out.Moment(v.CreatedAt))
	lines.Add("backup", describeLastBackup(out, v.Backup))
	lines.Add("backup", backupNote(v.Backup))
	if v.Move != nil {
		lines.Add("move", describeMove(v))
	}

	for _, c := range v.Copies {
		lines.Add("copy", describeCopy(out, c))
		lines.Add(" ", c.Directory)
	}
	if len(v.SilentNodes) > 0 {
		lines.Add("unknown", "these nodes did not report their directories: "+strings.Join(v.SilentNodes, ", "))
	}
	if v.Unconfined {
		lines.Add("warning", "node "+v.Node+" has no Landlock, so its other process instances can read and change this volume")
	}
	lines.Add("warning", onlyCopyWarning(v))
	lines.Add("next", cmp.Or(volumeRemedy(v), v.Backup.Hint))
	return lines.Print(w)
}

// onlyCopyWarning warns that the running instance of a missing volume may hold the only copy of its data; "" for other volumes.
func onlyCopyWarning(v *client.Volume) string {
	if v.State != client.VolumeMissing || v.Instance == "" || v.NodeDown || strings.HasPrefix(v.Reason, client.ReasonOldDisk) {
		return ""
	}
	return fmt.Sprintf("instance %s has not stopped, and may hold the only copy of the data; dump it first", v.Instance)
}

func describeCopy(out *output.Printer, c client.VolumeCopy) string {
	text := fmt.Sprintf("%s on node %s (%s): size %s", c.State, c.Node, copyReason(c), knownSize(c.Bytes))
	if !c.ModifiedAt.IsZero() {
		text += ", modified " + out.Relative(c.ModifiedAt)
	}
	if c.DirectoryState != "" && c.DirectoryState != c.State {
		text += ", marked " + c.DirectoryState
	}
	return fmt.Sprintf("%s, id %s, generation %d", text, c.ID, c.Generation)
}

// volumeRemedy names the commands for a volume that needs a user, or "".
func volumeRemedy(v *client.Volume) string {
	title := v.Title()
	switch {
	case strings.HasPrefix(v.Reason, client.ReasonOldDisk):
		return fmt.Sprintf("run node %s only on the disk with the newest data, and shut down its clones; then: paceline volume adopt %s %[1]s --force", v.Node, title)
	case v.ReplaceHint != "" && v.State == client.VolumeMissing:
		return "put the directory back; if it is gone for good, " + v.ReplaceHint
	case v.ReplaceHint != "":
		return fmt.Sprintf("start node %s; if the machine is gone for good, %s", v.Node, v.ReplaceHint)
	case v.State == client.VolumeMissing:
		return fmt.Sprintf("put the directory back, or use a copy: paceline volume adopt %s NODE; or restore a backup: %s; to start empty: paceline volume abandon %[1]s",
			title, restoreVolumeCommand(v))
	case v.NodeDown:
		return fmt.Sprintf("start node %s; %s", v.Node, fsm.GoneNodeHint(title))
	case v.Held != "":
		return await.HeldHint(v.Group)
	case v.Move != nil && v.Move.Phase == fsm.MoveFailed:
		return failedMoveHint(v)
	case v.State == client.VolumeUnknown:
		return fmt.Sprintf("to use this data, deploy group %s with the volume; then: paceline volume adopt %s NODE", v.Group, title)
	case v.State == client.VolumeDetached || v.State == client.VolumeUnused:
		return fmt.Sprintf("deploy group %s with the volume to use it again, or delete its data: paceline volume delete %s", v.Group, title)
	}

	if _, earlier := findEarlierCopy([]client.Volume{*v}, ""); earlier.Earlier != nil {
		return fmt.Sprintf("to return to the earlier data: paceline volume revert %s; to free its space: paceline volume delete %s --copy %s", v.Group, title, earlier.Node)
	}

	for _, c := range v.Copies {
		if c.State != client.CopyRetired {
			continue
		}

		purpose := "to free the space of a retired copy"
		if c.Directory == "" && !slices.Contains(v.SilentNodes, c.Node) {
			purpose = "to forget a retired copy whose directory is gone"
		}
		return fmt.Sprintf("%s: paceline volume delete %s --copy %s", purpose, title, c.Node)
	}
	return ""
}

// PrintVolumes prints the lines of a group's status about its volumes.
func PrintVolumes(w io.Writer, volumes []client.Volume) {
	for _, v := range volumes {
		if v.ID == "" {
			continue
		}

		text := v.Title()
		if v.Node != "" {
			text += " on node " + v.Node
		}
		_, _ = output.Printf(w, "volume     %s: %s\n", text, strings.TrimSuffix(volumeState(&v)+", "+output.OneLine(volumeNote(&v)), ", "))
	}
}

// NoteKeptVolumes says that the volumes of a deleted group stay.
func NoteKeptVolumes(ctx context.Context, out *output.Printer, c *client.Client, group string) {
	for _, v := range command.VolumesOf(ctx, c, group) {
		switch {
		case v.CopyOf != nil:
			out.Notef("note: volume %s is a copy from a backup, and is deleted with its group", v.Title())
		case v.ID != "":
			out.Notef("note: volume %s is kept, and a new group %s can use it with --adopt-data; to delete its data: paceline volume delete %[1]s", v.Title(), group)
		}
	}
}

// backupAge is one word for a column: the age of a volume's last good backup, or why it has none.
func backupAge(out *output.Printer, b client.VolumeBackup) string {
	switch {
	case !b.SavedAt.IsZero():
		return out.Age(b.SavedAt)
	case b.State == client.BackupUnprotected:
		return "none"
	}
	return output.Dash(b.State)
}

// backupNote says why a volume is unprotected or excluded, or that it was saved empty, or "".
func backupNote(b client.VolumeBackup) string {
	if b.Reason == "" || b.State == client.BackupUnknown {
		return ""
	}
	return b.State + ": " + b.Reason
}

func protectionState(b client.VolumeBackup) string {
	if b.State == client.BackupSaved && b.Empty {
		return "saved empty"
	}
	return b.State
}

// describeLastBackup says when and by what a volume was last saved, or "".
func describeLastBackup(out *output.Printer, b client.VolumeBackup) string {
	switch {
	case b.SavedAt.IsZero():
		return ""
	case b.Schedule == "":
		return out.Moment(b.SavedAt) + ", by paceline backup save"
	}
	return out.Moment(b.SavedAt) + ", by schedule " + b.Schedule
}

// SummaryView shows the volumes in `paceline status`.
func SummaryView(out *output.Printer) output.View[client.VolumeSummary] {
	type item = client.VolumeSummary
	title := func(v *item) string { return v.Group + "/" + v.Name }
	return output.NewView([]output.Column[item]{
		{Title: "VOLUME", Cell: title},
		{Title: "NODE", Cell: func(v *item) string { return output.Dash(v.Node) }},
		{Title: "BACKUP", Cell: func(v *item) string { return backupAge(out, v.Backup) }},
		{Title: "PROTECTION", Cell: func(v *item) string { return protectionState(v.Backup) }},
	})
}

// restoreInstead returns the sentence that suggests restoring a volume from a backup instead of abandoning it.
func restoreInstead(out *output.Printer, v *client.Volume) string {
	offer := "If you have a backup of it"
	switch {
	case v.Backup.Empty:
		offer = "It was empty in its last backup. If you have another one"
	case !v.Backup.SavedAt.IsZero():
		offer = "Its last backup is of " + describeLastBackup(out, v.Backup) + ". To keep that data"
	}
	return offer + ", restore it instead: " + restoreVolumeCommand(v)
}

func restoreVolumeCommand(v *client.Volume) string {
	return "paceline backup restore FILE --only volume/" + v.Group + " --recovery-key-file KEY"
}
