package compose

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/input/yamlfile"
)

// extensionKey has what Compose has no words for. Docker Compose ignores it.
const extensionKey = "x-paceline"

// projectExtension is x-paceline at the top of a file.
type projectExtension struct {
	Backups map[string]fsm.BackupSchedule `json:"backups"`
	ACME    *fsm.ACMESettings             `json:"acme"`
	// Mounts has the choice for each writable directory with files, by its path.
	Mounts map[string]string `json:"mounts"`
	// Owners has the service that owns a volume, by the volume's name.
	Owners map[string]string `json:"owners"`

	written fields
}

// serviceExtension is x-paceline in a service.
type serviceExtension struct {
	Name     string                `json:"name"`
	Hosts    []string              `json:"hosts"`
	HTTPS    bool                  `json:"https"`
	Port     int                   `json:"port"`
	Listen   *int                  `json:"listen"`
	Publish  *[]int                `json:"publish"`
	MinSize  *int                  `json:"minSize"`
	MaxSize  *int                  `json:"maxSize"`
	Policies map[string]fsm.Policy `json:"policies"`
	Crons    map[string]fsm.Cron   `json:"crons"`
	Backup   *fsm.BackupCommands   `json:"backup"`
	Once     *bool                 `json:"once"`
	Overlap  bool                  `json:"overlap"`
	// ShardKey and Durable are short for the fields of routeByShard under Group.
	ShardKey string `json:"shardKey"`
	Durable  bool   `json:"durable"`
	// Turns is short for that field under Template, and implies Durable.
	Turns bool `json:"turns"`
	// Set and the two checks are short for the same fields under Group and Template.
	Set          string           `json:"set"`
	TrafficCheck *fsm.HealthCheck `json:"trafficCheck"`
	CatchUpCheck *fsm.HealthCheck `json:"catchUpCheck"`
	// Group and Template are merged into the result.
	Group    *fsm.Group    `json:"group"`
	Template *fsm.Template `json:"template"`

	// httpsSettings are those of an https that is a map.
	httpsSettings fsm.HTTPS
	written       fields
}

func (t *translation) readProjectExtension() {
	t.extension.written = t.decodeExtension(&t.extension, t.model.Extensions[extensionKey], extensionKey)
}

func (t *translation) readServiceExtension(s *service) {
	value := s.Extensions[extensionKey]
	keys, _ := value.(map[string]any)
	if settings, isMap := keys["https"].(map[string]any); isMap {
		t.decodeExtension(&s.extension.httpsSettings, settings, "services", s.Name, extensionKey, "https")
		if settings["secret"] == "" { // that would mean ACME
			t.refuse(t.at(s, extensionKey, "https", "secret"), "name a secret, or write https: true", "x-paceline.https.secret is empty")
		}

		keys = maps.Clone(keys)
		keys["https"] = true
		value = keys
	}

	written := t.decodeExtension(&s.extension, value, "services", s.Name, extensionKey)
	s.extension.written = written

	// The rules for names and data hold only for what the translation decides itself.
	for _, own := range []struct {
		part   string
		fields []string
	}{
		{"group", []string{"name", "template", "project", "minSize", "maxSize", "everyNode"}},
		{"template", []string{"name", "driver", "image", "artifact", "files", "volumes"}},
	} {
		for _, field := range own.fields {
			if _, isWritten := written.object(own.part)[field]; isWritten {
				t.refuse(t.at(s, extensionKey, own.part, field), "remove it; it follows from the service's keys", "x-paceline.%s cannot set %s", own.part, field)
			}
		}
	}
}

// decodeExtension fills a struct by the rules of Paceline's own files, and returns the fields that were written.
func (t *translation) decodeExtension(into, value any, path ...string) fields {
	if value == nil {
		return nil
	}

	at := t.documents.at(path...)
	if _, isMap := value.(map[string]any); !isMap {
		t.refuse(at, "write its keys below it", "x-paceline must be a map")
		return nil
	}

	decoder := yamlfile.Decoder{Name: at.File, Strict: true}
	written, err := decoder.Decode(t.valueOf(value, path), reflect.TypeOf(into).Elem())
	if mistake, isInFile := errors.AsType[*textfile.Error](err); isInFile {
		t.refuse(Place{at.File, mistake.Line}, mistake.Remedy, "x-paceline: %s", mistake.Cause)
		return nil
	}
	if err == nil {
		err = fields(written).decode(into)
	}
	if err != nil {
		t.refuse(at, "correct it", "x-paceline: %v", err)
		return nil
	}
	return written
}

// valueOf converts a value of the library's. Interpolation makes a text of a number, so the field decides the type.
func (t *translation) valueOf(value any, path []string) *yamlfile.Value {
	v := &yamlfile.Value{Line: t.documents.at(path...).Line}
	switch value := value.(type) {
	case nil:
		v.Kind, v.Text = yamlfile.Null, "null"
	case map[string]any:
		v.Kind = yamlfile.Map
		for _, key := range slices.Sorted(maps.Keys(value)) {
			inner := t.valueOf(value[key], append(slices.Clip(path), key))
			v.Fields = append(v.Fields, yamlfile.Field{Key: key, Line: inner.Line, Value: inner})
		}
	case []any:
		v.Kind = yamlfile.List
		for _, item := range value {
			v.Items = append(v.Items, t.valueOf(item, append(slices.Clip(path), anyItem)))
		}
	default:
		v.Kind, v.Text = yamlfile.Scalar, fmt.Sprint(value)
	}
	return v
}

// fields is a resource, or a part of one, as the API's JSON.
type fields map[string]any

// fieldsOf returns the fields of a resource, without those that only the cluster sets.
func fieldsOf(resource any) (f fields) {
	raw, _ := json.Marshal(resource) // they are plain structs
	_ = json.Unmarshal(raw, &f)
	for _, field := range []string{"version", "desired", "createdAt", "updatedAt", "revision"} {
		delete(f, field)
	}
	return f
}

// object returns the fields of an object; nil for any other value.
func (f fields) object(key string) fields {
	inner, _ := f[key].(map[string]any)
	return inner
}

// merge adds other fields: objects merge, null removes, and any other value replaces.
func (f fields) merge(other fields) fields {
	for key, value := range other {
		switch {
		case value == nil:
			delete(f, key)
		case f.object(key) != nil && other.object(key) != nil && !slices.Contains(fsm.CheckFields(), key): // the fields of one type are invalid for another
			f.object(key).merge(other.object(key))
		default:
			f[key] = value
		}
	}
	return f
}

func (f fields) decode(into any) error {
	raw, err := json.Marshal(f)
	if err != nil {
		return err
	}
	return json.Unmarshal(raw, into)
}
