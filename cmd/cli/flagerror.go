package cli

import (
	"errors"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/internal/input/units"
	"github.com/pacelinehq/paceline/internal/text/spell"
)

// valueWords describe the valid values of a flag, by the flag's type.
var valueWords = map[string]string{
	"int": "a whole number", "int64": "a whole number", "float64": "a number such as 0.5",
	"bool": "true or false",
}

// flagError rewords pflag's error about a flag, and adds a hint or a suggestion.
func flagError(c *cobra.Command, err error) error {
	var value *pflag.InvalidValueError
	var unknown *pflag.NotExistError
	switch {
	case errors.Is(err, pflag.ErrHelp): // from --help-all; cobra then prints the help
		return pflag.ErrHelp
	case !c.HasParent() && c.Flags().NArg() > 0: // the flag is meant for a command that does not exist
		return errUnknownCommand(c, c.Flags().Args())
	case errors.As(err, &value):
		flag := value.GetFlag()
		if misuse := command.CheckEndpoint(value.GetValue()); flag.Name == "endpoint" && misuse != nil {
			return misuse
		}
		words := valueWords[flag.Value.Type()]
		if unit, hasUnits := errors.AsType[*units.Error](err); hasUnits {
			words = unit.Want
		}
		if words != "" {
			return exit.Usagef("--%s must be %s, not %q", flag.Name, words, value.GetValue()).
				WithHint("--" + flag.Name + ": " + flag.Usage)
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
		return &exit.UsageError{Text: err.Error(), Hint: "to mount a volume, use --volume NAME:PATH, or --volume NAME for a process; to pass -v to the program, use --arg=-v"}
	case errors.As(err, &unknown) && c.Flags().Lookup("arg") != nil:
		return &exit.UsageError{Text: err.Error(), Hint: "pass program arguments with --arg and an equals sign: --arg=-" + unknown.GetSpecifiedShortnames()}
	}
	return exit.AsUsage(c, err)
}
