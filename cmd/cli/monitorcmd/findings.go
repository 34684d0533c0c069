package monitorcmd

import (
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// fault is a finding together with those that follow from it. People count it as one problem or one warning.
type fault struct {
	cause   client.StatusProblem
	effects []client.StatusProblem
}

// faultsOf groups the findings by their cause. A warning that has led to a problem is among the problems.
func faultsOf(st *client.Status) (problems, warnings []*fault) {
	all := slices.Concat(st.Problems, st.Warnings)

	// indexOfCause is k itself for a finding without a cause, and for one whose cause a truncated status lacks.
	indexOfCause := func(k int) int {
		isCause := func(p client.StatusProblem) bool {
			return p.Code != "" && all[k].Cause == client.ProblemRef{Code: p.Code, Name: p.Name}
		}
		if at := slices.IndexFunc(all, isCause); at >= 0 {
			return at
		}
		return k
	}

	byCause := map[int]*fault{}
	for k, p := range all {
		cause := indexOfCause(k)
		if byCause[cause] == nil {
			byCause[cause] = &fault{cause: all[cause]}
			if k < len(st.Problems) { // problems come first, so a fault with any problem is filed as one
				problems = append(problems, byCause[cause])
			} else {
				warnings = append(warnings, byCause[cause])
			}
		}

		if cause != k {
			byCause[cause].effects = append(byCause[cause].effects, p)
		}
	}
	return problems, warnings
}

// WriteFindings writes the verdict, and each problem and warning with its remedy and its effects.
func WriteFindings(b *strings.Builder, st *client.Status, obstacle string) {
	problems, warnings := faultsOf(st)
	writeVerdict(b, st, len(problems), len(warnings), obstacle)

	write := func(mark, indent string, p client.StatusProblem) {
		since := ""
		if !p.Since.IsZero() {
			since = " (for " + format.Age(st.At.Sub(p.Since)) + ")"
		}

		_, _ = output.Printf(b, "%s %s%s\n%shint: %s\n", mark, p.Message, since, indent, output.WithDocsCommand(p.Hint))
		_, _ = output.Printf(b, "%scode: %s\n", indent, p.Code)
	}
	writeFaults := func(mark string, faults []*fault) {
		for _, f := range faults {
			write(mark, "  ", f.cause)
			for _, effect := range f.effects {
				write("  as a result:", "    ", effect)
			}
		}
	}
	writeFaults("!", problems)
	writeFaults("warning:", warnings)

	if len(st.Unreported) > 0 {
		_, _ = output.Printf(b, "note: traffic through %s is unknown\n", strings.Join(st.Unreported, ", "))
	}
}

// writeVerdict writes the first line of a status. obstacle is the result of [launchObstacle].
func writeVerdict(b *strings.Builder, st *client.Status, problems, warnings int, obstacle string) {
	g := leastHealthyGroup(st.Groups)

	switch {
	case problems > 0 && warnings > 0:
		_, _ = output.Printf(b, "%s, %s\n\n", format.Count(problems, "problem"), format.Count(warnings, "warning"))
	case problems > 0:
		_, _ = output.Printf(b, "%s\n\n", format.Count(problems, "problem"))
	case obstacle != "":
		_, _ = output.Printf(b, "%s\n", obstacle)
	case warnings > 0:
		_, _ = output.Printf(b, "no problems, %s\n\n", format.Count(warnings, "warning"))
	case g != nil:
		_, _ = output.Printf(b, "no problems; group %s is starting: %d of %d healthy\n", g.Name, g.Healthy, g.Desired-g.Completed)
	case len(st.Unreported) > 0:
		b.WriteString("no problems found\n")
	default:
		b.WriteString("all is well\n")
	}
}
