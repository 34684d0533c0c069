package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/fsm"
)

// projectFields are the flags of a group's names and of its place in the start order.
func projectFields(cmd *cobra.Command, f *fields) {
	f.text(cmd, "project", "project", "project whose containers reach each other by name; the group's name must be PROJECT-NAME")

	aliases := cmd.Flags().StringArray("alias", nil, "further host name in the project (repeatable; replaces all existing ones, '' removes them)")
	f.tie(cmd, "alias", "aliases", func(*cobra.Command) (any, error) { return withoutBlanks(*aliases), nil })

	dependencies := cmd.Flags().StringArray("start-after", nil, "start a new version only when another group is healthy "+
		"(GROUP, GROUP:started or GROUP:completed, repeatable; replaces all existing ones, '' removes them)")
	f.tie(cmd, "start-after", "startAfter", func(*cobra.Command) (any, error) { return readDependencies(*dependencies) })
}

func withoutBlanks(list []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(text string) bool { return text == "" })
}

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
