package calendar

import (
	"fmt"
	"strconv"
	"strings"
)

// fieldSizes has, for each field of an expression, its unit and how many values it has.
var fieldSizes = []struct {
	unit string
	size int
}{{"minutes", 60}, {"hours", 24}, {"days", 31}, {"months", 12}, {"days", 7}}

// CheckSteps refuses a step that is larger than its field. "*/90 * * * *" reads as every 90 minutes, but
// matches every hour. It is no part of [Check], because schedule policies have always accepted such steps.
func CheckSteps(expression string) error {
	fields := strings.Fields(expression)
	if len(fields) != len(fieldSizes) {
		return nil
	}

	for k, field := range fieldSizes {
		for term := range strings.SplitSeq(fields[k], ",") {
			_, text, _ := strings.Cut(term, "/")
			step, err := strconv.Atoi(text)
			if err == nil && step > field.size {
				return fmt.Errorf("has a step of %d %s, but steps begin anew after %d; list the times instead", step, field.unit, field.size)
			}
		}
	}
	return nil
}
