package filecmd

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/input/yamlfile"
)

const (
	maxDirectoryEntries = 10_000
	maxSkippedNames     = 20 // in one note
)

var fleetExtensions = []string{".json", ".yaml", ".yml"}

// fileList is what a path given with -f stands for.
type fileList struct {
	files, overlays, skipped, subdirectories []string
}

// listFiles divides a directory's entries into fleet files, overlays, skipped files and subdirectories. Any other path is one fleet file,
// whatever its name.
func listFiles(path string) (fileList, error) {
	if path == "-" || !isDirectory(path) {
		return fileList{files: []string{path}}, nil
	}

	names, err := entriesOf(path)
	if err != nil {
		return fileList{}, err
	}

	var l fileList
	for _, name := range names {
		file := filepath.Join(path, name)
		isHidden := strings.HasPrefix(name, ".")
		isDir := isDirectory(file)

		switch {
		case isDir && isHidden: // .git, and the like
		case isDir:
			l.subdirectories = append(l.subdirectories, file)
		case isHidden, isLeftover(name, names), !slices.Contains(fleetExtensions, strings.ToLower(filepath.Ext(name))):
			l.skipped = append(l.skipped, file)
		case isOverlay(file):
			l.overlays = append(l.overlays, file)
		default:
			l.files = append(l.files, file)
		}
	}
	return l, nil
}

func isDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// isLeftover reports whether a file is a temporary copy from Microsoft Office or git mergetool. A name such as db_BACKUP_2026.yaml
// counts only if db.yaml is among the sorted names.
func isLeftover(name string, names []string) bool {
	original := mergeLeftover.ReplaceAllString(name, "$2")
	_, hasOriginal := slices.BinarySearch(names, original)
	return strings.HasPrefix(name, "~$") || (original != name && hasOriginal)
}

var mergeLeftover = regexp.MustCompile(`_(BACKUP|BASE|LOCAL|REMOTE)_\d+(\.\w+)$`)

// entriesOf returns the sorted names in a directory.
func entriesOf(path string) ([]string, error) {
	dir, err := os.Open(path)
	if err != nil {
		return nil, exit.Usagef("%s: %v", path, errors.Unwrap(err)) // of an [os.PathError]
	}
	defer func() { _ = dir.Close() }()

	names, err := dir.Readdirnames(maxDirectoryEntries + 1)
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return nil, exit.Usagef("%v", err)
	case len(names) > maxDirectoryEntries:
		return nil, &exit.UsageError{Text: fmt.Sprintf("%s has more than the limit of %d entries", path, maxDirectoryEntries), Hint: "keep fleet files in a directory of their own"}
	}

	slices.Sort(names)
	return names, nil
}

// noteSubdirectories names the skipped directories, except those that are read as a path or as an artifact.
func noteSubdirectories(out *output.Printer, f *fleet, paths []string) {
	var artifacts []string
	for _, i := range f.items {
		written, _ := i.Fields[artifactField].(string)
		if written != "" {
			artifacts = append(artifacts, i.writtenPath(written))
		}
	}

	for _, dir := range f.subdirectories {
		full := absolute(dir)
		isRead := slices.ContainsFunc(paths, func(path string) bool { return absolute(path) == full })
		if !isRead && !isForArtifacts(full, artifacts) {
			out.NoteLines("note: skipping subdirectory %s; pass it with its own -f to include it", dir)
		}
	}
}

// writtenPath returns the absolute path of an item's artifact, without following links.
func (i Item) writtenPath(written string) string {
	return absolute(filepath.Join(filepath.Dir(i.artifactFile), strings.ReplaceAll(written, `\`, "/")))
}

// isForArtifacts reports whether a directory is an artifact, or holds one and no fleet files.
func isForArtifacts(dir string, artifacts []string) bool {
	if slices.Contains(artifacts, dir) {
		return true
	}

	prefix := dir + string(filepath.Separator)
	if !slices.ContainsFunc(artifacts, func(path string) bool { return strings.HasPrefix(path, prefix) }) {
		return false
	}

	l, err := listFiles(dir)
	return err == nil && len(l.files) == 0
}

// absolute returns a path in the form in which it is compared.
func absolute(path string) string {
	full, err := filepath.Abs(path)
	if err != nil {
		return path
	}
	return full
}

// noteSkipped names the files of a directory that were not read.
func noteSkipped(out *output.Printer, l fileList) {
	if len(l.skipped) == 0 {
		return
	}

	names := strings.Join(l.skipped[:min(len(l.skipped), maxSkippedNames)], ", ")
	if len(l.skipped) > maxSkippedNames {
		names += fmt.Sprintf(" and %d more", len(l.skipped)-maxSkippedNames)
	}
	out.NoteLines("note: skipping %s: hidden, left by an editor, or not named .yaml, .yml or .json", names)
}

// checkSkipped refuses to prune if a skipped file holds a resource that the other files lack:
// it would be deleted, although it seems to be defined. An editor's copy of a file that was read is harmless.
func checkSkipped(f *fleet) error {
	var reader yamlfile.Reader
	for _, file := range f.skipped {
		lost := lostResource(&reader, file, f)
		if lost != "" {
			return &exit.UsageError{
				Text: "cannot prune: " + lost,
				Hint: "rename the file or pass it with its own -f to keep its resources; remove it, or prune by name, to delete them",
			}
		}
	}
	return nil
}

// lostResource returns a sentence about a resource that a skipped file defines, or may define, and that the fleet lacks; "" if there
// is none.
func lostResource(reader *yamlfile.Reader, file string, f *fleet) string {
	info, err := os.Stat(file)
	if err != nil || !info.Mode().IsRegular() || slices.Contains(documentExtensions, strings.ToLower(filepath.Ext(file))) {
		return ""
	}

	hasFleetName := looksLikeFleetFile(file)
	text, err := readSkipped(file)
	switch {
	case hasFleetName && errors.Is(err, os.ErrPermission):
		return file + " is skipped and cannot be read, so it may define resources"
	case hasKindInUTF16(text):
		return file + " is skipped and is UTF-16 without a byte order mark, so it may define resources"
	case err != nil, isBinary(text), !hasFleetName && !hasKind(text):
		return ""
	case len(text) > yamlfile.MaxFileBytes && hasFleetName && hasKind(text):
		return file + " is skipped and too large to parse, so it may define resources"
	case len(text) > yamlfile.MaxFileBytes:
		return ""
	}

	// A script may embed a resource's YAML, so a parse error counts only in a file that is named like a fleet file.
	docs, err := reader.Parse(file, text)
	if (err != nil && hasFleetName && hasKind(text)) || errors.Is(err, textfile.ErrTooLarge) {
		return file + " is skipped and cannot be parsed, so it may define resources"
	}

	for _, doc := range docs {
		kind, names := fleetfile.Identify(doc)
		i := Item{Kind: kind, Names: names}
		if kind != "" && !slices.Contains(names, "") && f.sources[i.String()] == "" {
			return fmt.Sprintf("%s:%d defines %s, but the file is skipped", file, doc.Line, i)
		}
	}
	return ""
}

// readSkipped returns the text of a file in any encoding, and stops just past the limit of a fleet file.
func readSkipped(file string) ([]byte, error) {
	in, err := textfile.Open(file)
	if err != nil {
		return nil, err
	}
	defer func() { _ = in.Close() }()

	decoded := textfile.NewReader(in, file, 0, 0)
	decoded.KeepInvalid = true

	text, err := io.ReadAll(io.LimitReader(decoded, yamlfile.MaxFileBytes+1))
	return bytes.ToValidUTF8(text, []byte("?")), err // only kinds and names matter, which are ASCII
}

// isBinary reports whether a file begins like a program or an editor's swap file.
func isBinary(text []byte) bool { return bytes.IndexByte(text[:min(len(text), 4096)], 0) >= 0 }

// hasKindInUTF16 is hasKind for UTF-16 without a byte order mark, which is not decoded.
func hasKindInUTF16(text []byte) bool {
	return bytes.Contains(text, []byte("k\x00i\x00n\x00d")) && hasKind(bytes.ReplaceAll(text, []byte{0}, nil))
}

var kindLine = regexp.MustCompile(`(?im)(^|[\s{,])["']?kind["']?\s*:\s*["']?(` + strings.Join(fleetfile.KindNames(), "|") + `)\b`)

func hasKind(text []byte) bool { return bytes.Contains(text, []byte("kind")) && kindLine.Match(text) }

// documentExtensions are those of documentation, such as a README with examples.
var documentExtensions = []string{".md", ".markdown", ".rst", ".adoc"}

// looksLikeFleetFile reports whether a name is typical of a fleet file that was put aside, such as web.yaml.bak.
func looksLikeFleetFile(file string) bool {
	name := strings.ToLower(filepath.Base(file))
	hasExtension := slices.ContainsFunc(fleetExtensions, func(ext string) bool { return strings.Contains(name, ext) })
	return hasExtension || slices.Contains([]string{".txt", ".bak", ".old", ".orig"}, filepath.Ext(name))
}
