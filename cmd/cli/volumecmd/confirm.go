package volumecmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
)

// confirmation has the flags of a command that may lose data.
type confirmation struct {
	env      *command.Env
	cmd      *cobra.Command
	yes      bool
	revision uint64
}

func (f *confirmation) add(cmd *cobra.Command) {
	f.cmd = cmd
	cmd.Flags().BoolVarP(&f.yes, "yes", "y", false, "do not ask for confirmation")
	cmd.Flags().Uint64Var(&f.revision, "if-revision", 0, "fail unless the volume is at this revision")
}

// read returns a volume's current state, and checks --if-revision. The caller sends the volume's revision with its change.
func (f *confirmation) read(ctx context.Context, c *client.Client, title string) (*client.Volume, error) {
	v, err := readVolume(ctx, c, title, command.Strong)
	switch {
	case err != nil:
		return nil, err
	case v.State == client.VolumeUnknown:
		return nil, fsm.Errorf(fsm.NotFound, "volume", title, "is not known to the cluster, which never touches such directories").
			WithHint("%s; to free the space, remove the directory on its node by hand", volumeRemedy(v))
	case f.cmd.Flags().Changed("if-revision"):
		return v, fsm.CheckRevision("volume", title, &f.revision, v.Revision)
	}
	return v, nil
}

// ask prints the effects of a change, and has the user type the volume's name unless --yes is set.
func (f *confirmation) ask(ctx context.Context, v *client.Volume, effects []string) error {
	return f.env.In.Confirm(ctx, v.Title(), f.yes, effects)
}

// explainStale rewords the error for a volume that has changed since it was shown.
func explainStale(v *client.Volume, err error) error {
	if client.CodeOf(err) != fsm.StaleRevision {
		return err
	}
	return fsm.Errorf(fsm.StaleRevision, "volume", v.Title(), "has changed since it was read, so nothing was done").WithHint("run the command again")
}

// instanceWarning returns a warning if a volume's old instance may still run, for a change that starts the group on other data.
func instanceWarning(v *client.Volume) []string {
	if text := onlyCopyWarning(v); text != "" {
		return []string{"warning: " + text}
	}
	if !v.NodeDown {
		return nil
	}
	return []string{DownNodeWarning(v.Node)}
}

// DownNodeWarning warns that the instance on an unreachable node may still write to its volume.
func DownNodeWarning(node string) string {
	return fmt.Sprintf("warning: node %s does not respond, but its instance may still be running and accepting writes. "+
		"Make sure that the machine is really off, or two instances will run on different data.", node)
}

func volumeDelete(env *command.Env) *cobra.Command {
	f := &confirmation{env: env}
	var node string
	cmd := env.Verb("delete GROUP/NAME", "Delete the data of a volume that no group mounts, or its retired copies",
		"paceline volume delete db/data\npaceline volume delete db/data --copy n1 --yes   # only what a move or a restore has left on n1", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if node == "" && f.cmd.Flags().Changed("copy") { // an unset variable must not delete the volume itself
				return exit.Usagef("--copy is empty; it must name a node")
			}
			v, err := f.read(ctx, c, args[0])
			if err != nil {
				return err
			}

			effects, err := deletionEffects(env.Out, v, node)
			if err != nil {
				return err
			}
			if err := f.ask(ctx, v, effects); err != nil {
				return err
			}
			return deleteVolume(ctx, env.Out, c, v, node)
		})
	cmd.Long = cmd.Short + `.

This cannot be undone. Delete the group first, or deploy it with
--detach-volume NAME --change-volumes. A node that is down deletes the directory when it is back.`
	cmd.Flags().StringVar(&node, "copy", "", "delete only the retired copies on this `node`")
	f.add(cmd)
	return env.Complete(cmd, volumeNames)
}

// deletionEffects returns the lines that the user confirms before a deletion: the directories to remove, and warnings. node is the
// value of --copy. It fails if the cluster would refuse the deletion.
func deletionEffects(out *output.Printer, v *client.Volume, node string) ([]string, error) {
	var list []string
	if node == "" && v.ID != "" {
		list = append(list, fmt.Sprintf("  the volume on node %s: size %s", output.Dash(v.Node), output.Dash(volumeSize(v))))
	}

	hasOtherData, isRevertible := false, false
	for _, c := range v.Copies {
		if c.State != client.CopyUnknown && (node == "" || c.Node == node) {
			list = append(list, "  the copy that is "+output.OneLine(describeCopy(out, c)))
			hasOtherData = hasOtherData || (c.State == client.CopyRetired && c.ID != v.ID && c.Earlier == nil)
			isRevertible = isRevertible || c.Earlier != nil
		}
	}
	if hasOtherData {
		list = append(list, "warning: this includes the data of an earlier volume of that name, such as an abandoned one, and may be its only copy.")
	}
	if isRevertible {
		list = append(list, "warning: this includes data that a restore or a revert has replaced. Its last writes may be in no backup, and `paceline volume revert` can no longer return to it.")
	}

	switch {
	case node == "" && v.Attached:
		return nil, fsm.Errorf(fsm.Conflict, "volume", v.Title(), "is attached to group %s", v.Group).
			WithHint("first run `paceline group delete %s --wait` or `paceline deploy %[1]s --detach-volume %s --change-volumes`", v.Group, v.Name)
	case len(list) == 0:
		return nil, fsm.Errorf(fsm.NotFound, "volume", v.Title(), "has no retired copy on node %s", node).WithHint("see: paceline volume get %s", v.Title())
	case node != "" && (v.State == client.VolumeMissing || v.NodeDown):
		list = append(list, "warning: the volume itself is unavailable, so this may be the only copy of its data.")
	case v.NodeDown: // a new group of that name would get a new volume while the old instance may still run
		list = append(list, DownNodeWarning(v.Node))
	}
	return slices.Insert(list, 0, fmt.Sprintf("This permanently deletes data of volume %s:", v.Title())), nil
}

// deleteVolume deletes a volume, or only its retired copies on a node if one is given.
func deleteVolume(ctx context.Context, out *output.Printer, c *client.Client, v *client.Volume, node string) error {
	if node != "" {
		after, err := c.DeleteVolumeCopies(ctx, v.Group, v.Name, node, v.Revision)
		if err != nil {
			return explainStale(v, err)
		}
		if warnIfNotMember(ctx, out, c, node) {
			return sayOrShow(out, after, "the retired copies of volume %s on node %s are no longer listed", v.Title(), node)
		}
		return sayOrShow(out, after, "the retired copies of volume %s on node %s are being deleted", v.Title(), node)
	}

	after, err := c.DeleteVolume(ctx, v.Group, v.Name, v.Revision)
	if err != nil {
		return explainStale(v, err)
	}

	for _, holder := range nodesWithDirectories(v) {
		warnIfNotMember(ctx, out, c, holder)
	}
	return sayOrShow(out, after, "volume %s is being deleted", v.Title())
}

// nodesWithDirectories returns the nodes of a volume and of its copies, each once.
func nodesWithDirectories(v *client.Volume) (nodes []string) {
	if v.Node != "" {
		nodes = append(nodes, v.Node)
	}
	for _, c := range v.Copies {
		nodes = append(nodes, c.Node)
	}

	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// warnIfNotMember warns, if the node has left the cluster, that its directory will not be deleted.
func warnIfNotMember(ctx context.Context, out *output.Printer, c *client.Client, node string) (hasLeft bool) {
	_, err := c.GetNode(ctx, node, command.Strong)
	if client.CodeOf(err) != fsm.NotFound {
		return false
	}

	out.Notef("warning: node %s is not a member, so its directory is not deleted; remove it from volumes/ on that machine by hand", node)
	return true
}

func volumeAbandon(env *command.Env) *cobra.Command {
	f := &confirmation{env: env}
	cmd := env.Verb("abandon GROUP/NAME", "Give up a volume that is missing or whose node is down, and start on an empty one",
		"paceline volume abandon db/data", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			v, err := f.read(ctx, c, args[0])
			if err != nil {
				return err
			}
			if v.State != client.VolumeMissing && !v.NodeDown {
				return fsm.Errorf(fsm.Conflict, "volume", v.Title(), "is %s; only one that is missing, or whose node is down, can be abandoned", volumeState(v)).
					WithHint("to put it on another node with its data: paceline volume move %s NODE", v.Title())
			}
			if err := f.ask(ctx, v, abandonEffects(env.Out, v)); err != nil {
				return err
			}

			after, err := c.AbandonVolume(ctx, v.Group, v.Name, v.Revision)
			if err != nil {
				return explainStale(v, err)
			}
			return sayOrShow(env.Out, after, "volume %s was abandoned, and is now empty; see: paceline group status %s", v.Title(), v.Group)
		})
	cmd.Long = cmd.Short + `.

If the node is down, all volumes of the group are abandoned, and the group starts on another node. Make sure
that the machine is really off: one that is only cut off still runs the old instance. The old directories are
kept as retired copies. If you have a backup, run "paceline backup restore FILE --only volume/GROUP" instead:
it needs no abandon, and no client writes to an empty volume meanwhile. A member of a set needs no backup
while another member has the data.`
	f.add(cmd)
	return env.Complete(cmd, volumeNames)
}

// abandonEffects returns the lines that the user confirms before a volume is abandoned.
func abandonEffects(out *output.Printer, v *client.Volume) []string {
	what := "volume " + v.Title()
	if v.NodeDown {
		what = fmt.Sprintf("all volumes of group %s on node %s", v.Group, v.Node)
	}

	if v.ReplaceHint != "" && !strings.HasPrefix(v.Reason, client.ReasonOldDisk) {
		givesUp := fmt.Sprintf("This gives up the data of %s, so make sure that another member has it. No directory is deleted.", what)
		return append([]string{givesUp, "To " + v.ReplaceHint + "."}, instanceWarning(v)...)
	}

	effects := []string{fmt.Sprintf("This gives up the data of %s. The group starts again WITHOUT ITS DATA; no directory is deleted.", what)}
	if v.NodeDown {
		effects = append(effects, fmt.Sprintf("To keep the data instead, copy volumes/ from that node's disk to another node; then: paceline volume adopt %s NODE", v.Title()))
	}
	if len(v.Copies) > 0 {
		effects = append(effects, fmt.Sprintf("The volume has other copies, which could be adopted instead; see: paceline volume get %s", v.Title()))
	}
	effects = append(effects, restoreInstead(out, v))
	return append(effects, instanceWarning(v)...)
}

func volumeAdopt(env *command.Env) *cobra.Command {
	f := &confirmation{env: env}
	var req client.AdoptVolumeRequest
	cmd := env.Verb("adopt GROUP/NAME NODE", "Use a node's copy for a volume that is missing or whose node is down",
		"paceline volume adopt db/data n1\npaceline volume adopt db/data n1 --force   # such as a retired copy, which lacks later writes", command.Exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			v, err := f.read(ctx, c, args[0])
			if err != nil {
				return err
			}

			req.Node = args[1]
			if err := checkAdoptable(v, req); err != nil {
				return err
			}
			if err := f.ask(ctx, v, adoptionEffects(env.Out, v, req.Node)); err != nil {
				return err
			}

			after, err := c.AdoptVolume(ctx, v.Group, v.Name, v.Revision, req)
			if err != nil {
				return explainStale(v, err)
			}
			return sayOrShow(env.Out, after, "volume %s is now the copy on node %s; see: paceline group status %s", v.Title(), after.Node, v.Group)
		})
	cmd.Long = cmd.Short + `.

Use it after a restore into a new cluster, a forced recovery, or after moving a disk to another node. All nodes
are asked for their copies. Without --force, it is refused if a node does not respond, another node has a newer
copy, or this copy is retired, incomplete, emptied, or blocked because its disk was cloned or reverted.
If the volume's node is down, make sure that the machine is really off.`
	cmd.Flags().BoolVar(&req.Force, "force", false, "adopt the copy even if it may lack data")
	cmd.Flags().StringVar(&req.ID, "id", "", "ID of the copy, if the node has several")
	cmd.Flags().Int64Var(&req.Generation, "generation", 0, "generation of the copy, if the node has several")
	f.add(cmd)
	return env.Complete(cmd, volumeNames, command.NodeNames)
}

// checkAdoptable refuses an adoption that cannot succeed, before the user is asked to confirm it.
func checkAdoptable(v *client.Volume, req client.AdoptVolumeRequest) error {
	isSelected := func(c client.VolumeCopy) bool {
		return c.Directory != "" && c.Node == req.Node && (req.ID == "" || c.ID == req.ID) && (req.Generation == 0 || c.Generation == req.Generation)
	}
	current := client.VolumeCopy{Node: v.Node, ID: v.ID, Generation: v.Generation, Directory: v.Directory}
	isMoveTarget := v.Move != nil && v.Move.To == req.Node // its directory is not among the copies

	switch {
	case v.State != client.VolumeMissing && !v.NodeDown:
		return fsm.Errorf(fsm.Conflict, "volume", v.Title(), "is %s; a copy can be adopted only if the volume is missing or its node is down", volumeState(v)).
			WithHint("see: paceline volume get %s", v.Title())
	case slices.Contains(v.SilentNodes, req.Node):
		return fsm.Errorf(fsm.Conflict, "node", req.Node, "did not report its volumes").WithHint("start that node, or check its log; then try again")
	case isSelected(current), slices.ContainsFunc(v.Copies, isSelected), isMoveTarget:
		return nil
	}

	hint := "see where its copies are: paceline volume get " + v.Title()
	if v.Reason != "" {
		hint = "the volume is missing: " + output.OneLine(v.Reason) + "; " + hint
	}
	return fsm.Errorf(fsm.NotFound, "node", req.Node, "has no such copy of volume %s", v.Title()).WithHint("%s", hint)
}

// adoptionEffects returns the lines that the user confirms before a node's copy is adopted.
func adoptionEffects(out *output.Printer, v *client.Volume, node string) []string {
	effects := []string{fmt.Sprintf("This makes the copy on node %s the data of volume %s. Writes that only other copies have are no longer used.", node, v.Title())}
	if v.Directory != "" {
		effects = append(effects, oneLineItem(fmt.Sprintf("the last known directory is on node %s: size %s", v.Node, knownSize(v.Bytes)), v.Reason))
	}
	for _, c := range v.Copies {
		effects = append(effects, oneLineItem("a copy is "+describeCopy(out, c), ""))
	}
	return append(effects, instanceWarning(v)...)
}

// oneLineItem indents a text, and adds its reason if it has one.
func oneLineItem(text, reason string) string {
	if reason != "" {
		text += "; " + reason
	}
	return "  " + output.OneLine(text)
}
