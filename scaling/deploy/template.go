// Package deploy has the rules by which a deploy merges the settings that it names into a template and a group.
// It is pure. The API applies the rules, and so does the CLI for a cluster that cannot deploy in one call.
//
// The rules know only the fields that describe the program and the group's size. All others pass through.
package deploy

import (
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/distribution/reference"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

const (
	driverProcess = "process"
	// maxListed is how many executables an error lists.
	maxListed = 8
)

// Template is a deploy's change of a template.
type Template struct {
	Name string
	// Base is the version to change, and Current the template's newest; both are nil for a new template.
	// They differ if a newer version was rolled back, or is another group's.
	Base, Current *fsm.Template
	// Patch is a JSON merge patch.
	Patch map[string]any
	// Artifact is the one that Patch names, if any.
	Artifact *fsm.Artifact
}

// NamesProgram reports whether a patch says what to run, as that of a new template must.
func NamesProgram(patch map[string]any) bool {
	return names(patch, "artifact") || names(patch, "image") || names(patch, "command")
}

func names(fields map[string]any, field string) bool {
	return fields[field] != nil && fields[field] != ""
}

// Merge returns the JSON of the version to run, and notes for the user. It does not validate the result.
func (t Template) Merge() (description []byte, notes []string, err error) {
	if t.Base == nil && !NamesProgram(t.Patch) {
		return nil, nil, fsm.Errorf(fsm.Invalid, "template", t.Name, "does not exist yet, so the deploy must name a program").
			WithHint("set template.artifact, template.image or template.command")
	}
	if t.Base != nil && t.Base.Version != t.Current.Version {
		notes = append(notes, fmt.Sprintf("using the settings of v%d, the group's current version, not those of v%d", t.Base.Version, t.Current.Version))
	}

	row, err := t.baseFields()
	if err != nil {
		return nil, nil, err
	}
	if t.Artifact != nil || names(t.Patch, "image") {
		notes = append(notes, t.dropRegistrySecret(row)...)
		t.dropProgram(row)
	}

	client.DropCheckFields(row, t.Patch)
	row = client.MergePatch(row, t.Patch)
	notes = append(notes, t.completeProgram(row)...)
	notes = append(notes, completeCheck(row)...)
	if t.Artifact != nil && len(t.Artifact.Programs) > 1 && row["driver"] == driverProcess && !names(row, "command") {
		return nil, nil, t.errWhichCommand()
	}

	description, err = json.Marshal(row)
	return description, notes, err
}

func (t Template) baseFields() (map[string]any, error) {
	row := map[string]any{"name": t.Name}
	if t.Base == nil {
		return row, nil
	}

	raw, err := json.Marshal(t.Base)
	if err != nil {
		return nil, err
	}
	return row, json.Unmarshal(raw, &row)
}

// dropProgram removes what belongs to the program that the deploy replaces. The command and
// arguments of a process mean nothing in a container, and the other way round.
func (t Template) dropProgram(row map[string]any) {
	delete(row, "artifact")
	delete(row, "image")

	isProcess := t.Artifact != nil && t.Artifact.Image == nil
	if isProcess == (row["driver"] == driverProcess) {
		return
	}
	delete(row, "driver")
	delete(row, "command")
	delete(row, "args")
	delete(row, "container")
	networking, _ := row["networking"].(map[string]any)
	delete(networking, "containerPort")
}

// dropRegistrySecret removes the login unless the new image comes from the same registry: no other
// registry may get the password by accident.
func (t Template) dropRegistrySecret(row map[string]any) (notes []string) {
	_, isNamed := t.Patch["registrySecret"]
	isSameRegistry := t.Artifact == nil && registryOf(row["image"]) == registryOf(t.Patch["image"])
	if row["registrySecret"] == nil || isNamed || isSameRegistry {
		return nil
	}

	delete(row, "registrySecret")
	return []string{"the new program does not come from the old image's registry, so its login is removed; to set one: --registry-secret SECRET"}
}

// registryOf returns the registry of an image, or "" if it is not a valid reference.
func registryOf(image any) string {
	text, _ := image.(string)
	named, err := reference.ParseNormalizedNamed(text)
	if err != nil {
		return ""
	}
	return reference.Domain(named)
}

// completeProgram fills in the driver and the command where they are evident and the patch omits them.
func (t Template) completeProgram(row map[string]any) (notes []string) {
	isImage := t.Artifact != nil && t.Artifact.Image != nil
	if isImage && !names(t.Patch, "driver") {
		row["driver"] = fsm.DriverDocker
	}
	row["driver"] = DriverOf(row)

	if t.Artifact == nil || isImage || len(t.Artifact.Programs) != 1 || t.Patch["command"] != nil || t.keepsCommand() {
		return nil
	}
	for command := range t.Artifact.Programs {
		row["command"] = command
		if command != t.Artifact.Name { // or the user has named this very file
			notes = append(notes, fmt.Sprintf("the command is %q, the upload's only executable; to run another: --command PATH", command))
		}
	}
	return notes
}

// anyChecksFields are the fields of a health check that do not suggest its type.
var anyChecksFields = []string{"port", "interval", "timeout", "grace", "rise", "fall"}

// completeCheck gives the default type to a health check that only changes the default check's settings. A container with
// its image's defaults may have the image's check, which tcp must not replace.
func completeCheck(row map[string]any) (notes []string) {
	check, _ := row["healthCheck"].(map[string]any)
	container, _ := row["container"].(map[string]any)
	if len(check) == 0 || container["imageDefaults"] == true {
		return nil
	}
	for field := range check {
		if !slices.Contains(anyChecksFields, field) {
			return nil
		}
	}

	check["type"] = fsm.CheckTCP
	return []string{"the health check is tcp, the default; for another: --check TYPE"}
}

// keepsCommand reports whether the old command suits the new artifact: it is in it, or is an interpreter.
func (t Template) keepsCommand() bool {
	if t.Base == nil {
		return false
	}
	_, isInArtifact := t.Artifact.Programs[path.Clean(t.Base.Command)]
	return isInArtifact || (t.Base.Artifact != "" && path.IsAbs(t.Base.Command))
}

func (t Template) errWhichCommand() error {
	programs := slices.Sorted(maps.Keys(t.Artifact.Programs))
	return &fsm.Error{
		Kind: fsm.Invalid, Noun: "template", Key: t.Name, Message: "is not valid",
		Fields: []fsm.FieldError{{Field: "command", Message: "is required: the upload contains several executables"}},
		Hint:   "choose one of: " + strings.Join(programs[:min(len(programs), maxListed)], ", "),
	}
}

// DropDefaults removes from the merged version the sections that only spell out defaults, such as
// stop.signalAll false. They are no reason for a new version.
func (t Template) DropDefaults(next *fsm.Template) {
	base := t.Base
	if base == nil {
		base = &fsm.Template{}
	}
	next.Stop = nilIfStillUnset(base.Stop, next.Stop)
	next.Networking = nilIfStillUnset(base.Networking, next.Networking)
	if raw, _ := json.Marshal(next.Container); base.Container == nil && string(raw) == "{}" {
		next.Container = nil
	}
}

// nilIfStillUnset returns after, or nil if it is empty and there was nothing before.
func nilIfStillUnset[T comparable](before, after *T) *T {
	var zero T
	if before == nil && after != nil && *after == zero {
		return nil
	}
	return after
}

// IsBase reports whether a version describes the same instances as the base, which then stays.
func (t Template) IsBase(next *fsm.Template) bool {
	return t.Base != nil && len(fsm.CompareTemplates(t.Base, next)) == 0
}
