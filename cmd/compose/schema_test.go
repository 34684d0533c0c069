package compose_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/schema"

	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

func schemaKeys() (keys []string) {
	for _, path := range schema.AttributePaths() {
		keys = append(keys, string(path))
	}
	return keys
}

// ruleFor returns the rule of a key, or that of the nearest key above it. isOwn says which.
func ruleFor(key string) (rule compose.Rule, isOwn bool) {
	for pattern := key; ; pattern = pattern[:strings.LastIndex(pattern, ".")] {
		if rule, exists := compose.NewRuleTable()[pattern]; exists || !strings.Contains(pattern, ".") {
			return rule, pattern == key
		}
	}
}

func TestEveryKeyOfTheSchemaHasARule(t *testing.T) {
	keys := schemaKeys()
	for _, key := range keys {
		rule, isOwn := ruleFor(key)
		isUsersName := strings.HasSuffix(key, ".*") // such as that of a variable
		if rule.Effect == "" || (rule.Effect == compose.Honoured && !isOwn && !isUsersName) {
			t.Errorf("%s has no rule", key)
		}
	}

	for _, section := range compose.Sections() {
		for _, rule := range section.Rules {
			for key := range strings.FieldsSeq(rule.Keys) {
				if !slices.Contains(keys, section.Prefix+key) || rule.Text == "" {
					t.Errorf("%s%s is not in the schema, or its rule has no text", section.Prefix, key)
				}
			}
		}
	}
}

// samples has a valid value for each key that is not honoured, by the end of its path. Any other takes the text "1".
var samples = map[string]string{
	"attach stdin_open tty privileged use_api_socket oom_kill_disable no_cache pull provenance sbom depends_on.*.restart create_host_path " +
		"use_service_name_alias attachable enable_ipv4 enable_ipv6 external": "true",
	"gw_priority priority oom_score_adj cpu_percent":                         "1",
	"labels annotations sysctls storage_opt driver_opts additional_contexts": `{"a": "b"}`,
	"cap_drop security_opt group_add dns_opt external_links device_cgroup_rules cache_from cache_to tags entitlements link_local_ips " +
		"services.*.devices services.*.models": `["a"]`,
	"pull_refresh_after delay monitor window": `"1s"`,
	"extra_hosts": `["a:10.0.0.1"]`, "ssh": `["default"]`, "build.secrets": `["x"]`, "ulimits": `{"nofile": 1}`, "gpus": `"all"`, "umask": `"0022"`,
	"logging ipam": `{"driver": "a"}`, "blkio_config": `{"weight": 10}`, "credential_spec": `{"file": "a"}`, "provider": `{"type": "a"}`,
	"pre_start post_start pre_stop": `[{"command": "a"}]`, "develop": `{"watch": [{"path": "a", "action": "rebuild"}]}`,
	"rollback_config": `{"parallelism": 1}`, "preferences": `[{"spread": "a"}]`, "reservations.devices": `[{"capabilities": ["gpu"]}]`,
	"generic_resources": `[{"discrete_resource_spec": {"kind": "a", "value": 1}}]`, "[].image": `{"subpath": "a"}`,
	"recursive": `"enabled"`, "selinux": `"z"`, "jobs": `{"j": {"image": "a", "triggers": {"manual": true}}}`, "models": `{"a": {"model": "a"}}`,
}

func sampleOf(t *testing.T, key string) (value any) {
	text, longest := `"1"`, 0
	for ends, sample := range samples {
		for end := range strings.FieldsSeq(ends) {
			if strings.HasSuffix("."+key, "."+end) && len(end) > longest {
				text, longest = sample, len(end)
			}
		}
	}
	must(t, json.Unmarshal([]byte(text), &value))
	return value
}

// sampleProject has a place for every key. All its names are x.
const sampleProject = `{"services": {"x": {
	"build": {"context": "."}, "networks": {"x": {}}, "ports": [{"target": 80}], "depends_on": {"y": {"condition": "service_started"}},
	"volumes": [{"type": "volume", "source": "x", "target": "/data"}], "configs": [{"source": "x"}], "secrets": [{"source": "x"}]},
	"y": {"image": "y"}},
	"volumes": {"x": {}}, "networks": {"x": {}}, "configs": {"x": {"content": "x"}}, "secrets": {"x": {"file": "x"}}}`

// set writes a value at a pattern.
func set(in any, pattern []string, value any) any {
	if len(pattern) == 0 {
		return value
	}
	if items, isList := in.([]any); isList {
		return []any{set(items[0], pattern[1:], value)}
	}

	object, isObject := in.(map[string]any)
	if !isObject {
		object = map[string]any{}
	}
	key := pattern[0]
	if key == "*" && object["x"] == nil {
		key = "y"
	} else if key == "*" {
		key = "x"
	}
	object[key] = set(object[key], pattern[1:], value)
	return object
}

func TestKeysThatAreNotHonouredAreNamedWithTheirLine(t *testing.T) {
	tier.SkipWithRaceDetector(t)
	for _, key := range schemaKeys() {
		rule, isOwn := ruleFor(key)
		if !isOwn || rule.Effect == compose.Honoured {
			continue
		}

		var project any
		must(t, json.Unmarshal([]byte(sampleProject), &project))
		switch key {
		case "services.*.models":
			set(project, []string{"models"}, sampleOf(t, "models"))
		case "configs.*.external":
			set(project, []string{"configs", "x"}, map[string]any{})
		}
		path := strings.Split(key, ".")
		raw, err := json.MarshalIndent(set(project, path, sampleOf(t, key)), "", " ")
		must(t, err)

		out := files{"compose.yaml": string(raw)}.translate(t, compose.Facts{})
		said, verdict := out.notes, " has no effect: "
		if rule.Effect == compose.Refused {
			said, verdict = out.refusal, " is not supported; "
		}

		name := path[len(path)-1]
		isNamed := false
		for n, line := range strings.Split(string(raw), "\n") {
			for message := range strings.SplitSeq(said, "\n") {
				isAtLine := strings.HasPrefix(line, strings.Repeat(" ", len(path))+`"`+name+`"`) && strings.Contains(strings.NewReplacer(":", ",").Replace(message), fmt.Sprintf(",%d,", n+1))
				isNamed = isNamed || (isAtLine && strings.HasSuffix(message, name+verdict+rule.Text))
			}
		}
		if !isNamed {
			t.Errorf("%s is not named with its line:\n%s%s", key, out.notes, out.refusal)
		}
	}
}

// without returns a copy of a value that lacks the keys of a pattern.
func without(in any, pattern []string) any {
	switch in := in.(type) {
	case []any:
		var items []any
		for _, item := range in {
			items = append(items, without(item, pattern[1:]))
		}
		return items
	case map[string]any:
		object := map[string]any{}
		for key, value := range in {
			switch isOnPath := pattern[0] == key || pattern[0] == "*"; {
			case !isOnPath:
				object[key] = value
			case len(pattern) > 1:
				object[key] = without(value, pattern[1:])
			}
		}
		return object
	}
	return in
}

// A key is honoured only if the project is translated differently without it.
func TestHonouredKeysHaveAnEffect(t *testing.T) {
	tier.SkipWithRaceDetector(t)
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS("testdata/honoured")))

	translate := func(project any) string {
		raw, err := json.Marshal(project) // one line, so that no note changes its place
		must(t, err)
		must(t, os.WriteFile(filepath.Join(dir, "compose.yaml"), raw, 0o644))

		out := translateIn(t, dir, compose.Options{}, compose.Facts{})
		raw, err = json.Marshal(out.Result)
		must(t, err)
		return string(raw) + out.refusal
	}
	read := func(name string) (project any) {
		raw, err := os.ReadFile(filepath.Join(dir, name))
		must(t, err)
		must(t, json.Unmarshal(raw, &project))
		return project
	}

	// Some keys are honoured only at their default, so they matter by refusing other values.
	accepted, refused := read("accepted.json"), read("refused.json")
	whole, wholeRefused := translate(accepted), translate(refused)
	if strings.HasPrefix(whole, "null") {
		t.Fatal(whole)
	}

	for _, key := range schemaKeys() {
		if rule, isOwn := ruleFor(key); isOwn && rule.Effect == compose.Honoured {
			path := strings.Split(key, ".")
			if translate(without(accepted, path)) == whole && translate(without(refused, path)) == wholeRefused {
				t.Errorf("%s changes nothing, or testdata/honoured lacks it", key)
			}
		}
	}
}
