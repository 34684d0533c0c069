// Package spec puts the description of a resource together from flags and a file, and makes the verbs create and
// update that send it.
package spec

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/internal/input/units"
)

// Document holds the fields of a resource, from a file and from flags. The CLI does not validate them: the server
// knows every rule, and reports all mistakes at once.
type Document map[string]any

// Set sets the field at a dotted path, such as "service.hosts", and creates the objects on the way.
func (d Document) Set(path string, v any) {
	at := map[string]any(d)
	parts := strings.Split(path, ".")
	for _, p := range parts[:len(parts)-1] {
		inner, ok := at[p].(map[string]any)
		if !ok {
			inner = map[string]any{}
			at[p] = inner
		}
		at = inner
	}

	last := parts[len(parts)-1]
	_, hasObject := at[last].(map[string]any)
	if hasObject && v == (AnyObject{}) {
		return
	}
	at[last] = v
}

// AnyObject is a value for [Document.Set] that creates an empty object, and leaves an existing one as it is.
type AnyObject struct{}

// JSON encodes the document.
func (d Document) JSON() ([]byte, error) {
	raw, err := json.Marshal(map[string]any(d))
	if err != nil {
		return nil, exit.Usagef("cannot encode the input as JSON: %v", err)
	}
	return raw, nil
}

// field ties a flag to a place in the document.
type field struct {
	flag, path string
	read       func(*cobra.Command) (any, error)
}

// Fields are the flags of a command that fill a document.
type Fields []field

// Tie makes an existing flag set the field at a path, to the value that read returns.
func (f *Fields) Tie(c *cobra.Command, flag, path string, read func(*cobra.Command) (any, error)) {
	_ = c.Flags().SetAnnotation(flag, exit.FieldsAnnotation, []string{path})
	f.AlsoSet(flag, path, read)
}

// AlsoSet makes a flag set a further field. Errors about that field do not name the flag.
func (f *Fields) AlsoSet(flag, path string, read func(*cobra.Command) (any, error)) {
	*f = append(*f, field{flag, path, read})
}

// Text adds a flag that sets the field at a path to a text.
func (f *Fields) Text(c *cobra.Command, flag, path, help string) {
	c.Flags().String(flag, "", help)
	f.Tie(c, flag, path, func(c *cobra.Command) (any, error) { return c.Flags().GetString(flag) })
}

// Integer adds a flag for a whole number. A field in MiB or GiB also accepts a size with a unit.
func (f *Fields) Integer(c *cobra.Command, flag, path, help string) {
	c.Flags().Int(flag, 0, help)
	for _, unit := range []units.Unit{units.MiB, units.GiB} {
		if strings.HasSuffix(path, string(unit)) {
			units.AcceptSize(c.Flag(flag), unit)
		}
	}
	f.Tie(c, flag, path, func(c *cobra.Command) (any, error) { return c.Flags().GetInt(flag) })
}

// Number adds a flag for a number. A field of CPU cores also accepts a value such as 500m.
func (f *Fields) Number(c *cobra.Command, flag, path, help string) {
	c.Flags().Float64(flag, 0, help)
	if strings.HasSuffix(path, ".cpu") {
		units.AcceptCPU(c.Flag(flag))
	}
	f.Tie(c, flag, path, func(c *cobra.Command) (any, error) { return c.Flags().GetFloat64(flag) })
}

// Percent adds a flag for a percentage. It requires the % sign, because 0.5 could mean a half or half a percent.
func (f *Fields) Percent(c *cobra.Command, flag, path, help string) {
	c.Flags().String(flag, "", help)
	f.Tie(c, flag, path, func(c *cobra.Command) (any, error) {
		text, hasSign := strings.CutSuffix(c.Flag(flag).Value.String(), "%")
		v, err := strconv.ParseFloat(text, 64)
		if err != nil || (!hasSign && v != 0) {
			return nil, fmt.Errorf("--%s must be a percentage, such as 5%%", flag)
		}
		return v, nil
	})
}

// Duration adds a flag for a duration.
func (f *Fields) Duration(c *cobra.Command, flag, path, help string) {
	c.Flags().Duration(flag, 0, help)
	f.Tie(c, flag, path, func(c *cobra.Command) (any, error) {
		d, err := c.Flags().GetDuration(flag)
		return d.String(), err
	})
}

// Bool adds a flag that is true or false.
func (f *Fields) Bool(c *cobra.Command, flag, path, help string) {
	c.Flags().Bool(flag, false, help)
	f.Tie(c, flag, path, func(c *cobra.Command) (any, error) { return c.Flags().GetBool(flag) })
}

// List adds a repeatable flag for a list of texts.
func (f *Fields) List(c *cobra.Command, flag, path, help string) {
	c.Flags().StringArray(flag, nil, help)
	f.Tie(c, flag, path, func(c *cobra.Command) (any, error) { return c.Flags().GetStringArray(flag) })
}

// Pairs adds a repeatable flag for the entries of a map, as key=value.
func (f *Fields) Pairs(c *cobra.Command, flag, path, help string) {
	c.Flags().StringArray(flag, nil, help+" (key=value, repeatable)")
	f.Tie(c, flag, path, func(c *cobra.Command) (any, error) {
		out := map[string]any{}
		return out, AddPairs(c, flag, out)
	})
}

// AddPairs adds the key=value arguments of a flag to a map.
func AddPairs(c *cobra.Command, flag string, out map[string]any) error {
	list, err := c.Flags().GetStringArray(flag)
	if err != nil {
		return err
	}

	for _, kv := range list {
		k, v, ok := strings.Cut(kv, "=")
		if !ok {
			return fmt.Errorf("--%s must be key=value, not %q", flag, kv)
		}
		out[k] = v
	}
	return nil
}

// Fill sets the fields whose flags the user has given.
func (f Fields) Fill(c *cobra.Command, d Document) error {
	for _, x := range f {
		if !c.Flags().Changed(x.flag) {
			continue
		}
		v, err := x.read(c)
		if err != nil {
			return exit.AsUsage(c, err)
		}
		d.Set(x.path, v)
	}
	return nil
}

// Given reports whether any of the flags was used.
func (f Fields) Given(c *cobra.Command) bool {
	return slices.ContainsFunc(f, func(x field) bool { return c.Flags().Changed(x.flag) })
}

// DecodeInto reads a document into a value, and refuses fields that the value does not have.
func DecodeInto(v any, d Document, source string) error {
	raw, err := d.JSON()
	if err != nil {
		return err
	}
	in := json.NewDecoder(bytes.NewReader(raw))
	in.DisallowUnknownFields()
	if err := in.Decode(v); err != nil {
		return exit.Usagef("cannot parse %s: %s", source, strings.TrimPrefix(err.Error(), "json: "))
	}
	return nil
}

// ObjectAt returns a field of a document that is an object, or nil.
func ObjectAt(d Document, field string) map[string]any {
	switch object := d[field].(type) {
	case map[string]any:
		return object
	case Document:
		return object
	}
	return nil
}
