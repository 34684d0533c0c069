package main

import (
	"fmt"
	"io"
	"math"
	"strings"
	"text/tabwriter"
)

// The ratios to the baseline that a row may have.
const (
	allowedRatio       = 1.03
	allowedMemoryRatio = 1.10
)

// Change is one row of the comparison with a release. In every row, less is better.
type Change struct {
	Row
	// Low and High are the spread: the 95% confidence interval of Ratio, which is the geometric mean of the pairs' ratios.
	Low     float64 `json:"low"`
	High    float64 `json:"high"`
	Allowed float64 `json:"allowed"`
}

// isWorse reports whether the whole spread is above the allowed ratio.
func (c Change) isWorse() bool { return c.Low > c.Allowed }

// verdict marks a row that is worse, and a row whose spread is too wide to tell.
func (c Change) verdict() string {
	switch {
	case c.isWorse():
		return "WORSE"
	case c.High > c.Allowed:
		return "unsure"
	default:
		return "ok"
	}
}

// changesOf sums up a report whose values come in pairs.
func changesOf(r *report) []Change {
	var changes []Change
	for _, k := range r.keys {
		c := Change{Row: r.row(k), Allowed: allowedRatio}
		if k == idleMemory {
			c.Allowed = allowedMemoryRatio
		}
		c.Ratio, c.Low, c.High = ratioOfPairs(c.Values[ours], c.Values[baseline])
		changes = append(changes, c)
	}
	return changes
}

// ratioOfPairs returns the geometric mean of the ratios of two or more pairs, with its 95% confidence interval.
func ratioOfPairs(values, bases []float64) (ratio, low, high float64) {
	count := float64(len(values))
	logs := make([]float64, len(values))
	for n := range values {
		logs[n] = math.Log(values[n] / bases[n])
	}
	mean := sum.of(logs) / count

	variance := 0.0
	for _, l := range logs {
		variance += (l - mean) * (l - mean) / (count - 1)
	}
	margin := studentT(len(values)-1) * math.Sqrt(variance/count)
	return math.Exp(mean), math.Exp(mean - margin), math.Exp(mean + margin)
}

// studentT is the 97.5th percentile of Student's t distribution. Beyond the table it is up to 9% too large.
func studentT(degreesOfFreedom int) float64 {
	table := []float64{12.71, 4.30, 3.18, 2.78, 2.57, 2.45, 2.36, 2.31, 2.26, 2.23, 2.20, 2.18, 2.16, 2.14, 2.13}
	return table[min(degreesOfFreedom, len(table))-1]
}

func printChanges(w io.Writer, changes []Change) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintln(t, "section\twhat\tunit\tpaceline\tbaseline\tratio\tspread (95%)\tallowed\t")
	for _, c := range changes {
		_, _ = fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%.3f\t%.3f to %.3f\t%.2f\t%s\n", c.Section, c.Name, c.Unit,
			figure(c.Result, ours), figure(c.Result, baseline), c.Ratio, c.Low, c.High, c.Allowed, c.verdict())
	}
	return t.Flush()
}

func saveChanges(name string, env Environment, changes []Change) error {
	return saveJSON(name, struct {
		Environment Environment `json:"environment"`
		Rows        []Change    `json:"rows"`
	}{env, changes})
}

// regressionsIn returns an error that names the rows that are worse, if there are any.
func regressionsIn(changes []Change) error {
	var worse []string
	for _, c := range changes {
		if c.isWorse() {
			worse = append(worse, fmt.Sprintf("%s (%s)", c.Section, c.Name))
		}
	}
	if len(worse) == 0 {
		return nil
	}
	return fmt.Errorf("worse than the baseline: %s; -profile DIR saves the CPU profiles of both", strings.Join(worse, ", "))
}
