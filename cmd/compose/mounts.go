package compose

import (
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/pacelinehq/paceline/fsm"
)

// mount is a use of a source by a service.
type mount struct {
	service  *service
	at       Place
	target   string
	readOnly bool
	// noCopy keeps the image's files out of a new volume.
	noCopy bool
	// isOfImage is true if only the image asks for it.
	isOfImage bool
}

// source is a volume, or a path of the project, with all its mounts in the order of the services.
type source struct {
	// title is what messages call it. No two sources have the same.
	title string
	// volume is its name if it is, or becomes, a volume.
	volume string
	// local is set for a path.
	local  *localPath
	mounts []mount
	// seed is the artifact with a new volume's files.
	seed string
}

// zoneFiles are the paths of the host that containers mount only for its time zone.
var zoneFiles = []string{"/etc/localtime", "/etc/timezone"}

// mountVolumes translates volumes, volumes_from and tmpfs.
func (t *translation) mountVolumes() {
	var sources []*source
	for _, s := range t.services {
		t.mountTmpfs(s)
		for _, next := range t.sourcesOf(s) {
			k := slices.IndexFunc(sources, func(known *source) bool { return known.title == next.title })
			if k < 0 {
				sources = append(sources, &next)
			} else {
				sources[k].mounts = append(sources[k].mounts, next.mounts...)
			}
		}
	}

	var volumes []*source
	for _, src := range sources {
		if src.local == nil || t.placeBind(src) {
			volumes = append(volumes, src)
		}
	}
	t.checkChoices(sources)
	t.attachVolumes(t.withoutNested(volumes, sources))
}

// sourcesOf returns a source for each mount of a service, also for those of volumes_from.
func (t *translation) sourcesOf(s *service) (sources []source) {
	isMounted := func(target string) bool {
		isOwn := slices.ContainsFunc(s.Volumes, func(v types.ServiceVolumeConfig) bool { return v.Target == target })
		return isOwn || slices.ContainsFunc(sources, func(src source) bool { return src.mounts[0].target == target })
	}

	for _, v := range s.Volumes {
		if src, exists := t.sourceOf(s, v); exists {
			sources = append(sources, src)
		}
	}

	for _, written := range s.VolumesFrom {
		at := t.at(s, "volumes_from", written)
		name, mode, _ := strings.Cut(written, ":")
		other := t.service(name)
		if other == nil {
			t.refuse(at, "name a service of the project", "volumes_from: %s is not supported", written)
			continue
		}

		for _, src := range t.sourcesOf(other) { // the library has refused cycles
			if m := src.mounts[0]; !isMounted(m.target) {
				src.mounts = []mount{{service: s, at: at, target: m.target, readOnly: m.readOnly || mode == "ro", noCopy: m.noCopy}}
				sources = append(sources, src)
			}
		}
	}

	for _, target := range t.imageVolumes(s) {
		if !isMounted(target) && !slices.Contains(s.template.MountPaths(), target) {
			isNews := t.isNewMount(s, target)
			t.introduce(isNews, t.at(s), "service "+s.Name+" keeps a volume at "+target+", as under Docker Compose; if its files need not last, mount a tmpfs there")
			t.introduce(isNews, t.at(s), anonymousNote)
			t.reviewImageVolume(s, target)
			sources = append(sources, anonymous(mount{service: s, at: t.at(s), target: target, isOfImage: true}))
		}
	}
	return sources
}

const anonymousNote = "an anonymous volume outlasts compose down, and the next up mounts it again; down -v deletes it"

// isNewMount reports whether a service gains a mount at a path.
func (t *translation) isNewMount(s *service, target string) bool {
	return !slices.Contains(t.knownTemplate(s).MountPaths(), target)
}

// anonymous returns the source of a volume without a name.
func anonymous(m mount) source {
	return source{title: m.target + " of service " + m.service.Name, volume: anonymousName(m.service, m.target), mounts: []mount{m}}
}

func anonymousName(s *service, target string) string {
	return fsm.Shortened(fsm.Slug(s.suffix+"-at-"+target), maxName)
}

// runningTemplate returns the template that a service has in the cluster, or an empty one.
func (t *translation) runningTemplate(s *service) *fsm.Template {
	if running := t.facts.Templates[s.template.Name]; running != nil {
		return running
	}
	return &fsm.Template{}
}

func (t *translation) sourceOf(s *service, v types.ServiceVolumeConfig) (src source, exists bool) {
	m := mount{service: s, at: t.at(s, "volumes", v.Target), target: v.Target, readOnly: v.ReadOnly}
	m.noCopy = v.Type == types.VolumeTypeBind || (v.Volume != nil && v.Volume.NoCopy)
	local := t.paths[v.Source]

	switch {
	case v.Type == types.VolumeTypeTmpfs:
	case v.Type == types.VolumeTypeVolume && v.Source == "":
		t.introduce(t.isNewMount(s, v.Target), m.at, anonymousNote)
		return anonymous(m), true
	case v.Type == types.VolumeTypeVolume:
		t.checkDefinition(v.Source)
		return source{title: "volume " + v.Source, volume: fsm.Shortened(fsm.Slug(v.Source), maxName), mounts: []mount{m}}, true
	case v.Type != types.VolumeTypeBind:
		t.refuse(m.at, "use a volume, a path of the project or tmpfs", "a mount of type %s is not supported", v.Type)
	case slices.Contains(zoneFiles, v.Source):
		t.note(m.at, "%s is not mounted, so the container's time zone is its image's; set TZ in environment", v.Source)
	case strings.HasSuffix(v.Source, "docker.sock"):
		t.refuse(m.at, runOutside, "Docker's socket is never mounted, because it equals root on the node")
	case local.kind == pathOutside:
		t.refuse(m.at, "use a named volume for data, and copy other files into the project's directory", "%s is outside the project, and no path of a host is mounted", v.Source)
	default:
		name := fsm.Slug("dir-" + local.relative)
		return source{title: "./" + local.relative, volume: fsm.Shortened(name, maxName), local: &local, mounts: []mount{m}}, true
	}
	return source{}, false
}

// checkDefinition judges an entry of the top-level volumes.
func (t *translation) checkDefinition(key string) {
	definition := t.model.Volumes[key]
	if definition.Driver != "" && definition.Driver != "local" {
		t.refuse(t.documents.at("volumes", key, "driver"), "remove it; a volume is a directory of the node", "the volume driver %s is not supported", definition.Driver)
	}
	for _, other := range t.model.VolumeNames() {
		if other < key && t.model.Volumes[other].Name == definition.Name {
			t.refuse(t.documents.at("volumes", key), "use one key for both", "the volumes %s and %s have the same name", other, key)
		}
	}
	if bool(definition.External) && len(t.holdersOf(fsm.Shortened(fsm.Slug(key), maxName))) == 0 {
		t.review("the external volume %s would start empty", key)
	}
}

func (t *translation) mountTmpfs(s *service) {
	var list []fsm.Tmpfs
	for _, written := range s.Tmpfs {
		list = append(list, t.parseTmpfs(t.at(s, "tmpfs", written), written))
	}
	for _, v := range s.Volumes {
		if v.Type != types.VolumeTypeTmpfs {
			continue
		}
		fs := fsm.Tmpfs{Path: v.Target}
		if v.Tmpfs != nil {
			fs.SizeMiB = mebibytes(v.Tmpfs.Size)
		}
		if v.Tmpfs != nil && v.Tmpfs.Mode != 0 {
			fs.Mode = strconv.FormatUint(uint64(v.Tmpfs.Mode), 8)
		}
		list = append(list, fs)
	}

	c := s.template.Container
	for _, fs := range list {
		if fs.Path == "/dev/shm" {
			c.SharedMemoryMiB = max(c.SharedMemoryMiB, fs.SizeMiB)
		} else {
			c.Tmpfs = append(c.Tmpfs, fs)
		}
	}
}

// parseTmpfs reads PATH:OPTION,OPTION.
func (t *translation) parseTmpfs(at Place, written string) fsm.Tmpfs {
	target, options, _ := strings.Cut(written, ":")
	fs := fsm.Tmpfs{Path: path.Clean(target)}

	for option := range strings.SplitSeq(options, ",") {
		var size types.UnitBytes
		switch name, value, _ := strings.Cut(option, "="); {
		case name == "size" && size.DecodeMapstructure(value) == nil:
			fs.SizeMiB = mebibytes(size)
		case name == "mode":
			fs.Mode = value
		case name == "exec":
			fs.Exec = true
		case !slices.Contains([]string{"", "rw", "noexec", "nosuid", "nodev"}, name):
			t.note(at, "the tmpfs option %s has no effect", option)
		}
	}
	return fs
}

// maxName is the length of the longest name of a resource.
const maxName = 63
