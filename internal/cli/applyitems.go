package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
	"github.com/pacelinehq/paceline/internal/input/yamlfile"
)

// item is one description of a resource in a file.
type item struct {
	source string // where it stands, for people; no two items have the same
	origin *origin
	kind   string
	names  []string // see pathOf
	fields document
	// artifactFile is the file in which a template's artifact is written. A path is relative to it.
	artifactFile string
}

// String names the item as commands do: "policy web busy".
func (i item) String() string { return i.kind + " " + strings.Join(i.names, " ") }

// fleet is what the files of one command describe.
type fleet struct {
	items   []item
	sources map[string]string // of the items, by their names

	skipped, subdirectories []string

	reader  yamlfile.Reader
	decoder yamlfile.Decoder
}

// add reads a document as a description.
func (f *fleet) add(file string, from *origin, source string) error {
	i := item{source: source, origin: from, artifactFile: file}
	i.kind, i.names = fleetfile.Identify(from.value)

	isCompose := i.kind == "" && from.value.Get("kind") == nil && from.value.Get("services") != nil
	if isCompose {
		return &usageError{text: from.String() + ": this is a Compose file", hint: "name it with the first -f, by its path, and without Paceline's own files"}
	}
	if first := f.sources[i.String()]; first != "" {
		return &usageError{text: fmt.Sprintf("%s: %s is already defined in %s", source, i, first), hint: "remove or rename one of them"}
	}

	f.decoder.Name = from.file
	resource, err := fleetfile.Read(&f.decoder, from.value, source)
	if err != nil {
		return errInput(err)
	}
	i.fields = resource.Fields
	from.explanations, from.blanks = f.decoder.Explanations, resource.Blanks

	f.sources[i.String()] = source
	f.items = append(f.items, i)
	return nil
}

// items reads the descriptions of files and directories, those first that others need.
func (a *app) items(paths []string) ([]item, error) {
	f, err := a.readFleet(paths)
	if err != nil {
		return nil, err
	}
	return f.items, nil
}

func (a *app) readFleet(paths []string) (*fleet, error) {
	f := &fleet{sources: map[string]string{}}
	defer a.noteSubdirectories(f, paths) // also with an error, which a skipped directory may explain

	for _, path := range paths {
		l, err := listFiles(path)
		if err != nil {
			return nil, err
		}
		a.noteSkipped(l)
		f.skipped = append(f.skipped, l.skipped...)
		f.subdirectories = append(f.subdirectories, l.subdirectories...)

		for _, file := range l.files {
			if err := a.addFile(f, file); err != nil {
				return nil, err
			}
		}
	}
	if len(f.items) == 0 {
		return nil, usagef("no resources found in %s", strings.Join(paths, ", "))
	}

	if err := completeTemplates(f.items, &f.reader); err != nil {
		return nil, err
	}
	for _, i := range f.items {
		if err := i.origin.checkEntries(i.fields); err != nil {
			return nil, err
		}
	}

	slices.SortStableFunc(f.items, func(x, y item) int { return cmp.Compare(kindIndex(x.kind), kindIndex(y.kind)) })
	return f, nil
}

func (a *app) addFile(f *fleet, file string) error {
	docs, err := a.parseFile(&f.reader, file)
	if err != nil {
		return err
	}

	isTaken := map[int]bool{}
	for n, from := range docs {
		source := from.String()
		if isTaken[from.value.Line] { // as in JSON without line breaks
			source += fmt.Sprintf(", document %d", n+1)
		}
		isTaken[from.value.Line] = true

		if err := f.add(file, from, source); err != nil {
			return err
		}
		a.warnOfBlanks(from)
	}
	return nil
}

// locate adds their lines to the fields that a node has refused. Its error begins with the item's source.
func (f *fleet) locate(cmd *cobra.Command, err error) error {
	problem, isProblem := errors.AsType[*client.Problem](err)
	if !isProblem {
		return err
	}

	for _, i := range f.items {
		if strings.HasPrefix(problem.Detail, i.source+": ") {
			return i.origin.locate(cmd, err)
		}
	}
	return err
}
