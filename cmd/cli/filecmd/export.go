package filecmd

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
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
)

// ExportCommand makes `paceline export`.
func ExportCommand(env *command.Env) *cobra.Command {
	cmd := env.Verb("export [DIRECTORY]", "Export the resources that files describe as YAML",
		"paceline export\npaceline export fleet/", command.Args(cobra.MaximumNArgs(1)),
		func(ctx context.Context, c *client.Client, args []string) error {
			if env.Out.Format == "name" {
				return exit.Usagef("export writes YAML or JSON, not names")
			}
			all, err := c.Export(ctx, command.Strong)
			if err != nil {
				return err
			}

			hasDirectory := len(args) > 0 && args[0] != "-"
			if (env.Out.Format == "json" || env.Out.Format == "jsonl") && !hasDirectory {
				return exportJSON(env.Out, all.Items)
			}

			files := map[string][]byte{}
			for _, d := range all.Items {
				text, err := exportDocument(env.Out, d)
				if err != nil {
					return err
				}
				name := exportFile(d)
				files[name] = append(files[name], text...)
			}
			if hasDirectory {
				return writeExport(env.Out, args[0], files)
			}
			for _, name := range slices.Sorted(maps.Keys(files)) {
				if _, err := env.Out.DataOut().Write(files[name]); err != nil {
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

// exportDocument renders a description as YAML that begins with its kind and name, and warns of what it cannot carry.
func exportDocument(out *output.Printer, d client.Description) ([]byte, error) {
	var fields map[string]any
	if err := json.Unmarshal(d.Fields, &fields); err != nil {
		return nil, err
	}
	buffer := bytes.NewBufferString("---\n")
	for _, text := range warnOfExport(out, d, fields) {
		_, _ = output.Printf(buffer, "# %s\n", text)
	}
	if d.Kind == fsm.KindBackupSchedule && fields["paused"] == nil {
		_, _ = output.Printf(buffer, "# in another cluster, first create a recovery key: paceline cluster recovery-key FILE\n")
	}

	head := spec.Document{"kind": d.Kind}
	if name, isNamed := fields["name"]; isNamed {
		head["name"] = name
	}
	delete(fields, "name")
	for _, part := range []spec.Document{head, fields} {
		raw, err := part.JSON()
		if err == nil {
			raw, err = output.ToYAML(raw)
		}
		if err != nil {
			return nil, err
		}
		buffer.Write(raw)
	}
	return buffer.Bytes(), nil
}

// exportJSON writes descriptions as the documents of a file.
func exportJSON(out *output.Printer, items []client.Description) error {
	documents := make([]map[string]any, len(items))
	for k, d := range items {
		decoder := json.NewDecoder(bytes.NewReader(d.Fields))
		decoder.UseNumber()
		if err := decoder.Decode(&documents[k]); err != nil {
			return err
		}

		warnOfExport(out, d, documents[k])
		documents[k]["kind"] = d.Kind
	}

	if out.Format == "jsonl" {
		return output.WriteRows(out, out.Stdout, output.View[map[string]any]{}, documents)
	}
	return out.EncodeIndented(out.Stdout, documents)
}

// warnOfExport prints and returns warnings about the parts of a resource that its export lacks.
func warnOfExport(out *output.Printer, d client.Description, fields map[string]any) (warnings []string) {
	warn := func(text string) { warnings = append(warnings, d.Kind+" "+d.Name+" "+text) }

	hasHiddenHeader := func(name string) bool { return hasNull(spec.ObjectAt(fields, name)["headers"]) }
	if hasNull(fields["environment"]) || slices.ContainsFunc(fsm.CheckFields(), hasHiddenHeader) {
		warn("has null in place of values that this token may not read; fill them in before running plan or apply")
	}
	if d.Kind == fsm.KindGroup && fields["version"] != nil {
		warn("is pinned to an older template version that exists only in this cluster")
	}
	if d.Kind == fsm.KindACME && fields["eabKeyId"] != nil {
		warn("lacks the key of its external account; in another cluster, first store that with paceline certificate configure")
	}

	out.Warn(warnings)
	return warnings
}

// hasNull reports whether a field is an object with a null value.
func hasNull(field any) bool {
	object, _ := field.(map[string]any)
	return slices.Contains(slices.Collect(maps.Values(object)), nil)
}

// writeExport writes the files of an export into a directory. It refuses a directory that has fleet files already. Only the user may
// read the files, because variables may hold passwords.
func writeExport(out *output.Printer, dir string, files map[string][]byte) error {
	if err := userfile.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	old, err := listFiles(dir)
	if err != nil {
		return err
	}
	if len(old.files) > 0 {
		return &exit.UsageError{Text: old.files[0] + " already exists", Hint: "export to a new directory"}
	}

	isListed := out.Format == "json" || out.Format == "jsonl"
	paths := []string{}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		path := filepath.Join(dir, name)
		if err := userfile.Write(path, userfile.New, files[name]); err != nil {
			return fmt.Errorf("the export is incomplete: %w", exit.AsWriteFailure(err))
		}
		paths = append(paths, path)
		if !isListed {
			_, _ = fmt.Fprintln(out.Stdout, path)
		}
	}

	if isListed {
		return out.Encode(map[string][]string{"files": paths})
	}
	return nil
}
