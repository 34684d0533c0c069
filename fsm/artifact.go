package fsm

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm/internal/table"
)

// Artifact is an uploaded executable or archive, stored on the nodes' disks.
type Artifact struct {
	// Digest is "sha256:" and the SHA-256 of the uploaded bytes, in hex.
	Digest string `json:"digest"`
	// Name is the file name at the first upload.
	Name string `json:"name,omitempty"`
	// Size is in bytes.
	Size int64 `json:"size"`
	// Tree is a hash of the unpacked files.
	Tree string `json:"tree"`
	// Programs are the artifact's executables, each with its platform, such as "linux/amd64". Scripts have no
	// platform.
	Programs map[string]string `json:"programs,omitempty"`
	// MorePrograms is true if the artifact has more executables than Programs lists.
	MorePrograms bool `json:"morePrograms,omitempty"`
	// Image is set for an archive of `docker save` with one image.
	Image *ArtifactImage `json:"image,omitempty"`
	// Nodes are the nodes that have reported a copy.
	Nodes []string `json:"nodes,omitempty"`
	// Senders are the group-scoped tokens that uploaded the artifact and may therefore use it. It is never returned.
	Senders []string `json:"senders,omitempty"`
	// UploadedBy identifies who first uploaded the artifact.
	UploadedBy string    `json:"uploadedBy,omitempty"`
	CreatedAt  time.Time `json:"createdAt"`
	// DatedAt is the modification time of the unpacked files on every node. It rises whenever a group turns or returns to the artifact.
	DatedAt time.Time `json:"datedAt,omitzero"`
	// UnusedSince is set while no template version references the artifact, which is deleted a day later.
	UnusedSince time.Time `json:"unusedSince,omitzero"`
	Revision    uint64    `json:"revision"`
}

// ArtifactImage is the container image in an artifact.
type ArtifactImage struct {
	// Name is its first tag, if it has one.
	Name string `json:"name,omitempty"`
	// ID is the digest of its configuration.
	ID string `json:"id"`
	// Platform is what it was built for, such as "linux/amd64".
	Platform string `json:"platform,omitempty"`
}

const (
	// MaxArtifact is the size of the largest artifact in bytes.
	MaxArtifact int64 = 4 << 30
	// DigestPrefix begins the digest of an artifact.
	DigestPrefix = "sha256:"

	artifactGrace  = 24 * time.Hour
	maxArtifacts   = 4096
	maxSentByToken = 512
	maxSenders     = 16

	maxBytesByToken int64 = 16 << 30
)

var artifactTable = tableSpec[Artifact]{
	Name: TableArtifacts, Noun: "artifact", Key: func(a *Artifact) string { return a.Digest },
}

func (a *Artifact) revision() *uint64 { return &a.Revision }

// ValidDigest reports whether a text can be the digest of an artifact.
func ValidDigest(s string) bool {
	hex, is := strings.CutPrefix(s, DigestPrefix)
	return is && len(hex) == 64 && strings.Trim(hex, "0123456789abcdef") == ""
}

// ShortDigest returns the beginning of a digest, for people.
func ShortDigest(s string) string {
	if !ValidDigest(s) {
		return s
	}
	return s[:len(DigestPrefix)+4] + "…"
}

// ErrNoArtifact is the error for a digest that the cluster does not know.
func ErrNoArtifact(digest string) *Error {
	return Errorf(NotFound, "artifact", digest, "does not exist").WithHint("upload it: paceline artifact upload FILE")
}

// InArtifact reports whether a command is a path within an artifact.
func InArtifact(command string) bool {
	first, _, _ := strings.Cut(path.Clean(command), "/")
	return command != SampleCommand && first != "" && first != "." && first != ".."
}

// ArtifactObstacle says what keeps a node from running the artifact of a template, as in
// "does not allow …"; "" if nothing does.
func (s *State) ArtifactObstacle(n *Node, t *Template) string {
	for _, digest := range t.Artifacts() {
		switch {
		case n.ArtifactPlatform == "" && digest == t.Artifact:
			return "does not allow uploaded programs (--allow-artifacts)"
		case n.ArtifactPlatform == "":
			return "does not allow uploaded files (--allow-artifacts)"
		case !s.Artifacts.Has(digest) && slices.Contains(t.LaunchArtifacts(), digest): // the template is from a snapshot
			return fmt.Sprintf("does not have artifact %s (upload it again)", ShortDigest(digest))
		}
	}

	a, has := s.Artifacts.Get(t.Artifact)
	if !has {
		return ""
	}
	need, have := a.Programs[path.Clean(t.Command)], n.ArtifactPlatform
	if t.Driver != "process" && a.Image != nil {
		need, have = a.Image.Platform, "linux/"+path.Base(have) // other systems run containers in a virtual machine
	}
	if need != "" && need != have {
		return fmt.Sprintf("is %s, but the program is for %s", have, need)
	}
	return ""
}

// ArtifactUsers returns for each artifact the templates of which a version names it, including those that a revert of volumes would run.
func (s *State) ArtifactUsers() map[string][]string {
	users := map[string][]string{}
	add := func(t *Template) {
		for _, digest := range t.Artifacts() {
			users[digest] = append(users[digest], t.Name)
		}
	}

	for _, versions := range []*Table[Template]{&s.Templates, &s.TemplateVersions} {
		for row := range table.Of(versions).Containing(`"` + DigestPrefix) {
			add(row.(*Template))
		}
	}

	for _, vs := range s.VolumeSets.All() {
		earlier := vs.Earlier
		if vs.HeldFor != nil {
			earlier = append(slices.Clip(earlier), *vs.HeldFor)
		}

		for _, e := range earlier {
			if e.Template != nil {
				add(e.Template)
			}
		}
	}
	return users
}

// MayUseArtifact reports whether a token may name an artifact in a template. Knowing the
// digest is not enough for a token of some groups: its instances could read another team's files.
func (s *State) MayUseArtifact(t *Token, a *Artifact) bool {
	return s.hasArtifact(t, a, func(template string) bool { return s.CheckReach(t, Ref{KindTemplate, template}) == nil })
}

// hasArtifact reports whether a token is unlimited, has uploaded an artifact, or reaches a template that uses it.
func (s *State) hasArtifact(t *Token, a *Artifact, reaches func(template string) bool) bool {
	return t == nil || len(t.Groups) == 0 || slices.Contains(a.Senders, t.Actor()) || slices.ContainsFunc(s.ArtifactUsers()[a.Digest], reaches)
}

// useArtifact refuses a template that cannot have its artifacts or run its program, and marks them as used.
func (tx *Tx) useArtifact(t *Template) error {
	for _, digest := range t.Artifacts() {
		if err := tx.useOneArtifact(t, digest); err != nil {
			return err
		}
	}
	return nil
}

func (tx *Tx) useOneArtifact(t *Template, digest string) error {
	a, has := tx.Artifacts.Get(digest)
	if !has {
		return ErrNoArtifact(digest)
	}
	if !tx.hasArtifact(tx.caller, a, func(template string) bool { return tx.mayTouch(KindTemplate, template) == nil }) {
		return ErrNotCovered(tx.caller, "artifact", a.Digest).WithHint("upload it with this token: paceline artifact upload FILE")
	}
	if _, has := a.Programs[path.Clean(t.Command)]; !has && !a.MorePrograms && t.Driver == "process" && InArtifact(t.Command) {
		hint := "it has none; chmod +x the program, and upload it again"
		if names := sortedKeys(a.Programs); len(names) > 0 {
			hint = "it has: " + strings.Join(names[:min(len(names), 8)], ", ")
		}
		return Errorf(Invalid, "command", t.Command, "is not an executable in artifact %s", ShortDigest(a.Digest)).WithHint("%s", hint)
	}
	if !a.UnusedSince.IsZero() {
		tx.edit(&tx.State.Artifacts, a, func(a *Artifact) { a.UnusedSince = time.Time{} })
	}
	return nil
}

// PutArtifact records that nodes have an artifact on their disks. One that is unused gets
// a whole day again.
type PutArtifact struct {
	Artifact Artifact `json:"artifact"`
	// Sent says that the caller has sent the bytes, and not only the digest.
	Sent bool `json:"sent,omitempty"`
}

// Name implements [Command].
func (PutArtifact) Name() string { return "PutArtifact" }

// Apply implements [Command]; its value is the [*Artifact].
func (c PutArtifact) Apply(tx *Tx) (any, error) {
	a := c.Artifact
	old, exists := tx.Artifacts.Get(a.Digest)
	switch {
	case exists && c.Sent: // the bytes know better than an old row
		a.Name, a.Nodes, a.Senders, a.UploadedBy, a.CreatedAt, a.UnusedSince = old.Name, old.Nodes, old.Senders, old.UploadedBy, old.CreatedAt, old.UnusedSince
		a.DatedAt = old.DatedAt
	case exists:
		a = *old
	case !c.Sent || !ValidDigest(a.Digest):
		return nil, ErrNoArtifact(a.Digest)
	default:
		if err := tx.artifactLimit(tx.caller, a.Size); err != nil {
			return nil, err
		}
		a.UploadedBy, a.CreatedAt, a.UnusedSince, tx.created = tx.Meta.Actor, tx.Meta.Time, tx.Meta.Time, true
	}
	if !a.UnusedSince.IsZero() {
		a.UnusedSince = tx.Meta.Time
	}
	a.Nodes = tx.knownNodes(slices.Concat(a.Nodes, c.Artifact.Nodes))
	if t := tx.caller; c.Sent && t != nil && len(t.Groups) > 0 && !slices.Contains(a.Senders, t.Actor()) {
		a.Senders = append([]string{t.Actor()}, a.Senders[:min(len(a.Senders), maxSenders-1)]...)
	}
	return tx.put(&tx.State.Artifacts, &a), nil
}

// AdmitArtifact returns the error that [PutArtifact] would give to an actor because of a limit.
func (s *State) AdmitArtifact(actor, digest string, size int64) error {
	tx := Tx{State: s}
	if err := tx.identify(actor); err != nil || s.Artifacts.Has(digest) {
		return err
	}
	return s.artifactLimit(tx.caller, size)
}

// artifactLimit refuses a further artifact if the cluster, or a token of some groups, has too much.
func (s *State) artifactLimit(t *Token, size int64) error {
	const hint = "an artifact is removed a day after no template names it, or by an admin: paceline artifact delete DIGEST"
	if s.Artifacts.Len() >= maxArtifacts {
		return Errorf(Exhausted, "cluster", "", "has %d artifacts, which is the most", maxArtifacts).WithHint(hint)
	}
	if t == nil || len(t.Groups) == 0 {
		return nil
	}
	actor, count, bytes := t.Actor(), 0, int64(0)
	for _, a := range s.Artifacts.All() {
		if slices.Contains(a.Senders, actor) {
			count, bytes = count+1, bytes+a.Size
		}
	}
	if count >= maxSentByToken || bytes+size > maxBytesByToken {
		return Errorf(Exhausted, "token", t.Name, "has %d artifacts with %d MiB; a token of some groups may have %d with %d GiB",
			count, bytes>>20, maxSentByToken, maxBytesByToken>>30).WithHint(hint)
	}
	return nil
}

// DeleteArtifact removes an artifact that no template version names.
type DeleteArtifact struct {
	Digest string `json:"digest"`
}

// Name implements [Command].
func (DeleteArtifact) Name() string { return "DeleteArtifact" }

// Apply implements [Command]; it has no value.
func (c DeleteArtifact) Apply(tx *Tx) (any, error) {
	if !tx.Artifacts.Has(c.Digest) {
		return nil, ErrNoArtifact(c.Digest).WithHint("give a whole digest of `paceline artifact list`")
	}
	if users := tx.ArtifactUsers()[c.Digest]; len(users) > 0 {
		return nil, Errorf(Conflict, "artifact", ShortDigest(c.Digest), "is used by a version of template %s", users[0]).
			WithHint("delete the template first; versions that are kept for a rollback count, too")
	}
	tx.del(&tx.State.Artifacts, c.Digest)
	return nil, nil
}

// knownNodes returns the names that are nodes of the cluster, sorted, each once.
func (s *State) knownNodes(names []string) []string {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(names))), func(n string) bool { return !s.Nodes.Has(n) })
}

// ReportArtifacts corrects what the rows say about the disk of one node.
type ReportArtifacts struct {
	Node string   `json:"node"`
	Has  []string `json:"has,omitempty"`
	Lost []string `json:"lost,omitempty"`
}

// Name implements [Command].
func (ReportArtifacts) Name() string { return "ReportArtifacts" }

// Apply implements [Command]; it has no value.
func (c ReportArtifacts) Apply(tx *Tx) (any, error) {
	for k, digest := range slices.Concat(c.Has, c.Lost) {
		a, exists := tx.Artifacts.Get(digest)
		if !exists {
			continue
		}
		nodes := slices.DeleteFunc(slices.Clone(a.Nodes), func(n string) bool { return n == c.Node })
		if k < len(c.Has) {
			nodes = append(nodes, c.Node)
		}
		if nodes = tx.knownNodes(nodes); !slices.Equal(nodes, a.Nodes) {
			tx.edit(&tx.State.Artifacts, a, func(a *Artifact) { a.Nodes = nodes })
		}
	}
	return nil, nil
}

// ArtifactSweep returns what [SweepArtifacts] would do at a time: the rows that it would
// write, and the digests that it would remove.
func (s *State) ArtifactSweep(now time.Time) (changed []*Artifact, expired []string) {
	if s.Artifacts.Len() == 0 {
		return nil, nil
	}
	users := s.ArtifactUsers()
	for digest, old := range s.Artifacts.All() {
		a := *old
		switch {
		case len(users[digest]) > 0:
			a.UnusedSince = time.Time{}
		case a.UnusedSince.IsZero():
			a.UnusedSince = now
		case now.Sub(a.UnusedSince) >= artifactGrace:
			expired = append(expired, digest)
			continue
		}
		if a.Nodes = s.knownNodes(a.Nodes); len(a.Nodes) != len(old.Nodes) || !a.UnusedSince.Equal(old.UnusedSince) {
			changed = append(changed, &a)
		}
	}
	return changed, expired
}

// SweepArtifacts marks the artifacts that no template version names, and removes them a day
// later. It decides where it is applied, so it needs no term.
type SweepArtifacts struct{}

// Name implements [Command].
func (SweepArtifacts) Name() string { return "SweepArtifacts" }

// Apply implements [Command]; it has no value.
func (SweepArtifacts) Apply(tx *Tx) (any, error) {
	changed, expired := tx.ArtifactSweep(tx.Meta.Time)
	for _, a := range changed {
		tx.put(&tx.State.Artifacts, a)
	}
	for _, digest := range expired {
		tx.del(&tx.State.Artifacts, digest)
	}
	return nil, nil
}
