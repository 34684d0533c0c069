package spec

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// ListOrNull reads a repeatable flag whose values may also be separated by commas. The keyword, such as "none", removes the list. An
// empty value is refused, because it is probably an unset variable.
func ListOrNull(c *cobra.Command, flag, keyword string) ([]string, error) {
	given, err := c.Flags().GetStringArray(flag)
	if err != nil {
		return nil, err
	}

	values := strings.Fields(strings.ReplaceAll(strings.Join(given, ","), ",", " "))
	switch {
	case len(values) == 0:
		return nil, fmt.Errorf("--%s is empty; to remove the setting, use --%[1]s %s", flag, keyword)
	case !slices.Contains(values, keyword):
		return values, nil
	case len(values) > 1:
		return nil, fmt.Errorf("--%s %s cannot be combined with other values", flag, keyword)
	}
	return nil, nil
}
