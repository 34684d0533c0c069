package filecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/artifact"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/dockerbuild"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/cmd/cli/upload"
	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
)

// artifactField is a digest in the API. In a file it may be a path.
const artifactField = "artifact"

// localArtifact is an artifact that a file names by its path.
type localArtifact struct {
	path   string
	pack   upload.PackFunc
	digest string
}

// artifactUse is a field of a template that names an artifact.
type artifactUse struct {
	object map[string]any
	key    string
	// within is the template's field that has the object, or "".
	within string
}

// artifactUses returns the fields of a template that may name an artifact: its program, its mounted files and the seeds of its
// volumes.
func artifactUses(template spec.Document) []artifactUse {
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

// hashFunc packs the program or the mount at a path, to learn its digest.
type hashFunc func(path string, pack upload.PackFunc) (localArtifact, error)

// hashArtifacts replaces each local path in the templates' artifact fields with the digest of its content, and returns the artifacts
// to upload, each once. It uploads nothing.
func hashArtifacts(ctx context.Context, out *output.Printer, items []Item, hash hashFunc) ([]localArtifact, error) {
	type source struct {
		path    string
		isMount bool // a mounted archive stays packed, so one path can have two digests
	}
	var artifacts []localArtifact
	digests := map[source]string{}

	for _, i := range items {
		for _, use := range artifactUses(i.Fields) {
			pathInFile, _ := use.object[use.key].(string)
			if i.Kind != fsm.KindTemplate || pathInFile == "" || strings.HasPrefix(pathInFile, fsm.DigestPrefix) {
				continue
			}

			file, field := i.artifactFile, artifactField // an inherited path is relative to the file that wrote it
			if use.within != "" {
				file, field = i.Origin.OwnerOf(use.within).File, use.within
			}
			path, err := artifactPath(file, pathInFile)
			if err != nil {
				return nil, errArtifact(i, field, pathInFile, err)
			}

			from := source{path: path, isMount: use.within != ""}
			if digests[from] == "" {
				local := upload.Source{Path: path, Private: []string{filepath.Join(filepath.Dir(file), upload.EnvFile)}}
				hashed, err := hashPath(ctx, out, local, from.isMount, hash)
				if err != nil {
					return nil, errArtifact(i, field, pathInFile, err)
				}
				artifacts = append(artifacts, hashed)
				digests[from] = hashed.digest
			}
			use.object[use.key] = digests[from]
		}
	}
	return artifacts, nil
}

// hashPath hashes a program, or a mount. A mounted file stays as it is, even if it is an archive.
func hashPath(ctx context.Context, out *output.Printer, s upload.Source, isMount bool, hash hashFunc) (localArtifact, error) {
	if !isMount {
		return hash(s.Path, upload.PackPath(ctx, out, s))
	}

	pack, _, err := upload.PackMount(ctx, out, s)
	if err != nil {
		return localArtifact{}, err
	}
	return hash(s.Path, pack)
}

// artifactPath resolves an artifact's path relative to the file that names it. It refuses a path that leaves the file's directory,
// also through a link, so that a file from someone else cannot upload the user's other files.
func artifactPath(file, written string) (string, error) {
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

func errArtifact(i Item, field, written string, err error) error {
	if refusal, is := errors.AsType[*exit.UsageError](err); is { // it names the path
		return exit.Usagef("%s: %s", i.Origin.PlaceOf(field), refusal.Text).WithHint(refusal.Hint)
	}

	subject := fmt.Sprintf("%s: artifact %q", i.Origin.PlaceOf(field), written)

	bad, isKnown := errors.AsType[*fsm.Error](err)
	if isKnown {
		return &exit.UsageError{Text: subject + " " + bad.Message, Hint: bad.Hint}
	}
	return exit.Usagef("%s cannot be archived: %v", subject, err)
}

// uploadArtifacts uploads the artifacts that a plan was made for. It fails if one has changed since it was hashed.
func uploadArtifacts(ctx context.Context, out *output.Printer, c *client.Client, artifacts []localArtifact) error {
	for _, a := range artifacts {
		up, err := upload.Packed(ctx, out, c, a.path, a.pack)
		if err != nil {
			return err
		}
		if up.Digest != a.digest {
			return &exit.UsageError{Text: a.path + " changed during the apply; nothing was applied", Hint: "wait until the build has finished, and apply again"}
		}
	}
	return nil
}

// stage keeps the images and snapshots that a command has made, from its plan until their upload. The zero value is empty.
type stage struct {
	images    []*dockerbuild.Built
	snapshots []*upload.Snapshot
}

func (s *stage) close() {
	for _, built := range s.images {
		built.Close()
	}
	for _, snapshot := range s.snapshots {
		snapshot.Close()
	}
}

// snapshot is [hashPacked], but keeps what it has packed for the upload.
func (s *stage) snapshot(path string, pack upload.PackFunc) (localArtifact, error) {
	snapshot, err := upload.TakeSnapshot(pack)
	if err != nil {
		return localArtifact{}, err
	}

	s.snapshots = append(s.snapshots, snapshot)
	return localArtifact{path: path, pack: snapshot.Pack, digest: snapshot.Digest}, nil
}

// image builds an image, and also returns the paths that it declares as volumes.
func (s *stage) image(ctx context.Context, out *output.Printer, c *client.Client, project *compose.Project, u compose.Upload) (localArtifact, []string, error) {
	built, err := BuildImage(ctx, out, c, BuildOptions(u))
	if err != nil {
		return localArtifact{}, nil, err
	}
	s.images = append(s.images, built)

	source := upload.Source{Path: built.Archive, Context: u.Build.Context, Private: project.PrivateFiles()}
	program, err := hashPacked(built.Archive, upload.PackPath(ctx, out, source))
	return program, built.Volumes, err
}

// BuildOptions describes the build of an upload that is an image.
func BuildOptions(u compose.Upload) dockerbuild.Options {
	b := u.Build
	return dockerbuild.Options{
		Context: b.Context, Dockerfile: b.Dockerfile, Inline: b.Inline, Target: b.Target, Platform: b.Platform,
		Args: b.Args, Labels: b.Labels, Name: u.Service,
	}
}

func hashPacked(path string, pack upload.PackFunc) (localArtifact, error) {
	digest, err := pack(io.Discard)
	return localArtifact{path: path, pack: pack, digest: digest}, err
}

// hashContent hashes an artifact that consists of one file, with this name and text.
func hashContent(name, text string) (localArtifact, error) {
	return hashPacked(name, func(w io.Writer) (string, error) { return artifact.PackContent(w, name, []byte(text), false) })
}

// BuildImage builds an image for a cluster's nodes, and prints docker's output. The caller closes the result.
func BuildImage(ctx context.Context, out *output.Printer, c *client.Client, o dockerbuild.Options) (built *dockerbuild.Built, err error) {
	if o.Platform == "" {
		o.Platform, err = containerPlatform(ctx, c)
		if err != nil {
			return nil, err
		}
	}

	o.Progress = out.Stderr
	built, err = dockerbuild.Build(ctx, o)
	if errors.Is(err, dockerbuild.ErrNoDocker) {
		return nil, &exit.UsageError{Text: err.Error(), Hint: "install Docker, or build elsewhere and deploy the output of docker save"}
	}
	return built, err
}

// containerPlatform returns the platform of the nodes that run uploaded images; "" if they differ, or there is none.
func containerPlatform(ctx context.Context, c *client.Client) (string, error) {
	var platforms []string
	for n, err := range client.Pages(ctx, c.ListNodes, client.WithLimit(command.MaxPage)) {
		if err != nil {
			return "", err
		}
		if n.ArtifactPlatform != "" && slices.Contains(n.Drivers, fsm.DriverDocker) {
			platforms = append(platforms, "linux/"+path.Base(n.ArtifactPlatform))
		}
	}

	if len(slices.Compact(platforms)) != 1 {
		return "", nil
	}
	return platforms[0], nil
}
