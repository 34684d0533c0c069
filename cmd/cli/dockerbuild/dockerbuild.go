// Package dockerbuild builds and inspects images with the user's own docker command, so that its contexts, logins,
// builders and .dockerignore files work as they do in a shell.
package dockerbuild

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// ErrNoDocker is the error on a machine without the docker command.
var ErrNoDocker = errors.New("building an image needs the docker command, which is not on PATH")

// stopTimeout is how long docker has to clean up after an interrupt.
const stopTimeout = 10 * time.Second

// maxRebuilds allows one rebuild for each cause that buildAndSave names.
const maxRebuilds = 2

// Options describe a build.
type Options struct {
	// Context is the directory to build.
	Context string
	// Dockerfile is a path, absolute or in Context, and Inline the text of one. Without both, Context has a Dockerfile.
	Dockerfile, Inline string
	// Target is the stage to build, and Platform is such as linux/arm64.
	Target, Platform string
	Args, Labels     map[string]string
	// ArgsFromEnvironment are arguments whose values docker takes from the environment, and so stay out of its command line.
	ArgsFromEnvironment []string
	// NoCache repeats every step, and Pull looks for newer base images.
	NoCache, Pull bool
	// Name is that of the archive's file, without its extension; "image" by default.
	Name string
	// Progress gets docker's output; nil discards it.
	Progress io.Writer
}

// Image describes an image in the user's engine.
type Image struct {
	ID string
	// Ports are the TCP ports of its EXPOSE, and Volumes the paths of its VOLUME, in order.
	Ports   []int
	Volumes []string
	// HasDigest is false if it was neither pulled nor pushed. With the containerd store, it is true unless the engine reports
	// where images came from, as it does from API 1.53 on.
	HasDigest bool
}

// Built is an image that was built, with its archive.
type Built struct {
	Image
	// Archive is the path of the output of docker save, until Close.
	Archive string
}

// Close removes the archive. The image stays in the user's engine, as the cache of the next build.
func (b *Built) Close() { _ = os.RemoveAll(filepath.Dir(b.Archive)) }

// Build builds an image and saves it. The image gets no tag, so it replaces none of the user's.
func Build(ctx context.Context, o Options) (*Built, error) {
	dir, err := os.MkdirTemp("", "paceline-build-")
	if err != nil {
		return nil, err
	}

	b := &Built{Archive: filepath.Join(dir, filepath.Base(cmp.Or(o.Name, "image"))+".tar")}
	if err := b.buildAndSave(ctx, o, report{dir}); err != nil {
		b.Close()
		return nil, err
	}
	return b, nil
}

// buildAndSave builds again, from the cache, if the image cannot be saved. That has two causes:
//   - With the containerd image store, buildx before 0.36 reports an ID that the engine does not know. Its metadata has the right one.
//   - A node on the same engine removes an image soon after its last container, and a build that has just found that image
//     in its cache then loses it.
func (b *Built) buildAndSave(ctx context.Context, o Options, r report) error {
	if err := build(ctx, o, r.idFlag()); err != nil {
		return err
	}

	o.NoCache, o.Pull = false, false
	for rebuilds := 0; ; rebuilds++ {
		err := b.save(ctx, r)
		if err == nil || ctx.Err() != nil || rebuilds == maxRebuilds {
			return err
		}
		if err := rebuild(ctx, o, r); err != nil {
			return err
		}
	}
}

// rebuild repeats a build and asks for its metadata. The classic builder refuses that flag, so it is run without.
func rebuild(ctx context.Context, o Options, r report) error {
	silent := o
	silent.Progress = nil
	if build(ctx, silent, r.idFlag(), r.metadataFlag()) == nil {
		return nil
	}
	return build(ctx, o, r.idFlag())
}

// build runs docker build with further flags.
func build(ctx context.Context, o Options, flags ...string) error {
	cmd := command(ctx, o.arguments(flags)...)
	cmd.Stdout, cmd.Stderr = o.Progress, o.Progress
	if o.Inline != "" {
		cmd.Stdin = strings.NewReader(o.Inline)
	}

	// With an attestation, which has the time of the build, an unchanged build would be a new image.
	cmd.Env = append([]string{"BUILDX_NO_DEFAULT_ATTESTATIONS=1"}, os.Environ()...)
	return explain(ctx, cmd.Run(), "build", "")
}

// save describes the image that the build has reported, and saves it to the archive.
func (b *Built) save(ctx context.Context, r report) error {
	ids, err := r.ids()
	if err != nil {
		return fmt.Errorf("docker build has reported no image: %w", err)
	}

	for _, id := range ids {
		image, found, err := Inspect(ctx, id)
		if err != nil {
			return err
		}
		if found {
			b.Image = image
			_, err = output(ctx, "save", "--output", b.Archive, b.ID)
			return err
		}
	}
	return errors.New("the builder has not loaded the image into the engine; select the default one: docker buildx use default")
}

// arguments returns the arguments of docker build. Each value is joined to its flag, so that it cannot be read as another flag.
func (o Options) arguments(flags []string) []string {
	args := append([]string{"build"}, flags...)
	add := func(flag, value string) {
		if value != "" {
			args = append(args, "--"+flag+"="+value)
		}
	}

	switch {
	case o.Inline != "":
		add("file", "-")
	case filepath.IsAbs(o.Dockerfile):
		add("file", o.Dockerfile)
	case o.Dockerfile != "":
		add("file", filepath.Join(o.Context, o.Dockerfile))
	}
	add("target", o.Target)
	add("platform", o.Platform)
	if o.NoCache {
		args = append(args, "--no-cache")
	}
	if o.Pull {
		args = append(args, "--pull")
	}
	for _, name := range slices.Sorted(maps.Keys(o.Args)) {
		add("build-arg", name+"="+o.Args[name])
	}
	for _, name := range o.ArgsFromEnvironment {
		add("build-arg", name)
	}
	for _, name := range slices.Sorted(maps.Keys(o.Labels)) {
		add("label", name+"="+o.Labels[name])
	}
	return append(args, "--", o.Context)
}

// inspection is the part of docker's description of an image that is read.
type inspection struct {
	RepoDigests []string
	ID          string
	Identity    *struct{ Pull []json.RawMessage }
	Config      struct {
		ExposedPorts, Volumes map[string]struct{}
	}
}

// hasDigest reports whether the image may have come from a registry. The containerd store lists the ID of every image as its digest.
func (i inspection) hasDigest() bool {
	isOwnID := func(digest string) bool { return strings.HasSuffix(digest, "@"+i.ID) }
	if i.Identity != nil && slices.ContainsFunc(i.RepoDigests, isOwnID) {
		return len(i.Identity.Pull) > 0
	}
	return len(i.RepoDigests) > 0
}

// Inspect describes an image that the user's engine has. It pulls nothing.
func Inspect(ctx context.Context, reference string) (img Image, found bool, err error) {
	raw, err := output(ctx, "image", "inspect", "--", reference)
	if err != nil && strings.Contains(strings.ToLower(err.Error()), "no such image") {
		return Image{}, false, nil
	}
	if err != nil {
		return Image{}, false, err
	}

	var list []inspection
	if json.Unmarshal(raw, &list) != nil || len(list) != 1 {
		return Image{}, false, errors.New("docker image inspect has not described one image")
	}

	config := list[0].Config
	img = Image{ID: list[0].ID, Volumes: slices.Sorted(maps.Keys(config.Volumes)), HasDigest: list[0].hasDigest()}
	for text := range config.ExposedPorts {
		if port, err := strconv.Atoi(strings.TrimSuffix(text, "/tcp")); err == nil {
			img.Ports = append(img.Ports, port)
		}
	}
	slices.Sort(img.Ports)
	return img, true, nil
}

func command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "docker", args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = stopTimeout
	return cmd
}

// output runs docker, and returns its standard output.
func output(ctx context.Context, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := command(ctx, args...)
	cmd.Stderr = &stderr

	raw, err := cmd.Output()
	return raw, explain(ctx, err, args[0], strings.TrimSpace(stderr.String()))
}

// explain returns the error for a failed docker command. stderr is its error output, or "" if the user has seen that already.
func explain(ctx context.Context, err error, verb, stderr string) error {
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, exec.ErrNotFound):
		return ErrNoDocker
	}
	return fmt.Errorf("docker %s failed: %.500s", verb, cmp.Or(stderr, err.Error()))
}
