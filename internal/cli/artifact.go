package cli

import (
	"context"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/artifact"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func artifactView(a *app) view[fsm.Artifact] {
	return view[fsm.Artifact]{
		name: func(r *fsm.Artifact) string { return r.Digest },
		columns: []column[fsm.Artifact]{
			{title: "NAME", cell: func(r *fsm.Artifact) string { return dash(r.Name) }},
			{title: "SIZE", cell: func(r *fsm.Artifact) string { return format.Bytes(r.Size) }},
			{title: "COPIES", cell: func(r *fsm.Artifact) string { return strconv.Itoa(len(r.Nodes)) }},
			{title: "AGE", cell: func(r *fsm.Artifact) string { return a.age(r.CreatedAt) }},
			{title: "UNUSED", cell: func(r *fsm.Artifact) string { return a.age(r.UnusedSince) }},
			{title: "DIGEST", cell: func(r *fsm.Artifact) string { return r.Digest }},
			{title: "BY", wide: true, cell: func(r *fsm.Artifact) string { return dash(r.UploadedBy) }},
			{title: "NODES", wide: true, cell: func(r *fsm.Artifact) string { return dash(strings.Join(r.Nodes, ",")) }},
		},
	}
}

func artifactCommand(a *app) *cobra.Command {
	upload := a.verb("upload PATH", "Upload an executable, a directory, or a tar or tar.gz archive",
		"paceline artifact upload ./build/web\npaceline artifact upload ./dist -o name", exactly(1),
		showing(a, artifactView(a), func(ctx context.Context, c *client.Client, args []string) (*fsm.Artifact, error) {
			up, err := a.uploadArtifact(ctx, c, args[0])
			return up.Artifact, err
		}))
	list := listAll(a, "list", "List artifacts", "paceline artifact list",
		artifactView(a), (*client.Client).ListArtifacts)
	remove := a.verb("delete DIGEST", "Delete an artifact that no template version uses", "paceline artifact delete sha256:3f1c…", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.DeleteArtifact(ctx, args[0]); err != nil {
				return err
			}
			return a.said("artifact %s deleted; nodes will remove its files within about two hours", fsm.ShortDigest(args[0]))
		})
	get := getListed(a, "artifact", "get DIGEST", "Show an artifact", "paceline artifact get sha256:3f1c… -o yaml",
		artifactView(a), (*client.Client).ListArtifacts)

	upload.Aliases = []string{"create"}
	a.live(remove, listedNames(artifactView(a), (*client.Client).ListArtifacts))
	return noun("artifact", "Manage uploaded programs", upload, list, get, remove)
}

// uploaded is an artifact that the cluster has. Its Image is set for an archive of `docker save`.
type uploaded struct {
	*fsm.Artifact
	// Command is its only executable; "" if it has none or several.
	Command string
}

// uploadArtifact uploads an executable, a directory, a tar or a tar.gz unless the cluster has
// it, and says so in one line.
func (a *app) uploadArtifact(ctx context.Context, c *client.Client, path string) (up uploaded, err error) {
	return a.uploadPacked(ctx, c, path, packPath(ctx, path))
}

// packFunc writes an artifact, and returns its digest.
type packFunc func(io.Writer) (digest string, err error)

func packPath(ctx context.Context, path string) packFunc {
	return func(w io.Writer) (string, error) { return artifact.Pack(ctx, w, path) }
}

// packToFile packs what is at a path into a scratch file, which the caller closes.
func (a *app) packToFile(path string, pack packFunc) (packed *os.File, digest string, err error) {
	packed, err = os.CreateTemp("", "paceline-upload-") //archtest:ok a scratch file
	if err != nil {
		return nil, "", err
	}
	_ = os.Remove(packed.Name()) // now, so that nothing is left after a kill

	if digest, err = pack(packed); err != nil {
		_ = packed.Close()
		return nil, "", errPacking(path, err)
	}
	a.warnOfEnvFiles(path, io.NewSectionReader(packed, 0, math.MaxInt64))
	return packed, digest, nil
}

// digestOf is [app.uploadPacked] for a dry run.
func (a *app) digestOf(path string, pack packFunc) (string, error) {
	packed, digest, err := a.packToFile(path, pack)
	if err != nil {
		return "", err
	}
	return digest, packed.Close()
}

func (a *app) uploadPacked(ctx context.Context, c *client.Client, path string, pack packFunc) (up uploaded, err error) {
	packed, digest, err := a.packToFile(path, pack)
	if err != nil {
		return up, err
	}
	defer func() { _ = packed.Close() }()
	size, err := packed.Seek(0, io.SeekCurrent)
	if err != nil {
		return up, err
	}
	if abs, err := filepath.Abs(path); err == nil {
		path = abs // "." has a name, too
	}
	name, line := filepath.Base(path), "%s (%s, %s) is already on %s\n"
	if up.Artifact, err = c.KeepArtifact(ctx, digest); client.CodeOf(err) == fsm.NotFound {
		content := &uploadProgress{file: packed, out: io.Discard, name: name, size: size}
		if terminal(a.Err) {
			content.out = unguarded(a.Err)
		}
		up.Artifact, err = c.PutArtifact(ctx, digest, name, content, size)
		_, _ = io.WriteString(content.out, eraseLine)
		line = "uploaded %s (%s, %s) to %s\n"
	}
	if err != nil {
		return up, err
	}
	if len(up.Programs) == 1 && up.Image == nil {
		for command := range up.Programs {
			up.Command = command
		}
	}
	out := a.Out
	if !a.human() {
		out = a.Err
	}
	_, err = printf(out, line, name, format.Bytes(size), fsm.ShortDigest(digest), format.Count(len(up.Nodes), "node"))
	return up, err
}

// describeArtifact is [app.uploadArtifact] for a dry run: it only reads the path.
func (a *app) describeArtifact(ctx context.Context, path string) (up uploaded, err error) {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		if _, err := a.digestOf(path, packPath(ctx, path)); err != nil { // for its warnings
			return up, err
		}
	}

	up.Artifact, err = artifact.Describe(ctx, path)
	if err != nil {
		return up, errPacking(path, err)
	}
	return up, nil
}

func errPacking(path string, err error) error {
	if bad, is := errors.AsType[*fsm.Error](err); is {
		return &usageError{text: path + " " + bad.Message, hint: bad.Hint}
	}
	return usagef("cannot archive %s: %v", path, err)
}

const eraseLine = "\r\x1b[K"

// uploadProgress shows how much of a file was read.
type uploadProgress struct {
	file  io.ReaderAt
	out   io.Writer
	name  string
	size  int64
	shown atomic.Int64
}

// ReadAt implements [io.ReaderAt].
func (p *uploadProgress) ReadAt(b []byte, at int64) (int, error) {
	n, err := p.file.ReadAt(b, at)
	switch percent := 100 * (at + int64(n)) / p.size; {
	case p.shown.Swap(percent) == percent:
	case percent == 100:
		_, _ = printf(p.out, eraseLine+"copying %s to other nodes", p.name)
	default:
		_, _ = printf(p.out, eraseLine+"uploading %s, %d%% of %s", p.name, percent, format.Bytes(p.size))
	}
	return n, err
}

// uploadForTemplate uploads the path that --artifact names, and puts its digest into the template. A new
// template also gets the evident command. A path in a file is not followed: the file may be a stranger's.
func (a *app) uploadForTemplate(ctx context.Context, c *client.Client, cmd *cobra.Command, template document) error {
	if err := a.uploadTemplateFiles(ctx, c, cmd, template); err != nil {
		return err
	}

	path, err := cmd.Flags().GetString("artifact")
	if err != nil || path == "" || strings.HasPrefix(path, fsm.DigestPrefix) {
		return err
	}
	up, err := a.uploadArtifact(ctx, c, path)
	if err != nil {
		return err
	}
	up.describe(template, cmd.Name() == "update")
	return nil
}

// describe puts the artifact into a template, with its evident command or driver unless they are named.
func (up uploaded) describe(template document, keepCommand bool) {
	template["artifact"] = up.Digest
	if template["command"] == nil && up.Command != "" && !keepCommand {
		template["command"] = up.Command
	}
	if template["driver"] == nil && up.Image != nil {
		template["driver"] = fsm.DriverDocker
	}
}
