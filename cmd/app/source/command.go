package source

import (
	"cmp"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	// maxFirstLine is how much of a script's first line Linux reads.
	maxFirstLine = 256
	// mostNamed is how many files or values a line names.
	mostNamed = 5
)

// commandPath returns the absolute path of the command that the project names; "" if it names none.
func (p *project) commandPath() string {
	name := cmp.Or(p.template.Command, p.file)
	if name == "" || filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(p.dir, name)
}

// isGo reports whether dev builds the program although it has no build step: it is a Go module, and its command is the output of a build.
func (p *project) isGo() bool {
	_, err := os.Stat(filepath.Join(p.dir, "go.mod"))
	return err == nil && p.build == nil && p.file == "" && !filepath.IsAbs(p.template.Command) && interpreterOf(p.commandPath()) == nil
}

// executable returns the file to run. Without a command it is the only executable among the files, as in a deploy.
func (p *project) executable(files snapshot) (string, error) {
	if path := p.commandPath(); path != "" {
		return path, nil
	}

	var names []string
	for _, path := range slices.Sorted(maps.Keys(files)) {
		name, err := filepath.Rel(p.dir, path)
		if err == nil && filepath.IsLocal(name) && !slices.Contains(settingFiles, name) && isExecutable(files[path]) {
			names = append(names, name)
		}
	}

	hint := "name the program in " + settingsFile + ", as the command of its template; paceline docs folders has examples"
	switch len(names) {
	case 0:
		return "", exit.Usagef("%s has no executable file", p.dir).WithHint("use chmod +x, or " + hint)
	case 1:
		return filepath.Join(p.dir, names[0]), nil
	}
	return "", exit.Usagef("%s has several executable files: %s", p.dir, abridge(names)).WithHint(hint)
}

func isExecutable(info os.FileInfo) bool { return info.Mode()&0o111 != 0 }

// arguments returns the command line for an executable. A script is passed to its interpreter, so it also runs while an editor
// has it open for writing, or has replaced it with a file that is not executable.
func (p *project) arguments(executable string, port int) []string {
	args := slices.Clone(p.template.Args)
	driver.ExpandPort(args, port)
	return slices.Concat(interpreterOf(executable), []string{executable}, args)
}

// interpreterOf returns the program in a script's first line, with its one argument; nil for any other file.
func interpreterOf(path string) []string {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	f, err := textfile.Open(path)
	if err != nil {
		return nil // starting it reports the reason
	}
	defer f.Close() //nolint:errcheck // it was only read

	head, _ := io.ReadAll(io.LimitReader(f, maxFirstLine))
	line, _, _ := strings.Cut(string(head), "\n")
	line, isScript := strings.CutPrefix(line, "#!")
	words := strings.Fields(line)
	if !isScript || len(words) == 0 {
		return nil
	}

	if len(words) == 1 {
		return words
	}
	return []string{words[0], strings.Join(words[1:], " ")}
}

// environment returns a child's variables: the developer's, then the file's, and then its instance's, with the secrets.
func (p *project) environment(own []string, instance map[string]string, port int) ([]string, error) {
	// Python would buffer its output, and trust bytecode whose source has the same size and second.
	values := map[string]string{"PYTHONUNBUFFERED": "1", "PYTHONDONTWRITEBYTECODE": "1"}
	for _, entry := range own {
		name, value, _ := strings.Cut(entry, "=")
		if !strings.HasPrefix(name, "PACELINE_") { // these may lead to another cluster, with its token
			values[name] = value
		}
	}

	maps.Copy(values, p.template.Environment)
	maps.Copy(values, instance)
	maps.Copy(values, map[string]string{"PORT": strconv.Itoa(port), "PACELINE_ARTIFACT": p.dir, "PWD": p.dir})
	if p.template.UserData != "" {
		values["PACELINE_USER_DATA"] = p.template.UserData
	}
	bypassProxy(values)

	var list []string
	for _, name := range slices.Sorted(maps.Keys(values)) {
		list = append(list, name+"="+values[name])
	}
	return driver.Spec{Expand: p.template.Expand}.Expanded(list)
}

// bypassProxy exempts loopback from the developer's HTTP proxy, which would otherwise get the instance's token.
func bypassProxy(values map[string]string) {
	exempt := cmp.Or(values["no_proxy"], values["NO_PROXY"])
	if exempt != "*" {
		exempt = strings.TrimPrefix(exempt+","+loopback, ",")
	}
	values["no_proxy"], values["NO_PROXY"] = exempt, exempt
}

// abridge joins the first few items of a list.
func abridge(items []string) string {
	if len(items) <= mostNamed {
		return strings.Join(items, ", ")
	}
	return strings.Join(items[:mostNamed], ", ") + " and " + strconv.Itoa(len(items)-mostNamed) + " more"
}
