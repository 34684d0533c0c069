package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// artifactField is a digest in the API. In a file it may be a path.
const artifactField = "artifact"

// localProgram is an artifact that a file names by its path.
type localProgram struct {
	path   string
	pack   packFunc
	digest string
}

// artifactUse is a field of a template that names an artifact.
type artifactUse struct {
	object map[string]any
	key    string
	// within is the template's field that has the object, or "".
	within string
}

func artifactUses(template document) []artifactUse {
	uses := []artifactUse{{object: template, key: artifactField}}
	for _, list := range []artifactUse{{within: "files", key: artifactField}, {within: "volumes", key: "seed"}} {
		entries, _ := template[list.within].([]any)
		for _, entry := range entries {
			list.object, _ = entry.(map[string]any)
			uses = append(uses, list)
		}
	}
	return uses
}

// hashPrograms replaces the paths of artifacts with their digests, and returns each program once.
func hashPrograms(ctx context.Context, list []item) ([]localProgram, error) {
	type source struct {
		path    string
		isMount bool
	}
	var programs []localProgram
	digests := map[source]string{}

	for _, i := range list {
		for _, use := range artifactUses(i.fields) {
			written, _ := use.object[use.key].(string)
			if i.kind != fsm.KindTemplate || written == "" || strings.HasPrefix(written, fsm.DigestPrefix) {
				continue
			}

			file, field := i.artifactFile, artifactField
			if use.within != "" {
				file, field = i.origin.ownerOf(use.within).file, use.within
			}
			path, err := programPath(file, written)
			if err != nil {
				return nil, errProgram(i, field, written, err)
			}

			from := source{path: path, isMount: use.within != ""}
			if digests[from] == "" {
				var program localProgram
				if from.isMount {
					program, err = hashMount(ctx, path)
				} else {
					program, err = hashPacked(path, packPath(ctx, path))
				}
				if err != nil {
					return nil, errProgram(i, field, written, err)
				}
				programs = append(programs, program)
				digests[from] = program.digest
			}
			use.object[use.key] = digests[from]
		}
	}
	return programs, nil
}

// programPath resolves a path that is written in a file. It must stay in the file's directory, also
// through links: the file may be someone else's, and must not get the user's other files uploaded.
func programPath(file, written string) (string, error) {
	const byDigest = "upload it with `paceline artifact upload PATH -o name`, and write the digest"
	errOutside := &fsm.Error{Message: "must be a relative path inside the file's directory", Hint: "move the file above the program, or " + byDigest}

	// A file that was written on Windows means the same everywhere.
	relative := filepath.FromSlash(strings.ReplaceAll(written, `\`, "/"))
	if isStream(file) {
		return "", &fsm.Error{Message: "is a path, but standard input has no directory", Hint: "pass the file with -f FILE, or " + byDigest}
	}
	if !filepath.IsLocal(relative) {
		return "", errOutside
	}

	dir, err := filepath.Abs(filepath.Dir(file))
	if err != nil {
		return "", err
	}
	dir, err = filepath.EvalSymlinks(dir)
	if err != nil {
		return "", err
	}

	path := filepath.Join(dir, relative)
	target, err := filepath.EvalSymlinks(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", &fsm.Error{Message: "does not exist in " + dir, Hint: "a path is relative to its file; a digest begins with " + fsm.DigestPrefix}
	}
	if err != nil {
		return "", err
	}

	inside, err := filepath.Rel(dir, target)
	if err != nil || !filepath.IsLocal(inside) {
		return "", errOutside
	}
	return path, nil // not the target: a single executable keeps its name
}

// isStream reports whether a file that was read is standard input or a pipe, whose directory is not the user's choice.
func isStream(file string) bool {
	if file == "-" || file == "/dev/stdin" || slices.Contains([]string{"/dev/fd", "/proc/self/fd"}, filepath.Dir(file)) {
		return true
	}

	info, err := os.Stat(file)
	return err != nil || !info.Mode().IsRegular()
}

func errProgram(i item, field, written string, err error) error {
	subject := fmt.Sprintf("%s: artifact %q", i.origin.placeOf(field), written)

	bad, isKnown := errors.AsType[*fsm.Error](err)
	if isKnown {
		return &usageError{text: subject + " " + bad.Message, hint: bad.Hint}
	}
	return usagef("%s cannot be archived: %v", subject, err)
}

// uploadPrograms uploads the programs that a plan was made for.
func (a *app) uploadPrograms(ctx context.Context, c *client.Client, programs []localProgram) error {
	for _, p := range programs {
		up, err := a.uploadPacked(ctx, c, p.path, p.pack)
		if err != nil {
			return err
		}
		if up.Digest != p.digest {
			return &usageError{text: p.path + " changed during the apply; nothing was applied", hint: "wait until the build has finished, and apply again"}
		}
	}
	return nil
}
