// Package starter has the programs that `paceline new` writes: small durable services in several languages.
//
// A starter is the folder of its language under files, together with the folder "all". Those have the cart. Another
// example has folders with the same names, whose files replace or join the cart's.
//
// A file whose name ends in .tmpl is a template (see [Starter.expand]), and loses that suffix. Go's files are all templates,
// because go:embed omits a folder with a go.mod, and the build of the container image omits Go's tests. A file that begins with #! is executable.
package starter

import (
	"bytes"
	"embed"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/internal/sys/durable"
)

//go:embed all:files
var files embed.FS

// Language describes what the starters of one language share.
type Language struct {
	// Name is the value of --lang, and the starter's folder.
	Name string
	// Tool is the program that a developer needs.
	Tool string
	// Handler is the file with the service's logic.
	Handler string
	// Command is the template's command.
	Command string
	// Test and Build are shell commands to run in the folder. Build is the template's build command, and is empty for a script.
	Test, Build string
}

// Languages lists the values of --lang.
var Languages = []Language{
	{Name: "python", Tool: "python3", Handler: "handler.py", Command: "main.py", Test: "python3 -m unittest"},
	{Name: "node", Tool: "node", Handler: "handler.mjs", Command: "main.mjs", Test: "node --test"},
	{Name: "php", Tool: "php", Handler: "handler.php", Command: "start", Test: "php handler_test.php"},
	{Name: "go", Tool: "go", Handler: "handler.go", Command: "bin/server", Test: "go test", Build: "CGO_ENABLED=0 go build -trimpath -buildvcs=false -o bin/server ."},
}

// Example is a service that a starter can have.
type Example struct {
	// Name is the value of --example.
	Name string
	// Folder has the folders of its languages.
	Folder string
	// Action says what a user can do with the running service, and Try is the command or the address for that.
	Action, Try string
}

// The examples.
var (
	Cart = Example{Name: "cart", Folder: "files", Action: "add an item from another terminal", Try: `curl localhost:7780/carts/anna/items --json '{"name": "tea"}'`}
	Chat = Example{Name: "chat", Folder: "files/chat", Action: "open this address in two windows, with different names", Try: "http://localhost:7780/rooms/lobby?name=anna"}

	Examples = []Example{Cart, Chat}
)

// ExistsIn reports whether the example has a starter in a language.
func (e Example) ExistsIn(l Language) bool {
	_, err := files.ReadDir(path.Join(e.Folder, l.Name))
	return err == nil
}

// Starter is an example in a language.
type Starter struct {
	Language
	Example Example
}

// Write creates the directory dir with the starter, for a service with the directory's name, and returns the names of
// its files. It fails with [fs.ErrExist] if anything is at that path. After any other error, it leaves nothing behind.
func (s Starter) Write(dir string) ([]string, error) {
	if err := os.Mkdir(dir, 0o777); err != nil {
		return nil, err
	}

	names, err := s.fill(dir)
	if err != nil {
		_ = os.RemoveAll(dir)
		return nil, err
	}
	return names, durable.SyncDir(filepath.Dir(dir)) //archtest:ok it replaces nothing
}

func (s Starter) fill(dir string) (names []string, err error) {
	sources, err := s.sources()
	if err != nil {
		return nil, err
	}

	for _, source := range sources {
		name, content, err := s.render(source, filepath.Base(dir))
		if err != nil {
			return nil, err
		}
		if err := writeFile(filepath.Join(dir, name), content); err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	return names, nil
}

// sources returns the paths of the starter's embedded files.
func (s Starter) sources() ([]string, error) {
	byName := map[string]string{}
	for _, folder := range []string{"files/all", "files/" + s.Name, s.Example.Folder + "/all", s.Example.Folder + "/" + s.Name} {
		entries, err := files.ReadDir(folder)
		if err != nil {
			return nil, err
		}

		for _, entry := range entries {
			if !entry.IsDir() { // such as __pycache__ in a developer's checkout
				byName[entry.Name()] = path.Join(folder, entry.Name())
			}
		}
	}
	return slices.Sorted(maps.Values(byName)), nil
}

// render returns the name and the content that an embedded file has in a service's folder.
func (s Starter) render(source, service string) (name string, content []byte, err error) {
	name, isTemplate := strings.CutSuffix(path.Base(source), ".tmpl")
	content, err = files.ReadFile(source)
	if isTemplate {
		content = []byte(s.expand(string(content), service))
	}
	return name, content, err
}

// expand fills in the fields of a template, such as {{Service}}. A line that begins with a list of languages or examples,
// such as "{{python node}}", is only for those. Package text/template would keep the linker from dropping unused methods,
// which adds 13 MB to the binary.
func (s Starter) expand(template, service string) string {
	var text strings.Builder
	for line := range strings.Lines(template) {
		text.WriteString(s.choose(line))
	}

	fields := strings.NewReplacer("{{Service}}", service, "{{Example}}", s.Example.Name,
		"{{Tool}}", s.Tool, "{{Command}}", s.Command, "{{Test}}", s.Test, "{{Build}}", s.Build)
	return fields.Replace(text.String())
}

// choose returns a line without the lists at its beginning, or "" unless each of them has the starter.
func (s Starter) choose(line string) string {
	for strings.HasPrefix(line, "{{") {
		var list string
		list, line, _ = strings.Cut(line[len("{{"):], "}}")
		if names := strings.Fields(list); !slices.Contains(names, s.Name) && !slices.Contains(names, s.Example.Name) {
			return ""
		}
	}
	return line
}

func writeFile(path string, content []byte) error {
	mode := fs.FileMode(0o666)
	if bytes.HasPrefix(content, []byte("#!")) {
		mode = 0o777
	}

	f, err := durable.Create(path, mode) //archtest:ok the directory is new, and source files get the usual modes
	if err != nil {
		return err
	}
	defer f.Discard()

	if _, err := f.Write(content); err != nil {
		return err
	}
	return f.CommitNew(path)
}
