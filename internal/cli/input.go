package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v4"
)

// document is a resource being put together from a file and flags. It is sent
// as it is: the server knows every rule, and reports all mistakes at once.
type document map[string]any

// readDocument reads the one document of a file given with -f: YAML or JSON, -
// for standard input. It may say that it is of a kind.
func (a *app) readDocument(path, kind string) (document, error) {
	if path == "" {
		return document{}, nil
	}
	docs, err := a.readDocuments(path)
	switch {
	case err != nil:
		return nil, err
	case len(docs) > 1:
		return nil, &usageError{text: fmt.Sprintf("%s contains %d documents, but this command accepts only one", path, len(docs)), hint: "paceline apply -f " + path + " applies all of them"}
	case len(docs) == 0:
		return document{}, nil
	}
	if said, _ := docs[0]["kind"].(string); strings.EqualFold(said, kind) {
		delete(docs[0], "kind")
	}
	return docs[0], nil
}

// readDocuments reads all documents of a file that are not empty.
func (a *app) readDocuments(path string) ([]document, error) {
	raw, err := a.readFile(path)
	if err != nil {
		return nil, err
	}
	var docs []document
	for d := yaml.NewDecoder(bytes.NewReader(raw)); ; {
		// A named type would also become that of the maps within, which set does
		// not know then.
		var doc map[string]any
		var node yaml.Node
		err := d.Decode(&node)
		if errors.Is(err, io.EOF) {
			return docs, nil
		}
		if err == nil {
			keepText(&node, "", false)
			err = node.Decode(&doc)
		}
		if err != nil {
			return nil, errYAML(path, err)
		}
		if doc != nil {
			docs = append(docs, doc)
		}
	}
}

// errYAML explains why a file cannot be read.
func errYAML(path string, err error) error {
	if twice := kindTwice.FindStringSubmatch(err.Error()); twice != nil {
		return &usageError{text: fmt.Sprintf("%s, line %s: duplicate kind field", path, twice[1]), hint: "separate documents with a --- line"}
	}
	if strings.Contains(err.Error(), "did not find expected alphabetic or numeric character") { // the name of an alias or an anchor
		return &usageError{text: fmt.Sprintf("cannot parse %s: %v", path, err), hint: `quote a value that begins with * or &, such as "*/5 * * * *"`}
	}
	return usagef("cannot parse %s: %v", path, err)
}

var kindTwice = regexp.MustCompile(`line (\d+): mapping key "kind" already defined`)

// textFields are those whose values, and all within them, are text whatever they
// look like: a version 1.10 is not the number 1.1. A name that is not text
// everywhere has its parent's before it.
var textFields = []string{
	"name", "group", "template", "command", "args", "environment", "labels", "nodeLabels", "zones", "hosts",
	"extends", "artifact", "registrySecret", "healthCheck.host", "healthCheck.headers", "healthCheck.statuses",
}

// keepText makes the scalars of text fields the text that was written, and dates
// everywhere: no field has YAML's own form of them. name is the key of n.
func keepText(n *yaml.Node, name string, text bool) {
	if text && n.Kind == yaml.AliasNode && n.Alias.Kind == yaml.ScalarNode {
		*n = yaml.Node{Kind: yaml.ScalarNode, Tag: n.Alias.Tag, Value: n.Alias.Value} // its anchor may be a number
	}
	tag := n.ShortTag()
	if tag == "!!timestamp" || text && slices.Contains([]string{"!!int", "!!float", "!!bool"}, tag) {
		n.Tag = "!!str"
	}
	for i, x := range n.Content {
		key := ""
		if n.Kind == yaml.MappingNode && i%2 == 1 {
			key = n.Content[i-1].Value
		}
		keepText(x, key, text || slices.Contains(textFields, key) || slices.Contains(textFields, name+"."+key))
	}
}

func (a *app) readFile(path string) ([]byte, error) {
	in, err := a.open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = in.Close() }()
	raw, err := io.ReadAll(io.LimitReader(in, maxInput+1))
	if err != nil {
		return nil, usagef("cannot read %s: %v", path, err)
	}
	if len(raw) > maxInput {
		return nil, usagef("%s is larger than %d bytes", path, maxInput)
	}
	return raw, nil
}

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
	f.tie(c, flag, path, func(c *cobra.Command) (any, error) { return c.Flags().GetInt(flag) })
}

func (f *fields) number(c *cobra.Command, flag, path, help string) {
	c.Flags().Float64(flag, 0, help)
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
