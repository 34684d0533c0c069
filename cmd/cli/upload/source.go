package upload

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/artifact"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/internal/input/ignorefile"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
)

const (
	// maxMountedFile bounds a single mounted file, which is read into memory.
	maxMountedFile = 256 << 20
	// mostNamed is how many files a message names.
	mostNamed = 3
)

// settingsName matches a folder's settings and their overlays. They stay behind, so that a change of a setting makes no new version.
var settingsName = regexp.MustCompile(`^paceline(\.[a-z0-9-]+)?\.yaml$`)

// Source is something to upload. One rule applies to every source: environment files stay behind, Paceline's own keys and backups
// are refused, and a file that the ignore file names with a line such as !.env is exempt.
type Source struct {
	// Path is a directory, an executable or an archive, or any file that is mounted.
	Path string
	// Context is the directory from which the image at Path was built, or "".
	Context string
	// Private are the paths of files that count as environment files, whatever their names.
	Private []string
}

// title names the source in messages. The path of a built image is temporary.
func (s Source) title() string {
	if s.Context != "" {
		return "the image built from " + s.Context
	}
	return s.Path
}

// PackPath returns the function that packs an executable, an archive or a directory. Its first call prints a note if environment
// files stay behind. A refusal is an [*exit.UsageError].
func PackPath(ctx context.Context, out *output.Printer, s Source) PackFunc {
	isNoted := false
	return func(w io.Writer) (string, error) {
		p := &packing{folder: readFolder(s)}
		digest, err := artifact.PackExcept(ctx, w, s.Path, func(root string) (artifact.Filter, error) { return p.isLeftOut, p.open(ctx, root) })
		if len(p.refused) > 0 {
			return "", p.errRefused()
		}

		if len(p.leftOut) > 0 && !isNoted {
			isNoted = true
			out.Notef("note: the upload of %s leaves out %s; give the program its values as variables or secrets, or %s",
				s.title(), listOf(p.leftOut), p.optInAdvice(p.leftOut[0]))
		}
		return digest, err
	}
}

// PackMount returns the function that packs a mounted directory or file. A file stays as it is, even if it is an archive, and the
// second result is its name in the artifact.
func PackMount(ctx context.Context, out *output.Printer, s Source) (pack PackFunc, file string, err error) {
	info, err := os.Stat(s.Path)
	switch {
	case err != nil:
		return nil, "", exit.Usagef("cannot read what is to be mounted: %v", err)
	case info.IsDir():
		return PackPath(ctx, out, s), "", nil
	case !info.Mode().IsRegular():
		return nil, "", exit.Usagef("%s is neither a file nor a directory", s.Path)
	case info.Size() > maxMountedFile:
		return nil, "", &exit.UsageError{Text: fmt.Sprintf("%s is larger than %d MiB", s.Path, maxMountedFile>>20), Hint: "mount its directory instead"}
	}

	file = filepath.Base(s.Path)
	return func(w io.Writer) (string, error) {
		content, err := os.ReadFile(s.Path) //archtest:ok its bytes are passed on as they are
		if err != nil {
			return "", err
		}
		if err := checkMountedFile(ctx, s, info, content); err != nil {
			return "", err
		}
		return artifact.PackContent(w, file, content, info.Mode()&0o111 != 0)
	}, file, nil
}

// checkMountedFile refuses a single file that a directory's upload would leave out or refuse.
func checkMountedFile(ctx context.Context, s Source, info fs.FileInfo, content []byte) error {
	f, name := readFolder(s), filepath.Base(s.Path)
	isEnv := IsEnvFile(s.Path) || IsEnvFile(resolve(s.Path)) || isAmong(f.envFiles(ctx, noDirectory), info)

	kind := userfile.OwnSecret(bytes.NewReader(content))
	if kind == "" && isEnv {
		kind = "an environment file"
	}
	if kind == "" || f.rules.Names(name) {
		return nil
	}
	return exit.Usagef("%s is %s, which nodes would store unencrypted", s.Path, kind).
		WithHint("mount it as a secret (--secret-file, or secrets: in a file); to upload it anyway, " + f.optInAdvice(name))
}

// packing applies the rule while a source is packed once.
type packing struct {
	folder
	// root is the source's directory, or an unpacked copy of the source.
	root string
	// local are the folder's environment files, if it is the root.
	local []localFile
	// layers are the files of the root that checkImage has looked into.
	layers []string

	leftOut []string
	refused []finding
}

// finding is a file that must not be uploaded.
type finding struct {
	// name is what the ignore file calls it, and text describes it in a message.
	name, text string
}

// open prepares for the files in root, and refuses an image that breaks the rule.
func (p *packing) open(ctx context.Context, root string) (err error) {
	p.root = root
	if root == p.Path {
		p.local = p.envFiles(ctx, func(dir string) bool { return !p.rules.Excludes(dir, true) })
	}

	p.layers, err = checkImage(ctx, p.folder, root)
	return err
}

// isLeftOut is an [artifact.Filter].
func (p *packing) isLeftOut(name string, info fs.FileInfo) bool {
	file := filepath.Join(p.root, name)
	switch {
	case info.IsDir(): // .env is also a common name for a virtualenv
		return false
	case p.root == p.Path && isSavedTurn(file, info):
		return true
	case p.rules.Names(name), slices.Contains(p.layers, name):
		return false
	case p.root == p.Path && settingsName.MatchString(name) && exists(p.root, "paceline.yaml"):
		return true
	case IsEnvFile(file) && !isOfPackage(name), isAmong(p.local, info):
		p.leftOut = append(p.leftOut, name)
		return true
	}

	kind := ownSecretIn(file, info)
	if kind != "" {
		p.refused = append(p.refused, finding{name: name, text: kind + " (" + name + ")"})
	}
	return kind != ""
}

// ownSecretIn is [userfile.OwnSecret] for a path. It passes over a file that cannot be read, which packing reports.
func ownSecretIn(file string, info fs.FileInfo) string {
	if !info.Mode().IsRegular() {
		return ""
	}

	content, err := textfile.Open(file)
	if err != nil {
		return ""
	}
	defer func() { _ = content.Close() }()
	return userfile.OwnSecret(content)
}

func (p *packing) errRefused() error {
	remedy := "make it again without such files"
	if p.root == p.Path {
		remedy = "move such files out of it, or list them in " + p.ignoreFile()
	}
	return p.errContains(p.refused, remedy)
}

// errContains returns the refusal of a source with some findings.
func (f folder) errContains(findings []finding, remedy string) error {
	var texts []string
	for _, found := range findings {
		texts = append(texts, found.text)
	}
	return exit.Usagef("%s contains %s, which nodes would store unencrypted", f.title(), listOf(texts)).
		WithHint(remedy + "; to upload one anyway, " + f.optInAdvice(findings[0].name))
}

// optInAdvice says how to exempt a file from the rule.
func (f folder) optInAdvice(name string) string {
	return "add the line !/" + output.EscapeField(ignorefile.Escape(name)) + " to " + f.ignoreFile()
}

// listOf returns "a", "a and b", or "a, b, c and 2 more".
func listOf(items []string) string {
	if len(items) > mostNamed {
		items = append(slices.Clone(items[:mostNamed]), fmt.Sprintf("%d more", len(items)-mostNamed))
	}

	last := len(items) - 1
	if last == 0 {
		return output.EscapeField(items[0])
	}
	return output.EscapeField(strings.Join(items[:last], ", ") + " and " + items[last])
}
