package monitorcmd

import (
	"io"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/output"
)

// WriteGaps prints what a cluster lacks for production. cluster is the name by which the user has chosen it, or "".
// The commands repeat that name, because they might otherwise change another cluster.
func WriteGaps(w io.Writer, gaps []client.StatusGap, cluster string) error {
	if len(gaps) == 0 {
		return nil
	}

	var b strings.Builder
	b.WriteString("\nBefore production\n")
	for _, gap := range gaps {
		_, _ = output.Printf(&b, "- %s\n", gap.Message)

		for line := range strings.SplitSeq(gap.Command, "\n") {
			isClientCommand := strings.HasPrefix(line, "paceline ") && gap.Code != client.GapNoJoinAddress
			if isClientCommand && cluster != "" {
				line += " --cluster " + cluster
			}
			_, _ = output.Printf(&b, "    %s\n", line)
		}
	}

	_, err := io.WriteString(w, b.String())
	return err
}
