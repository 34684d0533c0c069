package config

import (
	"encoding/csv"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/input/yamlfile"
)

// maxFileProblems is how many mistakes of a file are reported at once.
const maxFileProblems = 20

// fromFile sets the flags that have no value yet, and returns the fields that it took.
func fromFile(f *pflag.FlagSet, file string) (taken []yamlfile.Field, err error) {
	text, err := textfile.ReadFile(file, yamlfile.MaxFileBytes)
	if err != nil {
		return nil, err
	}

	docs, err := new(yamlfile.Reader).Parse(file, text)
	switch {
	case err != nil || len(docs) == 0:
		return nil, err
	case len(docs) > 1:
		return nil, &textfile.Error{Name: file, Line: docs[1].Line, Cause: "a second document begins here, but a configuration is one", Remedy: "remove the --- line before it"}
	}

	var problems []error
	for _, field := range docs[0].Fields {
		flag := f.Lookup(field.Key)
		switch {
		case field.IsExtension():
		case flag == nil && len(problems) >= maxFileProblems: // a suggestion takes long
		case flag == nil:
			problems = append(problems, &textfile.Error{Name: file, Line: field.Line, Cause: fmt.Sprintf("unknown key %.60q", field.Key), Remedy: suggest(f, field.Key)})
		case !flag.Changed:
			taken = append(taken, field)
			if err := setValue(f, flag, field.Value); err != nil {
				problems = append(problems, &textfile.Error{Name: file, Line: field.Line, Cause: field.Key + " " + err.Error()})
			}
		}
	}
	return taken, errors.Join(problems[:min(len(problems), maxFileProblems)]...)
}

// setValue gives a flag a value of the file. Its error reads on from the key.
func setValue(f *pflag.FlagSet, flag *pflag.Flag, v *yamlfile.Value) error {
	isMap := flag.Value.Type() == "stringToString"
	isRepeatable := isMap || flag.Value.Type() == "stringSlice"

	switch {
	case v.Kind == yamlfile.Null:
		return errors.New("has no value; give it one, or remove the line")
	case v.Kind == yamlfile.Scalar:
		return set(f, flag, scalarText(flag, v))
	case len(v.Items)+len(v.Fields) == 0 && !isMap:
		return set(f, flag, "")
	case v.Kind == yamlfile.Map && isMap:
		return setPairs(f, flag, v.Fields)
	case v.Kind == yamlfile.List && (isRepeatable || len(v.Items) == 1):
		return setItems(f, flag, v.Items)
	case isRepeatable:
		return errors.New("must be a list, not " + v.Describe())
	}
	return errors.New("must be a single value, not " + v.Describe() + "; put it in quotes if it has brackets")
}

// scalarText returns text as it was written, and a number in the form that its flag reads as decimal.
func scalarText(flag *pflag.Flag, v *yamlfile.Value) string {
	switch flag.Value.Type() {
	case "int", "int64", "float64":
		number, isNumber := v.Number()
		if fraction, isFloat := number.(float64); isFloat {
			return strconv.FormatFloat(fraction, 'f', -1, 64)
		}
		if isNumber {
			return fmt.Sprint(number)
		}
	}

	isSwitch := flag.NoOptDefVal != "" // such as open-api: True
	if isSwitch {
		return strings.ToLower(v.Text)
	}
	return v.Text
}

// setItems sets a flag as if it were repeated for each item.
func setItems(f *pflag.FlagSet, flag *pflag.Flag, items []*yamlfile.Value) error {
	for _, item := range items {
		if item.Kind != yamlfile.Scalar {
			return fmt.Errorf("must be a list of single values, but the one on line %d is %s; put it in quotes, or remove it", item.Line, item.Describe())
		}
		if err := set(f, flag, scalarText(flag, item)); err != nil {
			return err
		}
	}
	return nil
}

func setPairs(f *pflag.FlagSet, flag *pflag.Flag, fields []yamlfile.Field) error {
	for _, field := range fields {
		switch {
		case field.Value.Kind == yamlfile.List, field.Value.Kind == yamlfile.Map:
			return fmt.Errorf("%.60q must be a single value, not %s; put it in quotes", field.Key, field.Value.Describe())
		case strings.Contains(field.Key, "="):
			return fmt.Errorf("%.60q has = in its key; write key: value", field.Key)
		}

		// The flag reads CSV only if it sees two pairs. It would strip the quotes of a single one.
		var record strings.Builder
		pair := field.Key + "=" + field.Value.Text
		if err := csv.NewWriter(&record).WriteAll([][]string{{pair, pair}}); err != nil {
			return err
		}
		if err := set(f, flag, record.String()); err != nil {
			return err
		}
	}
	return nil
}
