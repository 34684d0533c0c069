package fleetfile

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/input/yamlfile"
)

// limitField matches the fields, of any kind of resource, that limit its size, its resources, or the requests that it accepts.
var limitField = regexp.MustCompile(`^(` +
	`(runFirst\.)?resources\.\w+|minSize|maxSize|min|max|keep|quotaMiB|scaling\.maxHourlyCost|schedule\.(floor|ceiling)|` +
	`service\.(limits\.\w+|hosts|canonicalHost|pathPrefix|listeners|allowFrom|basicAuthSecret))$`)

// Blanks are the fields of a document that have nothing after their colon, as an unset variable leaves them in a generated file.
// They count as null.
type Blanks struct {
	file   string
	fields []yamlfile.Blank
}

// BlanksOf returns the blank fields of the last decoded document.
func BlanksOf(decoder *yamlfile.Decoder) Blanks {
	return Blanks{file: decoder.Name, fields: decoder.Blanks}
}

// Warnings names the blank fields and their effect.
func (b Blanks) Warnings() (warnings []string) {
	for _, blank := range b.fields {
		effect := "it counts as null, which removes what it had; give it a value"
		switch blank.Field {
		case "service": // reading it as {} would publish a private program
			effect = "the group has no route; write service: {} to give it one"
		case "service.https", "service.internal": // a node refuses them, or the change has a warning of its own
			continue
		}

		warning := textfile.Error{Name: b.file, Line: blank.Line, Cause: fmt.Sprintf("%s has no value, so %s, or remove the line", blank.Field, effect)}
		warnings = append(warnings, warning.Error())
	}
	return warnings
}

// IsEmpty reports whether the document has no blank field.
func (b Blanks) IsEmpty() bool { return len(b.fields) == 0 }

// Check returns a [*textfile.Error] if a blank field or section would remove a limit or a host that the stored resource has.
// Changes are the differences between the stored resource and the document.
func (b Blanks) Check(changes []fsm.Difference) error {
	for _, change := range changes {
		if change.From == nil || change.From == 0.0 || !limitField.MatchString(change.Field) {
			continue
		}

		covers := func(blank yamlfile.Blank) bool { return strings.HasPrefix(change.Field+".", blank.Field+".") }
		if k := slices.IndexFunc(b.fields, covers); k >= 0 {
			return b.errRemoves(b.fields[k], change)
		}
	}
	return nil
}

func (b Blanks) errRemoves(blank yamlfile.Blank, change fsm.Difference) error {
	lost := change.Field
	if lost == blank.Field {
		lost = "the present one"
	}

	return &textfile.Error{
		Name: b.file, Line: blank.Line,
		Cause:  fmt.Sprintf("%s has no value, which would remove %s (%.80s)", blank.Field, lost, fmt.Sprint(change.From)),
		Remedy: "give it a value; to remove the setting on purpose, omit the field for apply, or write null for update",
	}
}
