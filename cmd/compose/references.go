package compose

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"path/filepath"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/pacelinehq/paceline/internal/input/yamlfile"
)

// The library opens the files of include and extends by itself, wherever they are. So the reader follows them first.

// maxFiles bounds the files of a project.
const maxFiles = 100

const moveInside = "copy it into the project's directory, which is that of the first Compose file; or " + includeAbove

// includeAbove widens the project's directory. An included file's name does not count.
const includeAbove = "write a compose.yaml above it that has only the project's name and `include` with this file"

// fileRole says how the library resolves the paths in a file.
type fileRole struct {
	base       string // the directory to which they are relative
	isIncluded bool
	isExtended bool // its includes do not count
}

type visit struct {
	path string
	role fileRole
}

// readFile returns the text of a Compose file, after it has checked all files that this one names.
func (r *reader) readFile(path string, role fileRole) ([]byte, error) {
	name := r.display(path)
	if r.visited[visit{path, role}] {
		return nil, nil
	}
	r.visited[visit{path, role}] = true
	if len(r.visited) > maxFiles {
		return nil, refusal(Place{File: name}, "merge some of them", "the project has more than %d Compose files", maxFiles)
	}

	text, err := r.project.options.Drafts.ReadFile(path)
	if err != nil {
		return nil, errReading(name, err)
	}
	docs, err := parse(name, text)
	if err != nil {
		return nil, err
	}

	for _, doc := range docs {
		if err := cmp.Or(r.followIncludes(doc, role), r.followExtends(doc, role)); err != nil {
			return nil, err
		}
		r.project.documents = append(documents{doc}, r.project.documents...)
	}
	return text, nil
}

func parse(name string, text []byte) (docs documents, err error) {
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	for {
		var n yaml.Node
		err := decoder.Decode(&n)
		if errors.Is(err, io.EOF) {
			return docs, nil
		}
		if err != nil {
			return nil, errSyntax(name, err)
		}
		if len(n.Content) == 0 {
			continue
		}

		doc := document{file: name, root: n.Content[0]}
		if err := checkDocument(doc); err != nil {
			return nil, err
		}
		docs = append(docs, doc)
	}
}

// checkDocument refuses what would make the library read the document differently from [all], or take long.
func checkDocument(doc document) error {
	if kind := get(doc.root, "kind"); kind != nil {
		return refusal(Place{doc.file, kind.Line}, "apply it with a command of its own", "this is one of Paceline's own files, and the first is a Compose file")
	}

	values := 0
	var check func(n *yaml.Node, depth int) error
	check = func(n *yaml.Node, depth int) error {
		n = resolved(n)
		values++
		if values > yamlfile.MaxValues || depth > yamlfile.MaxDepth {
			return refusal(Place{doc.file, n.Line}, "use fewer aliases", "the file has more than %d values or %d levels", yamlfile.MaxValues, yamlfile.MaxDepth)
		}
		if n.ShortTag() == "!!binary" {
			return refusal(Place{doc.file, n.Line}, "write the value as text", "!!binary is not supported")
		}

		for _, inner := range n.Content {
			if err := check(inner, depth+1); err != nil {
				return err
			}
		}
		return nil
	}
	return check(doc.root, 0)
}

func (r *reader) followExtends(doc document, role fileRole) error {
	for _, file := range append(all(doc.root, "services", "*", "extends", "file"), all(doc.root, "jobs", "*", "extends", "file")...) {
		path, err := r.reference(doc, file, role.base, pathFile)
		if err != nil {
			return err
		}
		if _, err := r.readFile(path, fileRole{base: filepath.Dir(path), isExtended: true}); err != nil {
			return err
		}
	}
	return nil
}

func (r *reader) followIncludes(doc document, role fileRole) error {
	if role.isExtended {
		return nil
	}
	if own := get(doc.root, extensionKey); own != nil && role.isIncluded {
		return refusal(Place{doc.file, own.Line}, "move it to the file that includes this one", "%s has no effect at the top of an included file", extensionKey)
	}

	for _, list := range all(doc.root, "include") {
		for _, item := range itemsOf(list) {
			if err := r.followInclude(doc, item, role); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *reader) followInclude(doc document, item *yaml.Node, role fileRole) error {
	at := Place{doc.file, item.Line}
	written := map[string][]*yaml.Node{}
	if item.Kind == yaml.ScalarNode {
		written["path"] = []*yaml.Node{item}
	}
	for _, e := range entriesOf(item) {
		key := strings.ToLower(e.key.Value) // the library ignores the case here
		if written[key] != nil {
			return refusal(at, "write it once", "include has %s twice", key)
		}
		written[key] = scalarsOf(e.value)
	}

	for _, n := range written["env_file"] {
		if _, err := r.reference(doc, n, role.base, pathFile); err != nil {
			return err
		}
	}

	inner := fileRole{isIncluded: true}
	for _, n := range written["project_directory"] {
		var err error
		if inner.base, err = r.reference(doc, n, role.base, pathDirectory); err != nil {
			return err
		}
	}

	for _, n := range written["path"] {
		path, err := r.reference(doc, n, role.base, pathFile)
		if err != nil {
			return err
		}
		inner.base = cmp.Or(inner.base, filepath.Dir(path))
		if _, err := r.hasDefaultEnvFile(inner.base); err != nil {
			return err
		}
		if _, err := r.readFile(path, inner); err != nil {
			return err
		}
	}
	return nil
}

func scalarsOf(n *yaml.Node) []*yaml.Node {
	if n.Kind == yaml.SequenceNode {
		return itemsOf(n)
	}
	return []*yaml.Node{n}
}

// reference returns the path that a value names, if that is a file or a directory of the project.
func (r *reader) reference(doc document, n *yaml.Node, base string, want pathKind) (string, error) {
	at := Place{doc.file, n.Line}
	isPlain := n.Kind == yaml.ScalarNode && !filepath.IsAbs(n.Value) && !strings.ContainsAny(n.Value, "$:") && !strings.HasPrefix(n.Value, "~")
	if !isPlain {
		return "", refusal(at, "write a path such as ./base.yaml", "include and extends need a relative path without variables, not %q", n.Value)
	}

	path := filepath.Join(base, n.Value)
	switch kind := r.project.examine(path).kind; {
	case kind == pathOutside:
		return "", refusal(at, moveInside, "%s is outside the project", n.Value)
	case kind != want && (want != pathDirectory || kind != pathEmptyDirectory):
		return "", refusal(at, "correct the path", "%s does not exist, or cannot be read", n.Value)
	}
	return path, nil
}
