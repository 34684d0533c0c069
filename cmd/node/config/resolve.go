package config

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/units"
)

// envPrefix begins the environment variables of the flags: PACELINE_DATA_DIR
// is --data-dir.
const envPrefix = "PACELINE_"

// Resolve sets the flags that the command line left alone: first from the environment, then
// from a YAML or JSON file whose keys are the flags' names. Unknown keys of the file are refused.
// The warnings are about values that earlier releases read differently.
func Resolve(f *pflag.FlagSet, lookupEnv func(string) (string, bool), file string) (warnings []string, err error) {
	units.Adapt(f)

	var problems []error
	f.VisitAll(func(flag *pflag.Flag) {
		key := EnvName(flag.Name)
		text, isSet := lookupEnv(key)
		if !isSet || flag.Changed {
			return
		}
		if err := set(f, flag, text); err != nil {
			problems = append(problems, fmt.Errorf("%s %w", key, err))
		}
	})

	if file != "" {
		taken, err := fromFile(f, file)
		problems = append(problems, err)
		warnings = keepIdentity(f, file, taken)
	}

	pathWarnings, err := checkPaths(f)
	problems = append(problems, err)
	warnings = append(warnings, pathWarnings...)

	if err := errors.Join(problems...); err != nil {
		return nil, fsm.Errorf(fsm.Invalid, "configuration", "", "%v", strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	return warnings, nil
}

// EnvName is the environment variable of a flag.
func EnvName(flag string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// set gives a flag a value. Its error reads on from the name of the setting.
func set(f *pflag.FlagSet, flag *pflag.Flag, text string) error {
	on, err := units.ParseBool(text)
	if flag.Value.Type() == "bool" && err == nil {
		text = strconv.FormatBool(on)
	}

	err = f.Set(flag.Name, text)
	if err == nil {
		return nil
	}

	if unit, hasUnits := errors.AsType[*units.Error](err); hasUnits {
		return fmt.Errorf("%w, not %.60q", unit, text)
	}
	switch flag.Value.Type() {
	case "bool":
		return fmt.Errorf("must be true or false, not %.60q", text)
	case "int", "int64":
		return fmt.Errorf("must be a whole number, not %.60q", text)
	case "stringToString":
		return fmt.Errorf("must be key=value pairs separated by commas, not %.60q", text)
	case "stringSlice":
		return errors.New("must be values separated by commas, without stray quotes")
	}
	return fmt.Errorf("is not valid: %w", cmp.Or(errors.Unwrap(err), err))
}

// suggest returns the remedy for an unknown key: the flag that it was probably meant to be.
func suggest(f *pflag.FlagSet, key string) string {
	best := ""
	squash := strings.NewReplacer("-", "", "_", "", ".", "")
	f.VisitAll(func(flag *pflag.Flag) {
		a, b := squash.Replace(strings.ToLower(key)), squash.Replace(flag.Name)
		if a == b || (len(a) > 3 && (strings.HasPrefix(b, a) || strings.HasPrefix(a, b))) {
			best = flag.Name
		}
	})
	if best == "" {
		return `remove it; the keys are the flags in "paceline agent --help-all"`
	}
	return fmt.Sprintf("did you mean %q?", best)
}
