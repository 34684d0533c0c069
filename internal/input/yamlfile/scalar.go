package yamlfile

import (
	"math"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/units"
)

const percentSuffix = "Percent"

// percentFields are counted in percent, although their names do not say so.
var percentFields = []string{"tolerance", "above", "canary"}

// scalar converts a scalar for a field of type t.
func (d *Decoder) scalar(v *Value, t reflect.Type, isText bool, at place) (any, error) {
	zero := reflect.Zero(t)

	switch {
	case t == reflect.TypeFor[fsm.Duration]():
		return d.duration(v, at)
	case t == reflect.TypeFor[time.Time]() && new(time.Time).UnmarshalText([]byte(v.Text)) != nil:
		return d.wrongUnit(v, &units.Error{Want: "a time such as 2026-01-31T12:00:00Z"}, at)
	case isText:
		return v.Text, nil
	case t.Kind() == reflect.Bool:
		on, err := units.ParseBool(v.Text)
		if err == nil {
			return on, nil
		}
	case zero.CanInt(), zero.CanUint(), zero.CanFloat():
		number, err := quantity(v, at.key)
		if err != nil {
			return d.wrongUnit(v, err, at)
		}
		if number != nil && (zero.CanFloat() || isWhole(number)) {
			return number, nil
		}
	}
	return d.misfit(v, t, isText, at)
}

// wrongUnit handles a value that is in none of its field's units.
func (d *Decoder) wrongUnit(v *Value, err error, at place) (any, error) {
	return untyped(v), d.explain(at, err.Error()+", not "+v.Describe(), "")
}

// duration writes days as hours, which every release reads.
func (d *Decoder) duration(v *Value, at place) (any, error) {
	if _, err := time.ParseDuration(v.Text); err == nil {
		return v.Text, nil
	}

	span, err := units.ParseDuration(v.Text)
	if err != nil {
		return d.wrongUnit(v, err, at)
	}
	return span.String(), nil
}

// quantity reads a number, or a value in the units that the name of its field implies.
// It returns nil if the field has no units and the value is no number.
func quantity(v *Value, field string) (any, error) {
	if number, isNumber := v.Number(); isNumber {
		return number, nil
	}

	switch {
	case strings.HasSuffix(field, string(units.MiB)):
		return units.ParseSize(v.Text, units.MiB)
	case strings.HasSuffix(field, string(units.GiB)):
		return units.ParseSize(v.Text, units.GiB)
	case field == "cpu":
		return units.ParseCPU(v.Text)
	case strings.HasSuffix(field, percentSuffix), slices.Contains(percentFields, field):
		return units.ParsePercent(v.Text)
	}
	return nil, nil
}

func isWhole(number any) bool {
	f, isFloat := number.(float64)
	return !isFloat || (f == math.Trunc(f) && math.Abs(f) < math.MaxInt64)
}

func isPercentage(v *Value) bool { return v.Kind == Scalar && strings.HasSuffix(v.Text, "%") }

// setPercentTwin turns rate: 25% into ratePercent: 25. The rate becomes 0, so that an update replaces it.
func (d *Decoder) setPercentTwin(out map[string]any, object *Value, f Field, at place) error {
	twin := f.Key + percentSuffix
	if object.Get(twin) != nil {
		return d.mistake(at, "is a percentage, but "+twin+" is set too", "remove one of them")
	}

	percent, err := units.ParsePercent(f.Value.Text)
	if err != nil || !isWhole(percent) {
		return d.mistake(at, "must be a whole number or a whole percentage, such as 4 or 25%, not "+f.Value.Describe(), "")
	}

	out[f.Key], out[twin] = 0, percent
	return nil
}
