package cli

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
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func volumeView(a *app) view[client.Volume] {
	type item = client.Volume
	return view[item]{
		name: (*item).Title,
		columns: []column[item]{
			{title: "VOLUME", cell: (*item).Title},
			{title: "GROUP", cell: func(v *item) string { return v.Group }},
			{title: "NODE", cell: func(v *item) string { return dash(v.Node) }},
			{title: "SIZE", cell: func(v *item) string { return dash(volumeSize(v)) }},
			{title: "STATE", cell: volumeState},
			{title: "PATH", wide: true, cell: func(v *item) string { return dash(v.Path) }},
			{title: "DIRECTORY", wide: true, cell: func(v *item) string { return dash(v.Directory) }},
			{title: "ID", wide: true, cell: func(v *item) string { return dash(v.ID) }},
			{title: "GENERATION", wide: true, cell: func(v *item) string { return strconv.FormatInt(v.Generation, 10) }},
			{title: "AGE", cell: func(v *item) string { return a.age(v.CreatedAt) }},
			{title: "BACKUP", cell: func(v *item) string { return a.backupAge(v.Backup) }},
			{title: "NOTE", cell: func(v *item) string { return dash(oneLine(cmp.Or(volumeNote(v), backupNote(v.Backup)))) }},
		},
	}
}

func volumeState(v *client.Volume) string { return strings.ReplaceAll(v.State, "_", " ") }

// volumeSize is "" for a volume that has no directory yet.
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

// volumeNote says what the state of a volume does not.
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

func volumeCommand(a *app) *cobra.Command {
	cmd := noun("volume", "Manage directories that outlive instances", volumeList(a), volumeGet(a), volumeMove(a), volumeDelete(a), volumeAbandon(a), volumeAdopt(a), volumeRevert(a))
	cmd.Long = `Manage directories that outlive instances.

A volume is a directory on one node, and is named GROUP/NAME. To create one, deploy with --volume.
Only "paceline volume delete" deletes its data. Volumes are not replicated, and snapshots do not contain their data.`
	return cmd
}

func volumeNames(ctx context.Context, c *client.Client, _ []string) ([]string, error) {
	l, err := c.ListVolumes(ctx, client.WithoutSizes(), client.WithLimit(completionLimit))
	return namesOf(l, err, (*client.Volume).Title)
}

// splitVolume reads GROUP/NAME.
func splitVolume(title string) (group, name string, err error) {
	group, name, _ = strings.Cut(title, "/")
	if !fsm.ValidName(group) || !fsm.ValidName(name) {
		return "", "", &usageError{text: fmt.Sprintf("a volume is named GROUP/NAME, such as db/data, not %q", title), hint: "see: paceline volume list"}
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

func volumeList(a *app) *cobra.Command {
	var node string
	cmd := listVerb(a, "list [GROUP]", "List volumes, their retired copies, and directories that the cluster does not know",
		"paceline volume list\npaceline volume list --node n1 -o wide", checked(cobra.MaximumNArgs(1)), volumeView(a),
		func(ctx context.Context, c *client.Client, args []string, opts ...client.Option) (*client.List[client.Volume], error) {
			l, err := c.ListVolumes(ctx, append(opts, groupFilter(args), client.WithFilter("node", node))...)
			if err == nil && a.human() {
				l.Items = directoryRows(l.Items)
			}
			return l, err
		})
	cmd.Flags().StringVar(&node, "node", "", "only show volumes that are on this node, or have a copy there")
	return a.live(watchable(cmd), groupNames)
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

func volumeGet(a *app) *cobra.Command {
	cmd := a.verb("get GROUP/NAME", "Show a volume with its copies on all nodes", "paceline volume get db/data", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			v, err := readVolume(ctx, c, args[0])
			if err != nil {
				return err
			}
			if !a.human() {
				return showOne(a, a.Out, volumeView(a), v)
			}
			return a.describeVolume(a.Out, v)
		})
	return a.live(cmd, volumeNames)
}

func (a *app) describeVolume(w io.Writer, v *client.Volume) error {
	var out details
	out.add("volume", v.Title())
	out.add("state", volumeState(v))
	out.add("why", v.Reason)
	out.add("held", v.Held)
	out.add("node", v.Node)
	out.add("size", volumeSize(v))
	out.add("directory", v.Directory)
	if v.Attached {
		out.add("path", cmp.Or(v.Path, "$PACELINE_VOLUMES/"+v.Name))
	}
	out.add("instance", v.Instance)
	if v.Shared {
		out.add("shared with", cmp.Or(strings.Join(v.Guests, ", "), "no group yet"))
	}
	if v.ID != "" {
		out.add("id", fmt.Sprintf("%s, generation %d", v.ID, v.Generation))
	}
	out.add("created", a.moment(v.CreatedAt))
	out.add("backup", a.describeLastBackup(v.Backup))
	out.add("backup", backupNote(v.Backup))
	if v.Move != nil {
		out.add("move", describeMove(v))
	}

	for _, c := range v.Copies {
		out.add("copy", a.describeCopy(c))
		out.add(" ", c.Directory)
	}
	if len(v.SilentNodes) > 0 {
		out.add("unknown", "these nodes did not report their directories: "+strings.Join(v.SilentNodes, ", "))
	}
	if v.Unconfined {
		out.add("warning", "node "+v.Node+" has no Landlock, so its other process instances can read and change this volume")
	}
	out.add("warning", onlyCopyWarning(v))
	out.add("next", cmp.Or(volumeRemedy(v), v.Backup.Hint))
	return out.write(w)
}

// onlyCopyWarning is for a missing volume that an instance still uses; "" for others.
func onlyCopyWarning(v *client.Volume) string {
	if v.State != client.VolumeMissing || v.Instance == "" || v.NodeDown || strings.HasPrefix(v.Reason, client.ReasonOldDisk) {
		return ""
	}
	return fmt.Sprintf("instance %s has not stopped, and may hold the only copy of the data; dump it first", v.Instance)
}

func (a *app) describeCopy(c client.VolumeCopy) string {
	text := fmt.Sprintf("%s on node %s (%s): size %s", c.State, c.Node, copyReason(c), knownSize(c.Bytes))
	if !c.ModifiedAt.IsZero() {
		text += ", modified " + a.relative(c.ModifiedAt)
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
	case v.State == client.VolumeMissing:
		return fmt.Sprintf("put the directory back, or use a copy: paceline volume adopt %s NODE; or restore a backup: %s; to start empty: paceline volume abandon %[1]s",
			title, restoreVolumeCommand(v))
	case v.NodeDown:
		return fmt.Sprintf("start node %s; %s", v.Node, fsm.GoneNodeHint(title))
	case v.Held != "":
		return heldHint(v.Group)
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

func heldHint(group string) string {
	return "deploy the version that fits the data, or start this one: paceline group restart " + group
}

// printVolumes prints the lines of a group's status about its volumes.
func printVolumes(w io.Writer, volumes []client.Volume) {
	for _, v := range volumes {
		if v.ID == "" {
			continue
		}

		text := v.Title()
		if v.Node != "" {
			text += " on node " + v.Node
		}
		_, _ = printf(w, "volume     %s: %s\n", text, strings.TrimSuffix(volumeState(&v)+", "+oneLine(volumeNote(&v)), ", "))
	}
}

// volumesOf reads the volumes of a group for a note. An older cluster has none, so it ignores errors.
func volumesOf(ctx context.Context, c *client.Client, group string) []client.Volume {
	l, err := c.ListVolumes(ctx, client.WithFilter("group", group), client.WithoutSizes(), client.Once())
	if err != nil {
		return nil
	}
	return l.Items
}

// noteKeptVolumes says that the volumes of a deleted group stay.
func (a *app) noteKeptVolumes(ctx context.Context, c *client.Client, group string) {
	for _, v := range volumesOf(ctx, c, group) {
		switch {
		case v.CopyOf != nil:
			_, _ = printf(a.Err, "note: volume %s is a copy from a backup, and is deleted with its group\n", v.Title())
		case v.ID != "":
			_, _ = printf(a.Err, "note: volume %s is kept, and a new group %s can mount it again; to delete its data: paceline volume delete %[1]s\n", v.Title(), group)
		}
	}
}

// afterGroupWrite says which volumes of a group start empty, and warns about its certificates.
func (a *app) afterGroupWrite(ctx context.Context, c *client.Client, g *fsm.Group) error {
	if g.MaxSize <= 1 { // no other group has volumes
		for _, v := range volumesOf(ctx, c, g.Name) {
			if v.State == client.VolumePending || v.State == client.VolumeCreating {
				_, _ = printf(a.Err, "note: volume %s is new and empty\n", v.Title())
			}
		}
	}
	a.warnOfUnreachedNodes(ctx, c, g)
	return a.checkCertificates(ctx, c, g)
}
