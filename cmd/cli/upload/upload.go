// Package upload packs programs and files, and uploads them as artifacts.
package upload

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/pacelinehq/paceline/artifact"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// Uploaded is an artifact that the cluster has. Its Image is set for an archive of `docker save`.
type Uploaded struct {
	*fsm.Artifact
	// Command is its only executable; "" if it has none or several.
	Command string
}

// Artifact uploads an executable, a directory, a tar or a tar.gz, unless the cluster has it already. It prints one line about
// the result.
func Artifact(ctx context.Context, out *output.Printer, c *client.Client, s Source) (up Uploaded, err error) {
	return Packed(ctx, out, c, s.Path, PackPath(ctx, out, s))
}

// PackFunc writes an artifact, and returns its digest.
type PackFunc func(io.Writer) (digest string, err error)

// packToFile packs what is at a path into a scratch file, which the caller closes.
func packToFile(out *output.Printer, path string, pack PackFunc) (packed *os.File, digest string, err error) {
	snapshot, err := TakeSnapshot(pack)
	if err != nil {
		return nil, "", ErrPacking(path, err)
	}
	snapshot.Warn(out, path)
	return snapshot.file, snapshot.Digest, nil
}

// DigestOf packs a path and returns its digest, without uploading it. Dry runs use it.
func DigestOf(out *output.Printer, path string, pack PackFunc) (string, error) {
	packed, digest, err := packToFile(out, path, pack)
	if err != nil {
		return "", err
	}
	return digest, packed.Close()
}

// Packed is [Artifact] for a path that pack turns into an artifact.
func Packed(ctx context.Context, out *output.Printer, c *client.Client, path string, pack PackFunc) (up Uploaded, err error) {
	packed, digest, err := packToFile(out, path, pack)
	if err != nil {
		return up, err
	}
	defer func() { _ = packed.Close() }()
	size, err := packed.Seek(0, io.SeekCurrent)
	if err != nil {
		return up, err
	}
	if abs, err := filepath.Abs(path); err == nil {
		path = abs // so that "." is named after its directory
	}
	name, resultFormat := filepath.Base(path), "%s (%s, %s) is already on %s\n"
	if up.Artifact, err = c.KeepArtifact(ctx, digest); client.CodeOf(err) == fsm.NotFound {
		content := &uploadProgress{file: packed, out: io.Discard, name: name, size: size}
		if output.IsTerminal(out.Stderr) {
			content.out = output.Unescaped(out.Stderr)
		}
		up.Artifact, err = c.PutArtifact(ctx, digest, name, content, size)
		_, _ = io.WriteString(content.out, output.EraseLine)
		resultFormat = "uploaded %s (%s, %s) to %s\n"
	}
	if err != nil {
		return up, err
	}
	if len(up.Programs) == 1 && up.Image == nil {
		for command := range up.Programs {
			up.Command = command
		}
	}
	w := out.Stdout
	if !out.ForPeople() {
		w = out.Stderr
	}
	_, err = output.Printf(w, resultFormat, name, format.Bytes(size), fsm.ShortDigest(digest), format.Count(len(up.Nodes), "node"))
	return up, err
}

// Describe is [Artifact] for a dry run: it only reads the path.
func Describe(ctx context.Context, out *output.Printer, s Source) (up Uploaded, err error) {
	pack := PackPath(ctx, out, s)
	if isDirectory(s.Path) {
		// Pack the directory and discard the result, so that a dry run warns of missing packages as an upload does.
		if _, err := DigestOf(out, s.Path, pack); err != nil {
			return up, err
		}
	}

	up.Artifact, err = artifact.Describe(ctx, pack)
	if err != nil {
		return up, ErrPacking(s.Path, err)
	}
	return up, nil
}

// ErrPacking returns the usage error for a path that cannot be made an artifact.
func ErrPacking(path string, err error) error {
	if refusal, is := errors.AsType[*exit.UsageError](err); is {
		return refusal
	}
	if bad, is := errors.AsType[*fsm.Error](err); is {
		return &exit.UsageError{Text: path + " " + bad.Message, Hint: bad.Hint}
	}
	return exit.Usagef("cannot archive %s: %v", path, err)
}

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
	percent := 100 * (at + int64(n)) / p.size
	switch {
	case p.shown.Swap(percent) == percent: // the line would not change
	case percent == 100:
		_, _ = output.Printf(p.out, output.EraseLine+"copying %s to other nodes", p.name)
	default:
		_, _ = output.Printf(p.out, output.EraseLine+"uploading %s, %d%% of %s", p.name, percent, format.Bytes(p.size))
	}
	return n, err
}

// FillTemplate sets a template's artifact. Unless the template names them, it also sets the command to the artifact's only executable,
// and the driver to docker for an image.
func (up Uploaded) FillTemplate(template spec.Document, keepCommand bool) {
	template["artifact"] = up.Digest
	if template["command"] == nil && up.Command != "" && !keepCommand {
		template["command"] = up.Command
	}
	if template["driver"] == nil && up.Image != nil {
		template["driver"] = fsm.DriverDocker
	}
}
