package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
)

func exportCommand(a *app) *cobra.Command {
	cmd := a.verb("export [DIRECTORY]", "Export the resources that files describe as YAML",
		"paceline export\npaceline export fleet/", checked(cobra.MaximumNArgs(1)),
		func(ctx context.Context, c *client.Client, args []string) error {
			if a.output == "name" {
				return usagef("export writes YAML or JSON, not names")
			}
			all, err := c.Export(ctx, strong)
			if err != nil {
				return err
			}
			a.noteUnexportedKinds(ctx, c)

			hasDirectory := len(args) > 0 && args[0] != "-"
			if (a.output == "json" || a.output == "jsonl") && !hasDirectory {
				return a.exportJSON(all.Items)
			}

			files := map[string][]byte{}
			for _, d := range all.Items {
				text, err := a.exportDocument(d)
				if err != nil {
					return err
				}
				name := exportFile(d)
				files[name] = append(files[name], text...)
			}
			if hasDirectory {
				return a.writeExport(args[0], files)
			}
			for _, name := range slices.Sorted(maps.Keys(files)) {
				if _, err := a.dataOut().Write(files[name]); err != nil {
					return err
				}
			}
			return nil
		})
	cmd.Long = cmd.Short + `.

The output goes to standard output, or to a directory that contains no YAML or JSON files yet.
Running "paceline plan" on it shows no changes. It includes the values of environment variables and
health check headers, but not secrets, keys, artifacts or the data of keyspaces and volumes.
Notifiers, pools, backup schedules and the ACME settings are exported only for admins.

With -o json, the output is one JSON array, which plan and apply also read. A directory always
gets YAML files; -o json then lists them.`
	return cmd
}

// exportFile names the file for a description. Kinds that release 0.3.0 did not export get files of their own, which
// a pipeline without an admin's token can leave out.
func exportFile(d client.Description) string {
	if fleetfile.KindNamed(d.Kind).Level > fsm.LevelOperations && fsm.IsAdminKind(d.Kind) {
		return d.Ref().Scope() + "." + d.Kind + ".yaml"
	}
	return d.Ref().Scope() + ".yaml"
}

// noteUnexportedKinds names the kinds that are above the cluster's feature level.
func (a *app) noteUnexportedKinds(ctx context.Context, c *client.Client) {
	status, err := c.Cluster(ctx)
	if err != nil {
		a.notef("note: could not check whether the cluster exports every kind: %v", err)
		return
	}

	for _, k := range fleetfile.Kinds {
		if status.FeatureLevel != 0 && k.Level > max(status.FeatureLevel, fsm.LevelOperations) {
			a.notef("note: kind %s is not exported, because the cluster is below feature level %d", k.Name, k.Level)
		}
	}
}

// exportDocument renders a description as YAML that begins with its kind and name, and warns of what it cannot carry.
func (a *app) exportDocument(d client.Description) ([]byte, error) {
	var fields map[string]any
	if err := json.Unmarshal(d.Fields, &fields); err != nil {
		return nil, err
	}
	out := bytes.NewBufferString("---\n")
	for _, text := range a.warnOfExport(d, fields) {
		_, _ = printf(out, "# %s\n", text)
	}
	if d.Kind == fsm.KindBackupSchedule && fields["paused"] == nil {
		_, _ = printf(out, "# in another cluster, first create a recovery key: paceline cluster recovery-key FILE\n")
	}

	head := document{"kind": d.Kind}
	if name, isNamed := fields["name"]; isNamed {
		head["name"] = name
	}
	delete(fields, "name")
	for _, part := range []document{head, fields} {
		raw, err := part.json()
		if err == nil {
			raw, err = toYAML(raw)
		}
		if err != nil {
			return nil, err
		}
		out.Write(raw)
	}
	return out.Bytes(), nil
}

// exportJSON writes descriptions as the documents of a file.
func (a *app) exportJSON(items []client.Description) error {
	documents := make([]map[string]any, len(items))
	for k, d := range items {
		decoder := json.NewDecoder(bytes.NewReader(d.Fields))
		decoder.UseNumber()
		if err := decoder.Decode(&documents[k]); err != nil {
			return err
		}

		a.warnOfExport(d, documents[k])
		documents[k]["kind"] = d.Kind
	}

	if a.output == "jsonl" {
		return showRows(a, a.Out, view[map[string]any]{}, documents)
	}
	return a.encode(a.Out, documents)
}

// warnOfExport prints and returns what a description cannot carry.
func (a *app) warnOfExport(d client.Description, fields map[string]any) (warnings []string) {
	warn := func(text string) { warnings = append(warnings, d.Kind+" "+d.Name+" "+text) }

	check, _ := fields["healthCheck"].(map[string]any)
	if hasNull(fields["environment"]) || hasNull(check["headers"]) {
		warn("has null in place of values that this token may not read; fill them in before running plan or apply")
	}
	if d.Kind == fsm.KindGroup && fields["version"] != nil {
		warn("is pinned to an older template version that exists only in this cluster")
	}
	if d.Kind == fsm.KindACME && fields["eabKeyId"] != nil {
		warn("lacks the key of its external account; in another cluster, first store that with paceline certificate configure")
	}

	a.printWarnings(warnings)
	return warnings
}

// hasNull reports whether a field is an object with a null value.
func hasNull(field any) bool {
	object, _ := field.(map[string]any)
	return slices.Contains(slices.Collect(maps.Values(object)), nil)
}

// writeExport never overwrites descriptions, and never mixes new ones with old ones. Only the
// user may read the files: the environment may have passwords.
func (a *app) writeExport(dir string, files map[string][]byte) error {
	if err := userfile.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	old, err := listFiles(dir)
	if err != nil {
		return err
	}
	if len(old.files) > 0 {
		return &usageError{text: old.files[0] + " already exists", hint: "export to a new directory"}
	}

	isListed := a.output == "json" || a.output == "jsonl"
	paths := []string{}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		path := filepath.Join(dir, name)
		if err := userfile.Write(path, userfile.New, files[name]); err != nil {
			return fmt.Errorf("the export is incomplete: %w", asWriteFailure(err))
		}
		paths = append(paths, path)
		if !isListed {
			_, _ = fmt.Fprintln(a.Out, path)
		}
	}

	if isListed {
		return a.encodeLine(a.Out, map[string][]string{"files": paths})
	}
	return nil
}
