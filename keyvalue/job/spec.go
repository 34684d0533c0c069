package job

import (
	"cmp"
	"encoding/json/jsontext"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/fsm"
)

// What a job makes of what it has found.
const (
	Count   = "count"
	Sum     = "sum"
	Min     = "min"
	Max     = "max"
	Avg     = "avg"
	Top     = "top"
	Collect = "collect"
)

var (
	reductions      = []string{Count, Sum, Min, Max, Avg, Top, Collect}
	groupReductions = []string{Sum, Min, Max, Collect} // of the answers of instances
)

// Spec is a computation over the values whose keys begin with a prefix.
type Spec struct {
	Prefix string `json:"prefix,omitempty"`
	// Value and By are JSON pointers into each value: to the number that counts, and to what the result is grouped by.
	Value string `json:"value,omitempty"`
	By    string `json:"by,omitempty"`
	// SkipInvalid skips a value of the wrong type, which otherwise fails the job.
	SkipInvalid bool `json:"skipInvalid,omitempty"`
	// Group has the instances that compute instead, at a path of theirs.
	Group string `json:"group,omitempty"`
	Path  string `json:"path,omitempty"`
	// Reduce says what becomes of it.
	Reduce string `json:"reduce"`
	// Limit is how many values [Top] has.
	Limit int `json:"limit,omitempty"`
	// Parallel is how many tasks the instances get at a time.
	Parallel int `json:"parallel,omitempty"`
	// Timeout is how long it may take.
	Timeout time.Duration `json:"timeout,omitempty"`
}

// Validate says everything that is wrong with a job, with the names of the API's fields.
func (s *Spec) Validate() error {
	e := &fsm.Error{Kind: fsm.Invalid, Noun: "job", Message: "is not valid"}
	check := func(ok bool, field, format string, args ...any) {
		if !ok {
			e.Fields = append(e.Fields, fsm.FieldError{Field: field, Message: fmt.Sprintf(format, args...)})
		}
	}
	check(utf8.ValidString(s.Prefix), "prefix", "is not valid UTF-8")
	allowed, why := reductions[:len(reductions)-1], ""
	if s.Group != "" {
		allowed, why = groupReductions, " when a group computes the results"
		check(s.Value == "", "map.value", "must be omitted when a group is set, because its instances compute the results")
		check(s.By == "", "map.by", "must be omitted when a group is set, because its instances compute the results")
		check(!s.SkipInvalid, "skipInvalid", "must be omitted when a group is set, because its instances read the values")
		check(strings.HasPrefix(s.Path, "/"), "map.path", "must begin with a slash, such as /words")
		check(s.Parallel >= 0 && s.Parallel <= MaxParallel, "parallel", "must be between 1 and %d", MaxParallel)
	} else {
		for field, p := range map[string]string{"map.value": s.Value, "map.by": s.By} {
			check(jsontext.Pointer(p).IsValid(), field, "is %q and must be a JSON pointer, such as /total or /customer/country", p)
		}
		check(s.Path == "", "map.path", "needs a group")
		check(s.Parallel == 0, "parallel", "needs a group; without one, each node uses a single core")
	}
	check(slices.Contains(allowed, s.Reduce), "reduce", "must be one of %s%s", strings.Join(allowed, ", "), why)
	check(s.Limit == 0 || s.Reduce == Top, "limit", "applies only to top")
	check(s.Limit >= 0 && s.Limit <= MaxTop, "limit", "must be between 1 and %d", MaxTop)
	check(s.Timeout >= 0 && s.Timeout <= MaxTimeout, "timeout", "must be at most %s", MaxTimeout)
	if len(e.Fields) == 0 {
		return nil
	}
	slices.SortFunc(e.Fields, func(a, b fsm.FieldError) int { return strings.Compare(a.Field, b.Field) })
	return e
}

// ranked is how many values each group of the result names.
func (s *Spec) ranked() int {
	if s.Reduce == Top {
		return cmp.Or(s.Limit, usualTop)
	}
	return 1 // of min and max
}
