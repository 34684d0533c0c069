package templateflags

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
)

// withoutHandling says what happens to each kind of work under a version that does not handle it.
var withoutHandling = map[string]string{
	fsm.HandlesTasks:     "its tasks will wait",
	fsm.HandlesGroups:    "messages from other groups will wait",
	fsm.HandlesListeners: "its listeners will be closed",
	fsm.HandlesBatches:   "each turn will be a request of its own",
	fsm.HandlesQuestions: "turns that ask its keys will fail",
}

// WarnOfDroppedHandles names what base handles, and --handles omits.
func WarnOfDroppedHandles(out *output.Printer, cmd *cobra.Command, base *fsm.Template) {
	listed, _ := spec.ListOrNull(cmd, "handles", "none") // nil without the flag, and for none, which drops them on purpose
	for _, work := range base.Handles {
		if len(listed) > 0 && !slices.Contains(listed, work) {
			out.Notef("warning: --handles replaces the list of template %s, so %s; to prevent that, add --handles %s", base.Name, withoutHandling[work], work)
		}
	}
}
