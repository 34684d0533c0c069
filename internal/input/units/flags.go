package units

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
)

// converting is a flag's value that also accepts other forms. What the value itself accepts keeps its
// meaning, except that a leading zero does not make an integer octal.
type converting struct {
	pflag.Value
	convert func(string) (string, error) // nil if there are no other forms
}

// Set implements pflag.Value.
func (c converting) Set(text string) error {
	if isInteger(c.Value) {
		text = withoutLeadingZeros(text)
	}

	err := c.Value.Set(text)
	if err == nil || c.convert == nil {
		return err
	}

	plain, err := c.convert(text)
	if err != nil {
		return err
	}
	return c.Value.Set(plain)
}

func isInteger(v pflag.Value) bool {
	return v.Type() == "int" || v.Type() == "int64" || v.Type() == "uint64"
}

// withoutLeadingZeros turns 0100 into 100, and leaves 0x10 as it is.
func withoutLeadingZeros(text string) string {
	digits := strings.TrimLeft(text, "+-")
	if !strings.HasPrefix(digits, "0") || strings.Trim(digits, "0123456789_") != "" {
		return text
	}

	sign := text[:len(text)-len(digits)]
	return sign + cmp.Or(strings.TrimLeft(digits, "0_"), "0")
}

func accept(flag *pflag.Flag, convert func(string) (string, error)) {
	if _, isDone := flag.Value.(converting); !isDone {
		flag.Value = converting{flag.Value, convert}
	}
}

// Adapt makes every integer flag of a set decimal, and lets every duration flag accept days.
// It comes after the functions that give single flags their units.
func Adapt(flags *pflag.FlagSet) {
	flags.VisitAll(func(flag *pflag.Flag) {
		if isInteger(flag.Value) {
			accept(flag, nil)
		}
		if flag.Value.Type() != "duration" {
			return
		}

		if flag.DefValue == "0s" { // help omits only this form of zero for a type that pflag does not know
			flag.DefValue = "0"
		}
		accept(flag, func(text string) (string, error) {
			d, err := ParseDuration(text)
			return d.String(), err
		})
	})
}

// AcceptSize lets an integer flag that counts a unit accept sizes such as 512Mi.
func AcceptSize(flag *pflag.Flag, unit Unit) {
	accept(flag, func(text string) (string, error) {
		n, err := ParseSize(text, unit)
		return strconv.FormatInt(n, 10), err
	})
}

// AcceptCPU lets a flag that counts cores accept 500m.
func AcceptCPU(flag *pflag.Flag) {
	accept(flag, func(text string) (string, error) {
		cores, err := ParseCPU(text)
		return strconv.FormatFloat(cores, 'g', -1, 64), err
	})
}

// AcceptPercent lets a flag that holds a fraction accept 25% for 0.25.
func AcceptPercent(flag *pflag.Flag) {
	accept(flag, func(text string) (string, error) {
		percent, err := ParsePercent(text)
		if err != nil {
			return "", &Error{"a fraction or a percentage, such as 0.25 or 25%"}
		}
		return strconv.FormatFloat(percent/100, 'g', -1, 64), nil
	})
}
