package fsm

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"
)

// MaxFileMounts is how many files and directories a template may mount.
const MaxFileMounts = 64

// FileMount gives a container an uploaded file or directory, read-only.
type FileMount struct {
	// Path is where the container finds it. It may be inside a volume or another mount.
	Path string `json:"path"`
	// Artifact is the digest of the uploaded files.
	Artifact string `json:"artifact"`
	// File is the name of one file at the top of the artifact. Without it, the whole artifact is mounted as a directory.
	File string `json:"file,omitempty"`
}

const digestRule = "must be sha256: and 64 hex digits, as `paceline artifact list` shows it"

// mountPoint is a path at which a template mounts something.
type mountPoint struct {
	field, path string
	isFile      bool
}

// validateFiles checks the files and the secrets that a template mounts, and that they fit in with its volumes.
func (t *Template) validateFiles(f *fieldErrors) {
	if len(t.Files) > MaxFileMounts {
		f.add("files", "has %d entries, at most %d are allowed", len(t.Files), MaxFileMounts)
		return
	}

	var points []mountPoint
	for k, m := range t.Files {
		field := fmt.Sprintf("files[%d].", k)
		isName := fs.ValidPath(m.File) && m.File != "." && len(m.File) <= 255 && !strings.ContainsAny(m.File, "/\\\x00")

		f.check(t.Driver == DriverDocker, field+"path", "is for containers only; a process finds its files in its artifact")
		f.check(ValidDigest(m.Artifact), field+"artifact", digestRule)
		f.check(m.File == "" || isName, field+"file", "must be the name of a file at the top of the artifact")
		points = append(points, mountPoint{field + "path", m.Path, m.File != ""})
	}

	for _, as := range sortedKeys(t.Secrets) {
		use, field := t.Secrets[as], "secrets."+as+".path"
		if use.Path == "" {
			continue
		}

		f.check(t.Driver == DriverDocker, field, "is for containers only; a process finds the file in $PACELINE_SECRETS")
		f.check(use.InFile(), field, "needs `as: file`")
		points = append(points, mountPoint{field, use.Path, true})
	}

	var taken []mountPoint
	for _, m := range t.Volumes {
		taken = append(taken, mountPoint{path: m.Path})
	}
	for _, m := range t.ContainerOrDefault().Tmpfs {
		taken = append(taken, mountPoint{path: m.Path})
	}
	for _, p := range points {
		f.mountPath(p.field, p.path)
		f.check(!slices.ContainsFunc(taken, p.collides), p.field, "is that of another mount, or one of the two is inside a file")
		taken = append(taken, p)
	}
}

func (p mountPoint) collides(o mountPoint) bool {
	isInside := func(inner, file mountPoint) bool { return file.isFile && strings.HasPrefix(inner.path, file.path+"/") }
	return p.path == o.path || isInside(p, o) || isInside(o, p)
}

// MountPaths returns the paths at which a container has volumes, files, secrets and tmpfs, sorted.
func (t *Template) MountPaths() (paths []string) {
	for _, m := range t.Volumes {
		paths = append(paths, m.Path)
	}
	for _, m := range t.Files {
		paths = append(paths, m.Path)
	}
	for _, as := range sortedKeys(t.Secrets) {
		paths = append(paths, t.Secrets[as].Path)
	}
	for _, m := range t.ContainerOrDefault().Tmpfs {
		paths = append(paths, m.Path)
	}

	slices.Sort(paths)
	return slices.DeleteFunc(paths, func(at string) bool { return at == "" })
}

// MountInVolume returns the path of a mount that is inside a volume, or "". Only a node that allows root accepts one:
// while runc prepares it, another container on the volume can replace its parent by a link to the host.
func (t *Template) MountInVolume() string {
	for _, at := range t.MountPaths() {
		if slices.ContainsFunc(t.Volumes, func(m VolumeMount) bool { return m.Path != "" && strings.HasPrefix(at, m.Path+"/") }) {
			return at
		}
	}
	return ""
}

// LaunchArtifacts returns the digests of the artifacts that every launch needs, each once: the program and the files.
func (t *Template) LaunchArtifacts() []string {
	digests := appendDigest(nil, t.Artifact)
	for _, m := range t.Files {
		digests = appendDigest(digests, m.Artifact)
	}
	return digests
}

// Artifacts is [Template.LaunchArtifacts] and the seeds of the volumes.
func (t *Template) Artifacts() []string {
	digests := t.LaunchArtifacts()
	for _, m := range t.Volumes {
		digests = appendDigest(digests, m.Seed)
	}
	return digests
}

func appendDigest(digests []string, digest string) []string {
	if digest == "" || slices.Contains(digests, digest) {
		return digests
	}
	return append(digests, digest)
}
