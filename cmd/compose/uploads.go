package compose

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/pacelinehq/paceline/fsm"
)

// Upload is an artifact that has yet to be made: of a build, a directory, a file or a text.
type Upload struct {
	// ID stands for its digest in the resources, until [Result.SetArtifact] replaces it.
	ID     string
	Source Place
	// Build is set for an image, with the first Service that runs it.
	Build   *Build
	Service string
	// Path is a directory or a file of the project, relative to that and with slashes.
	Path string
	// Name is set if the artifact has one file, and is its name. Without a Path, the file has the Content.
	Name    string
	Content string
}

// Build is what `docker build` needs. Its paths are absolute.
type Build struct {
	Context, Dockerfile, Inline string
	Target, Platform            string
	Args, Labels                map[string]string
}

// upload adds an artifact once, and returns its ID.
func (t *translation) upload(at Place, u Upload) string {
	description, _ := json.Marshal([]any{u.Build, u.Path, u.Name, u.Content}) // it has only texts
	sum := sha256.Sum256(description)
	u.ID, u.Source = fsm.DigestPrefix+hex.EncodeToString(sum[:]), at

	if !slices.ContainsFunc(t.result.Uploads, func(other Upload) bool { return other.ID == u.ID }) {
		t.result.Uploads = append(t.result.Uploads, u)
	}
	return u.ID
}

// SetArtifact replaces the ID of an upload with its digest, or with its path.
func (r *Result) SetArtifact(id, artifact string) {
	var replace func(value any)
	replace = func(value any) {
		switch value := value.(type) {
		case []any:
			for _, item := range value {
				replace(item)
			}
		case map[string]any:
			for key, inner := range value {
				if text, _ := inner.(string); text == id {
					value[key] = artifact
				}
				replace(inner)
			}
		}
	}

	for _, resource := range r.Resources {
		replace(resource.Fields)
	}
}

func (t *translation) setImage(s *service) {
	builder := t.builderOf(s)
	if builder == nil {
		s.template.Image = t.pinnedImage(s)
		if t.facts.Unpushed[s.Image] {
			t.note(t.at(s, "image"), "your copy of %s is from no registry, and is NOT uploaded or backed up; push it, load it on every node, or give the service a build", s.Image)
		}
		if s.Platform != "" {
			t.note(t.at(s, "platform"), "platform has no effect without a build: a node pulls the image for its own")
		}
		return
	}

	b, at := builder.Build, t.at(builder, "build")
	switch {
	case !filepath.IsAbs(b.Context):
		t.refuse(at, "clone it into the project, or build and push the image yourself", "the build context of %s is not a local directory", builder.Name)
	case t.paths[b.Context].kind == pathOutside || t.paths[dockerfileOf(b)].kind == pathOutside:
		t.refuse(at, includeAbove, "the build of %s uses a path outside the project", builder.Name)
	case len(b.Platforms) > 1 && builder.Platform == "":
		t.refuse(at, "choose that of your nodes with platform", "the build of %s has several platforms", builder.Name)
	}

	if builder.Image != "" && builder.PullPolicy != types.PullPolicyBuild && builder.PullPolicy != types.PullPolicyNever {
		t.note(at, "an image with a build is built and NOT pulled, whereas Docker Compose tries the registry first; to pull it, remove build")
	}

	build := &Build{Context: b.Context, Inline: b.DockerfileInline, Target: b.Target, Platform: builder.Platform, Args: b.Args.ToMapping(), Labels: b.Labels}
	if build.Inline == "" {
		build.Dockerfile = dockerfileOf(b)
	}
	if build.Platform == "" && len(b.Platforms) > 0 {
		build.Platform = b.Platforms[0]
	}
	s.template.Artifact = t.upload(at, Upload{Build: build, Service: s.suffix})
}

// pinnedImage keeps the digest that a service has in the cluster. Otherwise any apply could upgrade a database.
func (t *translation) pinnedImage(s *service) string {
	running := t.runningTemplate(s).Image
	tag, _, isPinned := strings.Cut(running, "@")
	if isPinned && isSameImage(tag, s.Image) && !t.facts.Pull && s.PullPolicy != types.PullPolicyAlways {
		return running
	}

	if !slices.Contains([]string{"", types.PullPolicyAlways, types.PullPolicyMissing}, s.PullPolicy) {
		t.note(t.at(s, "pull_policy"), "pull_policy: %s has no effect: a tag keeps its digest until you apply with --pull", s.PullPolicy)
	}
	return s.Image
}

// PrivateFiles returns the paths of the project's env files and of its secrets' files, which uploads leave out. Some may not exist.
// Services whose profile is off count too, so that an upload has the same digest with any profile.
func (p *Project) PrivateFiles() []string {
	private := append([]string{filepath.Join(p.Dir, ".env")}, p.envFiles...)
	for _, s := range p.model.AllServices() {
		for _, file := range s.EnvFiles {
			private = append(private, file.Path)
		}
	}
	for _, secret := range p.model.Secrets {
		if secret.File != "" {
			private = append(private, secret.File)
		}
	}

	slices.Sort(private)
	return slices.Compact(private)
}

// notePrivateUploads warns of passwords in the text of a config.
func (t *translation) notePrivateUploads() {
	for _, u := range t.result.Uploads {
		for _, name := range t.passwordNames() {
			if strings.Contains(u.Content, t.variables[name]) {
				t.warn(u.Source, "the value of %s is in a config, which is stored without encryption; make it a secret", name)
			}
		}
	}
}

// builderOf returns the service whose build a service runs; nil if it runs an image of a registry.
func (t *translation) builderOf(s *service) *service {
	builder := s
	if s.Build == nil {
		k := slices.IndexFunc(t.services, func(other *service) bool { return other.Build != nil && isSameImage(other.Image, s.Image) })
		if k < 0 {
			t.checkNoDisabledBuilder(s)
			return nil
		}
		builder = t.services[k]
	}

	// Many projects publish the file without their sources. Docker Compose then pulls the image too.
	if builder.Image != "" && builder.PullPolicy != types.PullPolicyBuild && t.paths[dockerfileOf(builder.Build)].kind == pathAbsent {
		t.note(t.at(builder, "build"), "%s is pulled and not built, because its Dockerfile does not exist", builder.Image)
		return nil
	}
	return builder
}

// checkNoDisabledBuilder refuses to pull a name that is meant to be local: anybody could have published it.
func (t *translation) checkNoDisabledBuilder(s *service) {
	for _, name := range t.model.DisabledServiceNames() {
		if other := t.model.DisabledServices[name]; other.Build != nil && isSameImage(other.Image, s.Image) && s.PullPolicy != types.PullPolicyAlways {
			t.refuse(t.at(s, "image"), "give this service the build, or pull_policy: always if a registry has the image", "%s is built by service %s, whose profile is off", s.Image, name)
		}
	}
}

func isSameImage(a, b string) bool {
	return a != "" && (a == b || a == b+":latest" || a+":latest" == b)
}

// dockerfileOf returns the path of a build's Dockerfile; its context if it has none.
func dockerfileOf(b *types.BuildConfig) string {
	if filepath.IsAbs(b.Dockerfile) {
		return b.Dockerfile
	}
	return filepath.Join(b.Context, b.Dockerfile)
}
