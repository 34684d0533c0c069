package cli

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/internal/spell"
)

// valueWords say what the values of flags look like, by their type.
var valueWords = map[string]string{
	"int": "a whole number", "int64": "a whole number", "float64": "a number such as 0.5",
	"duration": "a duration such as 30s", "bool": "true or false",
}

// flagError says in our words what is wrong with a flag.
func flagError(c *cobra.Command, err error) error {
	var value *pflag.InvalidValueError
	var unknown *pflag.NotExistError
	switch {
	case errors.As(err, &value):
		flag := value.GetFlag()
		if words, ok := valueWords[flag.Value.Type()]; ok {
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
	case errors.As(err, &unknown) && c.Flags().Lookup("arg") != nil:
		return &usageError{text: err.Error(), hint: "pass program arguments with --arg and an equals sign: --arg=-" + unknown.GetSpecifiedShortnames()}
	}
	return usage(c, err)
}
