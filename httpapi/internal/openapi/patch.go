package openapi

import (
	"maps"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/pacelinehq/paceline/httpapi/internal/deployapi"
)

// patchSuffix turns the name of a schema into that of its merge patch.
const patchSuffix = "Patch"

// patchWording corrects what descriptions say of whole resources.
var patchWording = strings.NewReplacer(
	"If omitted,", "If null,", "; null is rejected in writes", "", "A request must have it", "A group must have it",
)

// patchSchemas derives the schemas of JSON merge patches from those of whole resources, and adds them.
type patchSchemas map[string]*huma.Schema

// add adds the patch of an object, and returns it. Every field is optional, and null removes it.
// None has a default, because a field that is left out keeps its value.
func (all patchSchemas) add(name string) *huma.Schema {
	if known, exists := all[name+patchSuffix]; exists {
		return known
	}

	patch := &huma.Schema{
		Type: huma.TypeObject, Properties: map[string]*huma.Schema{},
		Description: "The fields of " + name + " to change. null removes one, and a list is replaced as a whole.",
	}
	all[name+patchSuffix] = patch
	for field, s := range all[name].Properties {
		if !s.ReadOnly {
			member := all.member(s)
			member.Description = patchWording.Replace(member.Description)
			member.Extensions = map[string]any{"x-omitempty": true} // or oapi-codegen sends null for each field that is not set
			patch.Properties[field] = member
		}
	}
	return patch
}

// member returns the patch of a field, or of a map's value.
func (all patchSchemas) member(whole *huma.Schema) *huma.Schema {
	s := *whole
	if name, isObject := strings.CutPrefix(s.Ref, schemaPrefix); isObject {
		all.add(name).Nullable = true
		s.Ref += patchSuffix
		return &s
	}

	s.Nullable = true
	s.Default = nil
	if s.Enum != nil {
		s.Enum = append(slices.Clone(s.Enum), nil)
	}
	if values, isMap := s.AdditionalProperties.(*huma.Schema); isMap {
		s.AdditionalProperties = all.member(values)
		s.MaxProperties = nil // entries that are removed do not count
	}
	return &s
}

// addDeploy gives the two parts of a deploy their types.
func (all patchSchemas) addDeploy() {
	group := *all.add("Group")
	group.Properties = maps.Clone(group.Properties)
	for _, field := range deployapi.SetByDeploy {
		delete(group.Properties, field)
	}
	all["DeployGroup"+patchSuffix] = &group
	all.add("Template")

	for _, request := range []string{"DeployRequest", "DeployPlanRequest"} {
		parts := all[request].Properties
		for field, name := range map[string]string{"group": "DeployGroup", "template": "Template"} {
			parts[field] = &huma.Schema{Ref: schemaPrefix + name + patchSuffix, Description: parts[field].Description}
		}
	}

	// An upload that is only planned lacks what the cluster records.
	upload := *all["Artifact"]
	upload.Required = []string{"digest"}
	all["PlannedUpload"] = &upload
	parts := all["DeployPlanRequest"].Properties
	parts["upload"] = &huma.Schema{Ref: schemaPrefix + "PlannedUpload", Description: parts["upload"].Description}
}
