package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// kinds are those that files describe, in the order in which they need each
// other, with a field that each must have and no other has.
var kinds = []struct{ name, field string }{{"template", "driver"}, {"group", "template"}, {"policy", "metric"}, {"keyspace", "owners"}}

// item is one description of a resource in a file.
type item struct {
	source string // where it stands, for people
	kind   string
	names  []string // see pathOf
	fields document
}

// String names the item as commands do: "policy web busy".
func (i item) String() string { return i.kind + " " + strings.Join(i.names, " ") }

// itemOf reads a document as a description. What `get -o yaml` prints is one,
// too: its kind is that of its fields.
func itemOf(source string, d document) (item, error) {
	i := item{source: source, fields: d}
	for _, k := range kinds {
		said, given := d["kind"]
		_, has := d[k.field]
		if given && strings.EqualFold(fmt.Sprint(said), k.name) || !given && has {
			i.kind = k.name
		}
	}
	if i.kind == "" {
		return i, &usageError{text: source + " does not say what it describes", hint: "begin it with kind: template, group, policy or keyspace"}
	}
	delete(d, "kind")
	if i.kind == "template" {
		runProcess(d)
	}
	needs := []string{"name"}
	if i.kind == "policy" {
		needs = []string{"group", "name"}
	}
	for _, field := range needs {
		name, _ := d[field].(string)
		if name == "" {
			return i, usagef("%s is a %s without a %s", source, i.kind, field)
		}
		i.names = append(i.names, name)
	}
	return i, nil
}

// items reads the descriptions of files and directories, those first that
// others need.
func (a *app) items(paths []string) ([]item, error) {
	var list []item
	for _, path := range paths {
		files := []string{path}
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			files = nil
			for _, pattern := range []string{"*.json", "*.yaml", "*.yml"} {
				more, _ := filepath.Glob(filepath.Join(path, pattern)) // the pattern is a good one
				files = append(files, more...)
			}
		}
		for _, file := range files {
			docs, err := a.readDocuments(file)
			if err != nil {
				return nil, err
			}
			for n, d := range docs {
				i, err := itemOf(fmt.Sprintf("%s, document %d", file, n+1), d)
				if err != nil {
					return nil, err
				}
				if at := slices.IndexFunc(list, func(x item) bool { return x.String() == i.String() }); at >= 0 {
					return nil, usagef("%s describes %s, which %s describes already", i.source, i, list[at].source)
				}
				list = append(list, i)
			}
		}
	}
	if len(list) == 0 {
		return nil, usagef("%s describes nothing", strings.Join(paths, ", "))
	}
	rank := func(i item) int {
		return slices.IndexFunc(kinds, func(k struct{ name, field string }) bool { return k.name == i.kind })
	}
	slices.SortStableFunc(list, func(x, y item) int { return cmp.Compare(rank(x), rank(y)) })
	return list, nil
}

// applied is what became of an item.
type applied struct {
	Kind    string           `json:"kind"`
	Name    string           `json:"name"` // with that of its group before it: web/busy
	Result  string           `json:"result"`
	Changes []fsm.Difference `json:"changes,omitempty"`
}

var appliedView = view[applied]{
	name: func(x *applied) string { return x.Kind + "/" + x.Name },
	columns: []column[applied]{
		{title: "KIND", cell: func(x *applied) string { return x.Kind }},
		{title: "NAME", cell: func(x *applied) string { return x.Name }},
		{title: "RESULT", cell: func(x *applied) string { return x.Result }},
		{title: "CHANGES", cell: func(x *applied) string {
			texts := make([]string, len(x.Changes))
			for i, c := range x.Changes {
				texts[i] = c.String()
			}
			return dash(strings.Join(texts, ", "))
		}},
	},
}

func applyCommand(a *app) *cobra.Command {
	var files []string
	var wait *time.Duration
	cmd := a.verb("apply -f FILE", "Create or change all that files describe",
		"paceline apply -f web.yaml\npaceline apply -f shop/ --wait\n"+
			"paceline template get web -o yaml | sed s/v1/v2/ | paceline apply -f -", exactly(0),
		func(ctx context.Context, c *client.Client, _ []string) error {
			if len(files) == 0 {
				return &usageError{text: "no file was given", hint: "paceline apply -f FILE"}
			}
			items, err := a.items(files)
			if err != nil {
				return err
			}
			return a.apply(ctx, c, items, *wait)
		})
	cmd.Long = `Create or change all that files describe.

A file has one or more YAML documents, or one of JSON. Each says its kind (template, group,
policy or keyspace), its name, a policy also its group, and the fields of the API. Templates are
written first, then groups, policies and keyspaces. A field that is left out gets its default; a group's desired size and a policy's
evaluationPeriods stay as they are. Such a file is:

  kind: template
  name: web
  command: "@sample"
  healthCheck: {type: http, path: /healthz}
  ---
  kind: group
  name: web
  template: web
  minSize: 2
  maxSize: 5`
	cmd.GroupID = groupTools
	cmd.Flags().StringArrayVarP(&files, "file", "f", nil, "YAML or JSON file, a directory of them, or - for standard input; may be repeated")
	wait = waitFlag(cmd, "every instance of the groups is healthy")
	return cmd
}

// apply writes the items in turn until one fails, and shows what became of each.
func (a *app) apply(ctx context.Context, c *client.Client, items []item, wait time.Duration) error {
	var list []applied
	var templates []*fsm.Template
	var groups []*written
	var failure error
	for _, i := range items {
		w, err := submit(ctx, c, http.MethodPut, pathOf(i.kind, i.names...), i.fields)
		if err != nil {
			failure = i.failed(err, len(items)-len(list))
			break
		}
		list = append(list, applied{i.kind, strings.Join(i.names, "/"), w.result, w.changes})
		if i.kind == "group" {
			groups = append(groups, w)
		}
		if i.kind == "template" && w.result == changed {
			t := &fsm.Template{}
			if err := json.Unmarshal(w.answer.Body, t); err != nil {
				return err
			}
			templates = append(templates, t)
		}
	}
	if len(list) > 0 || failure == nil {
		if err := showList(a, a.Out, appliedView, list, ""); err != nil {
			return errors.Join(failure, err)
		}
	}
	if failure != nil {
		return failure
	}
	for _, t := range templates {
		a.warnUntold(a.tellOutdated(ctx, c, t))
	}
	for _, w := range groups {
		if err := a.awaitWritten(ctx, c, w, wait); err != nil {
			return err
		}
	}
	return nil
}

// failed says which item an error is of.
func (i item) failed(err error, left int) error {
	var p *client.Problem
	if !errors.As(err, &p) {
		return err
	}
	located := *p
	located.Detail = fmt.Sprintf("%s was not applied: %s", i.source, p.Detail)
	if left > 1 {
		located.Detail += fmt.Sprintf(" (not tried: %d more)", left-1)
	}
	return &located
}
