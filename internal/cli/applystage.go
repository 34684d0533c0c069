package cli

import (
	"context"
	"io"

	"github.com/pacelinehq/paceline/artifact"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/cli/dockerbuild"
	"github.com/pacelinehq/paceline/internal/compose"
)

// stage keeps the images that a command has built, from its plan until their upload. The zero value is empty.
type stage struct{ images []*dockerbuild.Built }

func (s *stage) close() {
	for _, built := range s.images {
		built.Close()
	}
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
	s.images = append(s.images, built)

	program, err := hashPacked(built.Archive, packPath(ctx, built.Archive))
	return program, built.Volumes, err
}

func hashPacked(path string, pack packFunc) (localProgram, error) {
	digest, err := pack(io.Discard)
	return localProgram{path: path, pack: pack, digest: digest}, err
}

// hashMount hashes a directory, or one file as it is, even if that is an archive.
func hashMount(ctx context.Context, path string) (localProgram, error) {
	pack, _, err := localMount{source: path}.packer(ctx)
	if err != nil {
		return localProgram{}, err
	}
	return hashPacked(path, pack)
}

// hashContent hashes the artifact of one file with a text.
func hashContent(name, text string) (localProgram, error) {
	return hashPacked(name, func(w io.Writer) (string, error) { return artifact.PackContent(w, name, []byte(text), false) })
}
