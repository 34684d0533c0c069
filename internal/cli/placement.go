package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// placementFields are the flags that choose a group's nodes.
func placementFields(cmd *cobra.Command, f *fields) {
	cmd.Flags().StringArray("node-label", nil, "run only on nodes with this label (key=value, repeatable); key- removes the restriction")
	f.tie(cmd, "node-label", "nodeLabels", readNodeLabels)

	cmd.Flags().Bool("every-node", false, "run one instance on each eligible node; the cluster sets the size")
	f.tie(cmd, "every-node", "everyNode", readEveryNode)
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

// sizeFlag returns the first flag that sets a size, or "".
func sizeFlag(cmd *cobra.Command) string {
	names := []string{"min", "max", "desired", "scale-on"}
	k := slices.IndexFunc(names, cmd.Flags().Changed)
	if k < 0 {
		return ""
	}
	return names[k]
}

// completeGroupPatch checks and completes the fields of an update, by the group as it is.
func completeGroupPatch(ctx context.Context, c *client.Client, cmd *cobra.Command, name string, patch document) error {
	if err := completeHTTPSPatch(ctx, c, cmd, name, patch); err != nil {
		return err
	}
	if sizeFlag(cmd) != "" {
		g, err := c.GetGroup(ctx, name, strong)
		if err != nil {
			return err
		}
		if err := checkSizeFlags(cmd, g, patch); err != nil {
			return err
		}
	}

	isSettled, err := completeInternalPatch(ctx, c, cmd, name, patch)
	if err != nil || isSettled {
		return err
	}
	dropEmptyPublicService(patch)
	return keepListeners(ctx, c, cmd, name, patch)
}

// checkSizeFlags refuses a size for an existing group that stays on every node. The API would ignore it.
func checkSizeFlags(cmd *cobra.Command, g *fsm.Group, patch document) error {
	_, switches := patch["everyNode"]
	if !g.EveryNode || switches || sizeFlag(cmd) == "" {
		return nil
	}
	return &usageError{
		text: fmt.Sprintf("--%s cannot be used: group %s runs one instance on every node", sizeFlag(cmd), g.Name),
		hint: "choose its nodes with --node-label, or add --every-node=false",
	}
}

// nodesOf describes the nodes that a group runs on, apart from zones; "" for any.
func nodesOf(g *fsm.Group) string {
	labels := strings.Join(g.NodeSelector(), ",")
	switch {
	case !g.EveryNode:
		return labels
	case labels == "":
		return "every node"
	}
	return "every node with " + labels
}

func limitsOf(g *client.GroupSummary) string {
	if g.EveryNode {
		return "every node"
	}
	return fmt.Sprintf("%d to %d", g.MinSize, g.MaxSize)
}

// labelsOf lists a node's labels as key=value.
func labelsOf(n *fsm.Node) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(n.Labels)) {
		pairs = append(pairs, key+"="+n.Labels[key])
	}
	return dash(strings.Join(pairs, ","))
}
