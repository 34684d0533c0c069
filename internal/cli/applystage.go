package cli

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/pacelinehq/paceline/artifact"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/cli/dockerbuild"
	"github.com/pacelinehq/paceline/internal/compose"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// stage keeps the artifacts that a command has made, from its plan until their upload. The zero value is empty.
type stage struct{ cleanups []func() }

func (s *stage) close() {
	for _, cleanup := range s.cleanups {
		cleanup()
	}
}

func hashProgram(ctx context.Context, path string) (localProgram, error) {
	digest, err := artifact.Pack(ctx, io.Discard, path)
	return localProgram{path: path, digest: digest}, err
}

// image builds an image, and also returns the paths that it declares as volumes.
func (s *stage) image(ctx context.Context, a *app, c *client.Client, u compose.Upload) (localProgram, []string, error) {
	b := u.Build
	built, err := a.buildImage(ctx, c, dockerbuild.Options{
		Context: b.Context, Dockerfile: b.Dockerfile, Inline: b.Inline, Target: b.Target, Platform: b.Platform,
		Args: b.Args, Labels: b.Labels, Name: u.Service,
	})
	if err != nil {
		return localProgram{}, nil, err
	}
	s.cleanups = append(s.cleanups, built.Close)

	program, err := hashProgram(ctx, built.Archive)
	return program, built.Volumes, err
}

// file makes an artifact that has one file as it is, even if that is an archive.
func (s *stage) file(ctx context.Context, name, path string) (localProgram, error) {
	in, err := textfile.Open(path)
	if err != nil {
		return localProgram{}, err
	}
	defer func() { _ = in.Close() }()

	info, err := in.Stat()
	if err != nil {
		return localProgram{}, err
	}
	return s.write(ctx, name, in, 0o600|info.Mode()&0o111)
}

// content makes an artifact of one file with a text.
func (s *stage) content(ctx context.Context, name, text string) (localProgram, error) {
	return s.write(ctx, name, strings.NewReader(text), 0o600)
}

func (s *stage) write(ctx context.Context, name string, content io.Reader, mode os.FileMode) (localProgram, error) {
	parent, err := os.MkdirTemp("", "paceline-stage-")
	if err != nil {
		return localProgram{}, err
	}
	s.cleanups = append(s.cleanups, func() { _ = os.RemoveAll(parent) })

	dir := filepath.Join(parent, name) // which names the artifact
	if err := os.Mkdir(dir, 0o700); err != nil {
		return localProgram{}, err
	}
	out, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode) //archtest:ok a scratch file
	if err != nil {
		return localProgram{}, err
	}

	_, err = io.Copy(out, content)
	if err := errors.Join(err, out.Close()); err != nil {
		return localProgram{}, err
	}
	return hashProgram(ctx, dir)
}
