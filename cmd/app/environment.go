package app

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/cmd/node/config"
)

// otherVariables are those of the command line and of instances. An agent may
// have inherited them.
var otherVariables = []string{
	"PACELINE_ENDPOINTS", "PACELINE_TOKEN", "PACELINE_INSTANCE", "PACELINE_GROUP", "PACELINE_NODE",
	"PACELINE_ZONE", "PACELINE_ADDRESS", "PACELINE_API", "PACELINE_DIR", "PACELINE_USER_DATA",
	"PACELINE_CRON", "PACELINE_SCHEDULED_AT", "PACELINE_LOGIN_FILE", "PACELINE_STATE", "PACELINE_SERVICE",
	"PACELINE_TURN_SECRET", "PACELINE_CLUSTER",
}

// unknownVariables names the variables of an environment that look like
// settings of a node and are none, each with the one that was probably meant.
func unknownVariables(f *pflag.FlagSet, environ []string) (problems []string) {
	settings := &cobra.Command{SuggestionsMinimumDistance: 3} // cobra finds the nearest names of commands
	var known []string
	f.VisitAll(func(flag *pflag.Flag) {
		known = append(known, config.EnvName(flag.Name))
		settings.AddCommand(&cobra.Command{Use: config.EnvName(flag.Name), Run: func(*cobra.Command, []string) {}})
	})
	for _, entry := range environ {
		name, _, _ := strings.Cut(entry, "=")
		if !strings.HasPrefix(name, config.EnvName("")) || slices.Contains(known, name) || slices.Contains(otherVariables, name) {
			continue
		}
		problem := fmt.Sprintf("ignoring unknown environment variable %s", name)
		if near := settings.SuggestionsFor(name); len(near) > 0 {
			problem += "; did you mean " + strings.Join(near, " or ") + "?"
		}
		problems = append(problems, problem)
	}
	return problems
}
