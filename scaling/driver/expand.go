package driver

import (
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// Expanded returns an instance's whole environment, as NAME=VALUE, with the references of [Spec].Expand replaced.
func (s Spec) Expanded(environment []string) ([]string, error) {
	if len(s.Expand) == 0 {
		return environment, nil
	}

	values := map[string]string{}
	for _, entry := range environment {
		name, value, _ := strings.Cut(entry, "=")
		values[name] = value
	}
	if err := fsm.ExpandVariables(values, s.Expand); err != nil {
		return nil, err
	}

	expanded := make([]string, len(environment))
	for k, entry := range environment {
		name, _, _ := strings.Cut(entry, "=")
		expanded[k] = name + "=" + values[name]
	}
	return expanded, nil
}
