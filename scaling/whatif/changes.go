package whatif

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/scaling/backtest"
)

// ParseChange reads a change of the model such as "24h:carries=30%,startup=3m".
func ParseChange(text string) (client.BacktestChange, error) {
	var c client.BacktestChange
	at, settings, ok := strings.Cut(text, ":")
	if !ok || parseInto(&c.At, at) != nil {
		return c, errors.New("expected TIME:SETTING=VALUE, such as 24h:carries=30%")
	}

	fields := map[string]any{"startup": &c.Startup, "carries": &c.Carries, "max-throughput": &c.MaxThroughput}
	for setting := range strings.SplitSeq(settings, ",") {
		name, value, _ := strings.Cut(setting, "=")
		field, known := fields[name]
		switch isPercent := strings.HasSuffix(value, "%"); {
		case !known:
			return c, fmt.Errorf("unknown setting %.40q; use startup, carries or max-throughput", name)
		case name == "carries" && !isPercent:
			return c, errors.New("carries must be a percentage, such as 30%")
		case name != "carries" && isPercent:
			return c, fmt.Errorf("%s cannot be a percentage", name)
		}

		if err := parseInto(field, value); err != nil {
			return c, fmt.Errorf("%s: %w", name, err)
		}
		if number, ok := field.(**float64); ok && (math.IsNaN(**number) || math.IsInf(**number, 0)) {
			return c, fmt.Errorf("%s: the value must be finite", name)
		}
	}
	return c, nil
}

// FormatChange writes a change as [ParseChange] reads it.
func FormatChange(c client.BacktestChange) string {
	return fmt.Sprintf("%s:%s", c.At, strings.Join(changedSettings(c), ","))
}

func changedSettings(c client.BacktestChange) (list []string) {
	if c.Startup != nil {
		list = append(list, fmt.Sprintf("startup=%s", *c.Startup))
	}
	if c.Carries != nil {
		list = append(list, fmt.Sprintf("carries=%v%%", *c.Carries))
	}
	if c.MaxThroughput != nil {
		list = append(list, fmt.Sprintf("max-throughput=%v", *c.MaxThroughput))
	}
	return list
}

// setChanges checks the changes of the model, and adds them to the report.
func (s *study) setChanges(changes []client.BacktestChange) error {
	if len(changes) > maxChanges {
		return invalid("too many changes: %d (the limit is %d)", len(changes), maxChanges)
	}

	length := s.report.To.Sub(s.start)
	for _, c := range changes {
		switch {
		case c.At < 0 || c.At.Std() >= length:
			return invalid("a change is at %s; it must be within the load, which lasts %s", c.At, format.Span(length))
		case len(changedSettings(c)) == 0:
			return invalid("the change at %s has no setting; use startup, carries or maxThroughput", c.At)
		case c.Startup != nil && (*c.Startup < 0 || *c.Startup > fsm.Duration(time.Hour)):
			return invalid("the startup time after %s is %s; it must be between 0s and 1h", c.At, *c.Startup)
		}

		after := " after " + c.At.String()
		err := cmp.Or(within("actual capacity percentage"+after, c.Carries, 1, 1000), within("maximum throughput"+after, c.MaxThroughput, 0, maxAmount))
		if err != nil {
			return err
		}
	}

	s.report.Changes = slices.SortedStableFunc(slices.Values(changes), func(a, b client.BacktestChange) int { return cmp.Compare(a.At, b.At) })
	return nil
}

// changesFor returns the changes with their times within a stretch. Earlier ones apply from its start.
func (s *study) changesFor(t *stretch) (list []backtest.Change) {
	for _, c := range s.report.Changes {
		change := backtest.Change{At: t.warmup(s.start.Add(c.At.Std())), MaxThroughput: c.MaxThroughput}
		if c.Startup != nil {
			change.Startup = new(c.Startup.Std())
		}
		if c.Carries != nil {
			change.TrueShare = new(*c.Carries / 100)
		}
		list = append(list, change)
	}
	return list
}
