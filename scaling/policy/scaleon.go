package policy

import (
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// ScaleOn returns the default set for a text such as "requests=100".
func ScaleOn(group, text string) ([]fsm.Policy, error) {
	metric, number, _ := strings.Cut(text, "=")
	target, err := strconv.ParseFloat(number, 64)
	if err != nil {
		return nil, fsm.Errorf(fsm.Invalid, "", "", "cannot scale on %.80q: specify a metric and the capacity per instance, such as requests=100", text)
	}
	set := DefaultSet(group, metric, target)
	return set, set[0].Validate()
}
