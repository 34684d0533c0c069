package exit

import (
	"errors"
	"reflect"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
)

// upgradeHint is the hint for a request that a node is too old for.
const upgradeHint = "this node runs an older version; upgrade all nodes first, or use a matching paceline binary"

var (
	unknownPathText = regexp.MustCompile(`^path "/v1(/[^/"]+)+": does not exist`)
	invalidKindText = regexp.MustCompile(`\b(` + strings.Join(fleetfile.KindNames(), "|") + `) "[^"]*": is not valid`)
	listIndex       = regexp.MustCompile(`\[\d+\]`)
)

// ExplainOldNode rewords the error of a node that lacks a path, parameter or field which this program knows.
// A misspelled field in a file keeps its error.
func ExplainOldNode(cmd *cobra.Command, err error) {
	p, is := errors.AsType[*client.Problem](err)
	if !is || cmd.Name() == "api" { // its user writes the request, so the API's wording fits
		return
	}
	if isUnknownPath(p) {
		p.Hint = upgradeHint
	}

	for k, x := range p.Errors {
		isNewField := strings.HasPrefix(x.Message, "is not a known field") && (isSetByFlag(cmd, x.Field) || IsFieldOfKind(kindOf(cmd, p), x.Field))
		if isNewField || strings.HasPrefix(x.Message, "is not a known parameter") {
			p.Errors[k].Message = "is not supported by the node's version"
			p.Hint = upgradeHint
		}
	}
}

// isUnknownPath reports whether a node has responded that its API lacks the request's path.
func isUnknownPath(p *client.Problem) bool {
	return p.Code == fsm.NotFound && unknownPathText.MatchString(p.Detail)
}

// isSetByFlag reports whether the user has given a flag that sets the field, or a field within it.
func isSetByFlag(cmd *cobra.Command, field string) (isSet bool) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		for _, path := range f.Annotations[FieldsAnnotation] {
			isSet = isSet || strings.HasPrefix(path+".", field+".")
		}
	})
	return isSet
}

// kindOf returns the kind of resource that an error is about. If the error names no kind, it returns the command's noun.
func kindOf(cmd *cobra.Command, p *client.Problem) string {
	if match := invalidKindText.FindStringSubmatch(p.Detail); match != nil {
		return match[1]
	}
	if cmd.HasParent() {
		return cmd.Parent().Name()
	}
	return ""
}

// IsFieldOfKind reports whether a kind of resource has a field in this version.
func IsFieldOfKind(kind, field string) bool {
	t := fleetfile.KindNamed(kind).Type
	if t == nil {
		return false
	}

	for name := range strings.SplitSeq(listIndex.ReplaceAllString(field, ""), ".") {
		t = typeOfField(t, name)
		if t == nil {
			return false
		}
	}
	return true
}

// typeOfField returns the type of a struct's field with a JSON name, or the type of a map's values; nil if there is none.
func typeOfField(t reflect.Type, name string) reflect.Type {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}

	switch t.Kind() {
	case reflect.Map:
		return t.Elem()
	case reflect.Struct:
		for _, f := range reflect.VisibleFields(t) {
			if tag, _, _ := strings.Cut(f.Tag.Get("json"), ","); tag == name {
				return f.Type
			}
		}
	}
	return nil
}
