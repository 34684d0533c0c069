package manual

import (
	"fmt"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/internal/text/format"
)

// count formats a constant as a number with thousands separators.
func (s *source) count(name string) (string, error) {
	n, err := s.integer(name)
	return format.Thousands(float64(n), 0), err
}

// bytes formats a constant as a size.
func (s *source) bytes(name string) (string, error) {
	n, err := s.integer(name)
	return format.ExactBytes(n), err
}

// duration formats a constant as a time.
func (s *source) duration(name string) (string, error) {
	n, err := s.integer(name)
	const day = 24 * time.Hour
	if time.Duration(n) > day {
		return inUnits(n, unit{int64(day), "days"}, unit{int64(time.Hour), "h"}), err
	}
	return inUnits(n, unit{int64(time.Hour), "h"}, unit{int64(time.Minute), "min"}, unit{int64(time.Second), "s"}, unit{int64(time.Millisecond), "ms"}), err
}

type unit struct {
	size int64
	name string
}

// inUnits formats n in the first unit that divides it.
func inUnits(n int64, units ...unit) string {
	for _, u := range units {
		if n%u.size == 0 {
			return fmt.Sprintf("%d %s", n/u.size, u.name)
		}
	}
	return strconv.FormatInt(n, 10)
}
