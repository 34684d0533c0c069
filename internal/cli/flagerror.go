package cli

import (
	"errors"
	"fmt"
	"regexp"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/internal/input/units"
	"github.com/pacelinehq/paceline/internal/text/spell"
)

// valueWords say what the values of flags look like, by their type.
var valueWords = map[string]string{
	"int": "a whole number", "int64": "a whole number", "float64": "a number such as 0.5",
	"bool": "true or false",
}

// assignment matches the start of NAME=VALUE.
var assignment = regexp.MustCompile(`^([\w.-]+)=`)

// checkEndpoint refuses an environment variable that was given with -e, as for Docker. The error omits its value,
// which may be a secret.
func checkEndpoint(endpoint string) error {
	match := assignment.FindStringSubmatch(endpoint)
	if match == nil {
		return nil
	}
	return &usageError{
		text: fmt.Sprintf("-e is short for --endpoint, and %s=... is not a node address", match[1]),
		hint: fmt.Sprintf("to set an environment variable, use --env %s=VALUE with deploy or template", match[1]),
	}
}

// flagError says in our words what is wrong with a flag.
func flagError(c *cobra.Command, err error) error {
	var value *pflag.InvalidValueError
	var unknown *pflag.NotExistError
	switch {
	case errors.As(err, &value):
		flag := value.GetFlag()
		if misuse := checkEndpoint(value.GetValue()); flag.Name == "endpoint" && misuse != nil {
			return misuse
		}
		words := valueWords[flag.Value.Type()]
		if unit, hasUnits := errors.AsType[*units.Error](err); hasUnits {
			words = unit.Want
		}
		if words != "" {
			return &usageError{
				text: fmt.Sprintf("--%s must be %s, not %q", flag.Name, words, value.GetValue()),
				hint: "--" + flag.Name + ": " + flag.Usage,
			}
		}
	case errors.As(err, &unknown) && unknown.GetSpecifiedShortnames() == "":
		var names []string
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden {
				names = append(names, f.Name)
			}
		})
		if near := spell.Nearest(unknown.GetSpecifiedName(), names); near != "" {
			err = errors.New(err.Error() + spell.DidYouMean("--"+near))
		}
	case errors.As(err, &unknown) && unknown.GetSpecifiedName() == "v" && c.Flags().Lookup("volume") != nil:
		return &usageError{text: err.Error(), hint: "to mount a volume, use --volume NAME:PATH, or --volume NAME for a process; to pass -v to the program, use --arg=-v"}
	case errors.As(err, &unknown) && c.Flags().Lookup("arg") != nil:
		return &usageError{text: err.Error(), hint: "pass program arguments with --arg and an equals sign: --arg=-" + unknown.GetSpecifiedShortnames()}
	}
	return usage(c, err)
}
