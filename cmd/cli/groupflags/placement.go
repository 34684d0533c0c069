package groupflags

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
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
)

// placementFields are the flags that choose a group's nodes.
func placementFields(cmd *cobra.Command, f *spec.Fields) {
	cmd.Flags().StringArray("node-label", nil, "run only on nodes with this label (key=value, repeatable); key- removes the restriction")
	f.Tie(cmd, "node-label", "nodeLabels", readNodeLabels)

	cmd.Flags().Bool("every-node", false, "run one instance on each eligible node; the cluster sets the size")
	f.Tie(cmd, "every-node", "everyNode", readEveryNode)
}

// readNodeLabels returns the labels as a merge patch, in which nil removes one.
func readNodeLabels(cmd *cobra.Command) (any, error) {
	list, err := cmd.Flags().GetStringArray("node-label")
	if err != nil {
		return nil, err
	}

	labels := map[string]any{}
	for _, arg := range list {
		key, value, isPair := strings.Cut(arg, "=")
		removed, isRemoval := strings.CutSuffix(arg, "-")
		switch {
		case isPair && labels[key] != nil && labels[key] != value:
			return nil, fmt.Errorf("--node-label %q is given twice; a node must have all labels, and has one value for each", key)
		case isPair:
			labels[key] = value
		case isRemoval && removed != "":
			labels[removed] = nil
		default:
			return nil, fmt.Errorf("--node-label must be key=value, or key- to remove one, not %q", arg)
		}
	}
	return labels, nil
}

func readEveryNode(cmd *cobra.Command) (any, error) {
	on, err := cmd.Flags().GetBool("every-node")
	if on && sizeFlag(cmd) != "" {
		return nil, fmt.Errorf("--%s cannot be used with --every-node: the size is the number of eligible nodes", sizeFlag(cmd))
	}
	return on, err
}

// sizeFlag returns the first given flag that sets a group's size, or "".
func sizeFlag(cmd *cobra.Command) string {
	return command.FirstGiven(cmd, "min", "max", "desired", "scale-on")
}

// ResolveNew removes from the document of a new group the flags that turn off what it does not have.
func ResolveNew(d spec.Document) {
	dropDurableOff(d)
	dropEmptyPublicService(d)
}

// ResolvePatch checks the flags of an update against the stored group, and adds the stored values that the patch must keep.
func ResolvePatch(ctx context.Context, out *output.Printer, c *client.Client, cmd *cobra.Command, name string, patch spec.Document) error {
	if err := resolveHTTPSPatch(ctx, c, cmd, name, patch); err != nil {
		return err
	}
	if err := resolveDurablePatch(ctx, out, c, cmd, name, patch); err != nil {
		return err
	}
	if sizeFlag(cmd) != "" {
		g, err := c.GetGroup(ctx, name, command.Strong)
		if err != nil {
			return err
		}
		if err := checkSizeFlags(cmd, g, patch); err != nil {
			return err
		}
	}

	hasFinalListeners, err := resolveInternalPatch(ctx, c, cmd, name, patch)
	if err != nil || hasFinalListeners {
		return err
	}
	dropEmptyPublicService(patch)
	return keepListeners(ctx, c, cmd, name, patch)
}

// checkSizeFlags refuses a size for an existing group that stays on every node. The API would ignore it.
func checkSizeFlags(cmd *cobra.Command, g *fsm.Group, patch spec.Document) error {
	_, setsEveryNode := patch["everyNode"]
	if !g.EveryNode || setsEveryNode {
		return nil
	}
	return exit.Usagef("--%s cannot be used: group %s runs one instance on every node", sizeFlag(cmd), g.Name).
		WithHint("choose its nodes with --node-label, or add --every-node=false")
}

// projectFields are the flags of a group's names and of its place in the start order.
func projectFields(cmd *cobra.Command, f *spec.Fields) {
	f.Text(cmd, "project", "project", "project whose containers reach each other by name; the group's name must be PROJECT-NAME")
	f.Bool(cmd, "all-ports", "allPorts", "let the project reach every TCP port that the containers listen on, also undeclared ones")

	aliases := cmd.Flags().StringArray("alias", nil, "further host name in the project (repeatable; replaces all existing ones, '' removes them)")
	f.Tie(cmd, "alias", "aliases", func(*cobra.Command) (any, error) { return withoutBlanks(*aliases), nil })

	f.Text(cmd, "set", "set", "set in the project whose members never share a node and stop one at a time; its name leads to the member that serves; '' leaves it")

	dependencies := cmd.Flags().StringArray("start-after", nil, "start a new version only when another group is healthy "+
		"(GROUP, GROUP:started or GROUP:completed, repeatable; replaces all existing ones, '' removes them)")
	f.Tie(cmd, "start-after", "startAfter", func(*cobra.Command) (any, error) { return readDependencies(*dependencies) })

	f.Bool(cmd, "may-complete", "mayComplete", "do not replace an instance that exits with status 0; --min must equal --max")
}

func withoutBlanks(list []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(text string) bool { return text == "" })
}

// readDependencies parses the values of --start-after.
func readDependencies(texts []string) ([]fsm.Dependency, error) {
	list := []fsm.Dependency{}
	for _, text := range withoutBlanks(texts) {
		group, until, hasCondition := strings.Cut(text, ":")
		isKnown := slices.Contains([]string{fsm.UntilStarted, fsm.UntilHealthy, fsm.UntilCompleted}, until)
		if !fsm.ValidName(group) || (hasCondition && !isKnown) {
			return nil, fmt.Errorf("--start-after must be GROUP, GROUP:started, GROUP:healthy or GROUP:completed, not %q", text)
		}
		list = append(list, fsm.Dependency{Group: group, Until: until})
	}
	return list, nil
}
