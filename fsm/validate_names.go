package fsm

import (
	"crypto/sha256"
	"encoding/hex"
	"regexp"
	"slices"
	"strings"
)

// Limits of names, labels and text that users give. They bound what one row
// may cost on every node.
const (
	maxName            = 63
	maxLabels          = 64
	maxLabelKey        = 64
	maxLabelValue      = 256
	maxReason          = 256
	maxArgs            = 128
	maxArg             = 4096
	maxEnvironment     = 128
	maxUserData        = 16 << 10
	maxGRPCService     = 256
	maxCheckHeaders    = 16
	maxCheckHeaderName = 128
	maxCheckStatuses   = 16
	maxZones           = 64
	maxGroupSize       = 10_000
	maxPolicies        = 32
	maxRequestID       = 128
	maxNodeCPU         = 4096
	maxNodeMemory      = 1 << 34 // MiB
	maxPeriods         = 60
	maxMetricName      = 64
	maxMetricsGroup    = 32
	keptVersions       = 5 // of each template, besides those in use
)

// MaxCommandBytes bounds the encoded body of one command; a batch of commands
// is bounded by the proposer.
const MaxCommandBytes = 1 << 20

var (
	metricPattern = regexp.MustCompile(`^[a-zA-Z][a-zA-Z0-9_.:-]*$`)
	envPattern    = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)
)

// NamePattern is what every name must match; it is quoted in error messages.
const NamePattern = `^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`

// ValidName reports whether s may name a noun: whether it matches [NamePattern].
// Every replica asks for every write, so it does without a regular expression.
func ValidName(s string) bool {
	other := func(c rune) bool { return (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' }
	return s != "" && len(s) <= maxName && s[0] != '-' && s[len(s)-1] != '-' && !strings.ContainsFunc(s, other)
}

func (f *fieldErrors) name(field, s string) {
	f.check(ValidName(s), field, "must match %s (lower-case letters, digits and dashes, at most 63)", NamePattern)
}

func (f *fieldErrors) labels(field string, labels map[string]string) {
	if len(labels) == 0 {
		return
	}
	f.check(len(labels) <= maxLabels, field, "has more than %d entries", maxLabels)
	for _, k := range sortedKeys(labels) {
		if k == "" || len(k) > maxLabelKey {
			f.add(field, "has a key of %d bytes, 1 to %d are allowed", len(k), maxLabelKey)
		}
		if n := len(labels[k]); n > maxLabelValue {
			f.add(field+"."+k, "has %d bytes, at most %d are allowed", n, maxLabelValue)
		}
	}
}

// sortedKeys returns the keys of a map in order: maps are never walked in
// their own.
func sortedKeys[V any](m map[string]V) []string {
	keys := make([]string, 0, len(m))
	for k := range m { //archtest:ok the keys are sorted before anything looks at them
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}

func (f *fieldErrors) metric(field, s string) {
	f.check(ValidMetric(s), field,
		"must be a name such as cpu or queue_depth, at most %d characters", maxMetricName)
}

// ValidMetric reports whether s may name a metric.
func ValidMetric(s string) bool {
	return len(s) <= maxMetricName && metricPattern.MatchString(s)
}

// Slug returns a text in lower case, with one dash for each run of other characters than letters and digits, and none at its ends.
func Slug(text string) string {
	isSeparator := func(r rune) bool { return (r < 'a' || r > 'z') && (r < '0' || r > '9') }
	return strings.Join(strings.FieldsFunc(strings.ToLower(text), isSeparator), "-")
}

// Shortened returns a name of at most limit bytes. A longer one ends in a hash of the whole, so that it stays distinct.
func Shortened(name string, limit int) string {
	if len(name) <= limit {
		return name
	}

	sum := sha256.Sum256([]byte(name))
	end := hex.EncodeToString(sum[:4])
	return name[:limit-len(end)] + end
}
