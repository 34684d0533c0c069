package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/internal/input/units"
)

// document is a resource being put together from a file and flags. It is sent
// as it is: the server knows every rule, and reports all mistakes at once.
type document map[string]any

// open opens a file; - stands for standard input.
func (a *app) open(path string) (io.ReadCloser, error) {
	if path == "-" {
		return io.NopCloser(a.In), nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, usagef("%s: %v", path, errors.Unwrap(err)) // of an [os.PathError]
	}
	return f, nil
}

// set puts a value at a dotted path.
func (d document) set(path string, v any) {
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
	if _, hasObject := at[last].(map[string]any); !hasObject || v != (anyObject{}) {
		at[last] = v
	}
}

// anyObject is set as an empty object, unless a file has given that object fields.
type anyObject struct{}

// json renders the document.
func (d document) json() ([]byte, error) {
	raw, err := json.Marshal(map[string]any(d))
	if err != nil {
		return nil, usagef("cannot encode the input as JSON: %v", err)
	}
	return raw, nil
}

// named takes the resource's name from the arguments or else from the file.
func (d document) named(args []string, at int, field string) (string, error) {
	if len(args) > at {
		return args[at], nil
	}
	if name, ok := d[field].(string); ok && name != "" {
		return name, nil
	}
	return "", usagef("missing %s: pass it as an argument or set it in the file", field)
}

// field ties a flag to a place in the document.
type field struct {
	flag, path string
	read       func(*cobra.Command) (any, error)
}

// fields are the flags of a command that fill a document.
type fields []field

// pathOfFlag is the annotation of a flag that names its place in the document.
const pathOfFlag = "path"

// tie makes a flag that is there fill a place of the document.
func (f *fields) tie(c *cobra.Command, flag, path string, read func(*cobra.Command) (any, error)) {
	_ = c.Flags().SetAnnotation(flag, pathOfFlag, []string{path})
	*f = append(*f, field{flag, path, read})
}

func (f *fields) text(c *cobra.Command, flag, path, help string) {
	c.Flags().String(flag, "", help)
	f.tie(c, flag, path, func(c *cobra.Command) (any, error) { return c.Flags().GetString(flag) })
}

func (f *fields) integer(c *cobra.Command, flag, path, help string) {
	c.Flags().Int(flag, 0, help)
	for _, unit := range []units.Unit{units.MiB, units.GiB} {
		if strings.HasSuffix(path, string(unit)) {
			units.AcceptSize(c.Flag(flag), unit)
		}
	}
	f.tie(c, flag, path, func(c *cobra.Command) (any, error) { return c.Flags().GetInt(flag) })
}

func (f *fields) number(c *cobra.Command, flag, path, help string) {
	c.Flags().Float64(flag, 0, help)
	if strings.HasSuffix(path, ".cpu") {
		units.AcceptCPU(c.Flag(flag))
	}
	f.tie(c, flag, path, func(c *cobra.Command) (any, error) { return c.Flags().GetFloat64(flag) })
}

// percent wants the sign, or nobody could tell whether 0.5 is a half or half a percent.
func (f *fields) percent(c *cobra.Command, flag, path, help string) {
	c.Flags().String(flag, "", help)
	f.tie(c, flag, path, func(c *cobra.Command) (any, error) {
		text, signed := strings.CutSuffix(c.Flag(flag).Value.String(), "%")
		v, err := strconv.ParseFloat(text, 64)
		if err != nil || !signed && v != 0 {
			return nil, fmt.Errorf("--%s must be a percentage, such as 5%%", flag)
		}
		return v, nil
	})
}

func (f *fields) span(c *cobra.Command, flag, path, help string) {
	c.Flags().Duration(flag, 0, help)
	f.tie(c, flag, path, func(c *cobra.Command) (any, error) {
		d, err := c.Flags().GetDuration(flag)
		return d.String(), err
	})
}

// adaptFlags applies [units.Adapt] to a command and to those below it.
func adaptFlags(c *cobra.Command) {
	units.Adapt(c.PersistentFlags())
	units.Adapt(c.Flags())
	for _, below := range c.Commands() {
		adaptFlags(below)
	}
}

func (f *fields) boolean(c *cobra.Command, flag, path, help string) {
	c.Flags().Bool(flag, false, help)
	f.tie(c, flag, path, func(c *cobra.Command) (any, error) { return c.Flags().GetBool(flag) })
}

func (f *fields) list(c *cobra.Command, flag, path, help string) {
	c.Flags().StringArray(flag, nil, help)
	f.tie(c, flag, path, func(c *cobra.Command) (any, error) { return c.Flags().GetStringArray(flag) })
}

func (f *fields) pairs(c *cobra.Command, flag, path, help string) {
	c.Flags().StringArray(flag, nil, help+" (key=value, repeatable)")
	f.tie(c, flag, path, func(c *cobra.Command) (any, error) {
		out := map[string]any{}
		return out, addPairs(c, flag, out)
	})
}

// addPairs adds the key=value arguments of a flag to a map.
func addPairs(c *cobra.Command, flag string, out map[string]any) error {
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

// fill sets what the user gave as flags.
func (f fields) fill(c *cobra.Command, d document) error {
	for _, x := range f {
		if !c.Flags().Changed(x.flag) {
			continue
		}
		v, err := x.read(c)
		if err != nil {
			return usage(c, err)
		}
		d.set(x.path, v)
	}
	return nil
}

// given reports whether any of the flags was used.
func (f fields) given(c *cobra.Command) bool {
	return slices.ContainsFunc(f, func(x field) bool { return c.Flags().Changed(x.flag) })
}
