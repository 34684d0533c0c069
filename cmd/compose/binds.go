package compose

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// The choices of x-paceline.mounts.
const (
	chooseReadOnly = "read-only" // its files, versioned with the template
	chooseImport   = "import"    // a volume that begins with its files
	chooseEmpty    = "empty"     // a volume without them
)

// EmptyFile is the only file of an artifact that stands for an empty directory.
const EmptyFile = ".empty"

// placeBind mounts a path of the project as an artifact, or reports that it is a volume. What the cluster has decides
// first: the local directory may have been filled by Docker Compose since, or be missing in a new clone.
func (t *translation) placeBind(src *source) (isVolume bool) {
	at, kind, choice := src.mounts[0].at, src.local.kind, t.choiceFor(src)
	isWritable := slices.ContainsFunc(src.mounts, func(m mount) bool { return !m.readOnly })
	hasVolume := len(t.holdersOf(src.volume)) > 0

	switch {
	case choice == chooseEmpty || (hasVolume && kind != pathFile && choice != chooseReadOnly):
		if kind == pathDirectory && choice == "" {
			t.note(at, "%s stays the volume %s; its local files are not uploaded, unless x-paceline.mounts says read-only", src.title, src.volume)
		}
		src.seed = t.runningSeed(src)
		if choice == chooseImport && src.seed == "" {
			t.note(at, "%s is NOT imported, because the volume %s exists; copy the files in with `paceline exec -i`", src.title, src.volume)
		} else if choice == chooseImport {
			t.note(at, "%s was imported once, so the container sees the volume %s, and NOT your present files or those of a new image", src.title, src.volume)
		}
		return true
	case kind == pathUnreadable:
		t.refuse(at, "for a volume without its files, add x-paceline: {mounts: {"+src.title+": empty}} at the top", "%s is not a file or directory that you may read", src.title)
	case choice == chooseImport && kind == pathDirectory:
		src.seed = t.upload(at, Upload{Path: src.local.relative})
		t.note(at, "%s is copied into the volume %s once, without its owners and modes; later changes of it, or of the image, do NOT reach the container", src.title, src.volume)
		return true
	case choice == chooseImport:
		t.refuse(at, "put the files there, or choose empty", "%s is to be imported, but is not a directory with files", src.title)
	case kind == pathFile && isWritable && choice == "" && slices.Contains([]string{".db", ".sqlite", ".sqlite3"}, path.Ext(src.title)):
		t.refuse(at, "mount its directory, which can become a volume; if it is only read, append :ro", "%s is a database, and a single file can only be mounted read-only", src.title)
	case kind == pathFile:
		t.mountEverywhere(src, Upload{Name: path.Base(src.local.relative), Path: src.local.relative})
	case kind == pathDirectory && isWritable && choice == "":
		t.refuse(at, t.remedyForWritable(src), "%s has files, and service %s may write to it", src.title, src.mounts[0].service.Name)
	case kind == pathDirectory:
		t.mountEverywhere(src, Upload{Path: src.local.relative})
	case t.wasUploaded(src):
		t.refuse(at, "restore its files, or remove the mount", "%s is missing or empty here, but the cluster has its files", src.title)
	case isWritable && choice == "":
		t.note(at, "%s becomes the volume %s, on a node; its files do not appear here", src.title, src.volume)
		return true
	default:
		t.note(at, "%s is missing or empty, so the container gets a directory with only the file %s", src.title, EmptyFile)
		for _, m := range src.mounts {
			m.service.template.Files = append(m.service.template.Files, fsm.FileMount{Path: m.target, Artifact: t.upload(at, Upload{Name: EmptyFile})})
		}
	}
	return false
}

// remedyForWritable lists the choices for a writable directory with files. One that the image is built from usually holds
// code, which an import would freeze at its first version.
func (t *translation) remedyForWritable(src *source) string {
	remedy := "if it only reads them, append :ro; otherwise add x-paceline: {mounts: {" + src.title + ": import}} at the top, or empty for a volume without them"
	if b := src.mounts[0].service.Build; b != nil && isWithin(t.paths[b.Context].relative, src.local.relative) {
		return "if the Dockerfile copies these files into the image, remove the mount; " + remedy
	}
	return remedy
}

func (t *translation) mountEverywhere(src *source, u Upload) {
	for _, m := range src.mounts {
		t.mountArtifact(m.service, m.at, m.target, u)
		if !m.readOnly {
			t.note(m.at, "%s is uploaded and mounted read-only, so the container cannot change it", src.title)
		}
	}
}

// wasUploaded reports whether the cluster has files for one of a source's mounts.
func (t *translation) wasUploaded(src *source) bool {
	return slices.ContainsFunc(src.mounts, func(m mount) bool {
		return slices.ContainsFunc(t.runningTemplate(m.service).Files, func(f fsm.FileMount) bool {
			return f.Path == m.target && f.Artifact != t.facts.EmptyArtifact
		})
	})
}

// runningSeed returns the artifact that a volume began with, so that an import changes no later version.
func (t *translation) runningSeed(src *source) string {
	for _, m := range src.mounts {
		for _, v := range t.runningTemplate(m.service).Volumes {
			if v.Name == src.volume && v.Seed != "" {
				return v.Seed
			}
		}
	}
	return ""
}

func (t *translation) choiceFor(src *source) string {
	for _, written := range slices.Sorted(maps.Keys(t.extension.Mounts)) {
		if path.Clean(written) == src.local.relative {
			return t.extension.Mounts[written]
		}
	}
	return ""
}

func (t *translation) checkChoices(sources []*source) {
	for _, written := range slices.Sorted(maps.Keys(t.extension.Mounts)) {
		at, choice := t.documents.at(extensionKey, "mounts", written), t.extension.Mounts[written]
		isMounted := slices.ContainsFunc(sources, func(src *source) bool { return src.local != nil && src.local.relative == path.Clean(written) })

		if !slices.Contains([]string{chooseReadOnly, chooseImport, chooseEmpty}, choice) {
			t.refuse(at, "write read-only, import or empty", "x-paceline.mounts has the unknown choice %q", choice)
		} else if !isMounted {
			t.note(at, "x-paceline.mounts has no effect for %s: no active service mounts it", written)
		}
	}
}

// withoutNested returns the volumes that are not inside another. A part of a volume cannot be mounted, so an inner
// one is accepted only where the outer one has it anyway.
func (t *translation) withoutNested(volumes, sources []*source) (outermost []*source) {
	for _, inner := range sources {
		isVolume := slices.Contains(volumes, inner)
		isCovered := false

		for _, outer := range sources {
			rest, isInside := inner.inside(outer)
			switch {
			case !isInside:
			case isVolume && slices.Contains(volumes, outer):
				isCovered = true
				t.checkCovered(inner, outer, rest)
			case isVolume || slices.Contains(volumes, outer):
				t.note(inner.mounts[0].at, "%s and %s are separate: what is written to one does not appear in the other", inner.title, outer.title)
			}
		}

		if isVolume && !isCovered {
			outermost = append(outermost, inner)
		}
	}
	return outermost
}

// inside returns the path from another source to this one.
func (src *source) inside(outer *source) (rest string, isInside bool) {
	switch {
	case src.local == nil || outer.local == nil || src == outer:
		return "", false
	case outer.local.relative == ".":
		return src.local.relative, true
	}
	return strings.CutPrefix(src.local.relative, outer.local.relative+"/")
}

func (t *translation) checkCovered(inner, outer *source, rest string) {
	if len(t.holdersOf(inner.volume)) > 0 {
		t.refuse(inner.mounts[0].at, "mount directories that are beside each other", "%s is a volume with data, which %s would replace", inner.title, outer.title)
	}

	for _, m := range inner.mounts {
		hasIt := func(o mount) bool {
			return o.service == m.service && path.Join(o.target, rest) == m.target && o.readOnly == m.readOnly
		}
		if !slices.ContainsFunc(outer.mounts, hasIt) {
			t.refuse(m.at, "mount all of "+outer.title+", or directories that are beside each other", "%s is inside the volume %s, and a part of a volume cannot be mounted", inner.title, outer.title)
		}
	}
}
