package config_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/internal/input/textfile/textfiletest"
)

// resolve reads a file whose node has its data in dir.
func resolve(t *testing.T, dir, text string, env map[string]string, args ...string) (c config.Config, warnings []string, err error) {
	t.Helper()
	file := filepath.Join(dir, "node.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	c.Flags(flags)
	if err := flags.Parse(append(args, "--data-dir", dir)); err != nil {
		t.Fatal(err)
	}

	warnings, err = config.Resolve(flags, func(key string) (string, bool) {
		value, isSet := env[key]
		return value, isSet
	}, file)
	return c, warnings, err
}

func summary(c config.Config) string {
	return fmt.Sprintf("%s %s %q %q %v %v %v %v %v %v", c.Name, c.Zone, c.Labels, c.Join, c.AllowArtifacts, c.MemoryMiB, c.CPU, c.DeadNodeGrace, c.AccessLog, c.MaxVoters)
}

func TestEveryFormOfAConfigurationIsTheSame(t *testing.T) {
	const want = `010 01 map["born":"2023-05-06" "list":"a,\"b\"" "os":"24.10" "unset":""] ["a:1" "b:2"] true 2048 1.5 24h0m0s 0.25 11`
	settings := [][]string{
		{"name: 010", `"name": "010"`, "name: !!str 010"},
		{"zone: 01", "x-zone: &z 01\nzone: *z", "<<: {zone: '01'}"},
		{
			"label:\n  os: 24.10\n  born: 2023-05-06\n  unset:\n  list: a,\"b\"",
			`label: {os: "24.10", born: 2023-05-06, unset: "", list: 'a,"b"'}`,
			`label: [os=24.10, born=2023-05-06, unset=, '"list=a,""b""",unset=']`,
		},
		{"join: [a:1, b:2]", "join: a:1,b:2", "join:\n- a:1\n- 'b:2'"},
		{"allow-artifacts: true", "allow-artifacts: yes", "allow-artifacts: On", "allow-artifacts: 1"},
		{"memory: 2048", "memory: 02048", "memory: 2Gi", "memory: 2G", "memory: 2_048"},
		{"cpu: 1.5", "cpu: 1500m"},
		{"dead-node-grace: 24h", "dead-node-grace: 1d"},
		{"access-log: 0.25", "access-log: 25%"},
		{"max-voters: 11", "max-voters: 011", "max-voters: 1.1e1"},
		{"# a comment", "allow: []", "x-unused: {a: b}"},
	}
	const asJSON = `{"name": "010", "zone": "01", "label": {"os": 24.10, "born": "2023-05-06", "unset": "", "list": "a,\"b\""},
	"join": ["a:1", "b:2"], "allow-artifacts": true, "memory": 2048, "cpu": 1.5, "dead-node-grace": "1d", "access-log": 0.25, "max-voters": 11}`

	dir := t.TempDir()
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 36))
		text := []string{"", "---\n"}[random.IntN(2)]
		for _, k := range random.Perm(len(settings)) {
			text += settings[k][random.IntN(len(settings[k]))] + "\n"
		}
		if seed == 0 {
			text = asJSON
		}

		for _, form := range textfiletest.Forms(text) {
			c, warnings, err := resolve(t, dir, string(form.Data), nil)
			if got := summary(c); err != nil || got != want || len(warnings) > 0 {
				t.Fatalf("seed %d, %s:\n%s\ngot  %s, %v, %v\nwant %s", seed, form.Name, text, got, warnings, err, want)
			}
		}
	}
}

func TestFlagsThenEnvironmentThenFile(t *testing.T) {
	env := map[string]string{"PACELINE_NAME": "env", "PACELINE_ZONE": "env", "PACELINE_MEMORY": "1G", "PACELINE_DEAD_NODE_GRACE": "2d", "PACELINE_ALLOW_ARTIFACTS": "yes", "PACELINE_MAX_VOTERS": "011"}
	c, _, err := resolve(t, t.TempDir(), "name: file\nzone: file\ncpu: 2\nlabel: {}", env, "--name", "flag")

	if got, want := summary(c), "flag env map[] [] true 1024 2 48h0m0s 0 11"; err != nil || got != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}

var configMistakes = map[string]string{
	"name: a\n---\nzone: b":      "node.yaml:3: a second document",
	"name: a\ndata_dir: b":       `node.yaml:2: unknown key "data_dir"; did you mean "data-dir"?`,
	"insecure: maybe":            `node.yaml:1: insecure must be true or false, not "maybe"`,
	"port-base: high":            "port-base must be a whole number",
	"memory: lots":               "memory must be a whole number of MiB",
	"dns-ttl: 30":                "dns-ttl must be a duration",
	"zone:":                      "zone has no value",
	"zone: [a, b]":               "zone must be a single value",
	"join: {a: b}":               "join must be a list",
	"join:\n- a: 1":              "the one on line 2 is key: value pairs",
	"label: ssd":                 "label must be key=value pairs",
	"label: {a: [b]}":            `label "a" must be a single value`,
	"label: {a=b}":               "has = in its key",
	"webhook-url: !secret value": "node.yaml:1: a value begins with !",
}

func TestMistakesInAConfiguration(t *testing.T) {
	for text, want := range configMistakes {
		if _, _, err := resolve(t, t.TempDir(), text, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want an error with %q", text, err, want)
		}
	}
}

func TestDataDirectoryKeepsItsName(t *testing.T) {
	for _, c := range []struct{ stored, text, name, warning string }{
		{"8", "name: 010", "8", `node.yaml:1: the node keeps the name 8`},
		{"1000", "name: 1e3", "1000", `write name: "1000"`},
		{"010", "name: 010", "010", ""},
		{"8", "name: '010'", "010", ""}, // the node refuses to start, as for any other name
		{"other", "name: 010", "010", ""},
		{"a", "name: a\nzone: 01", "a", `node.yaml:2: zone is "01", which earlier releases read as "1"`},
		{"a", "name: a\nlabel:\n  os: 24.10", "a", `node.yaml:3: label os is "24.10", which earlier releases read as "24.1"`},
		{"a", "name: a\nzone: '01'\nlabel: {rack: 7, ssd: true}", "a", ""},
	} {
		dir := t.TempDir()
		identity, _ := json.Marshal(map[string]any{"format": 1, "name": c.stored})
		if err := os.Mkdir(config.RaftDir(dir), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(config.RaftDir(dir), "cluster.json"), identity, 0o600); err != nil {
			t.Fatal(err)
		}

		got, warnings, err := resolve(t, dir, c.text, nil)
		said := strings.Join(warnings, "\n")
		if err != nil || got.Name != c.name || !strings.Contains(said, c.warning) || (c.warning == "" && said != "") {
			t.Errorf("%q on the directory of %s: got %s, %q, %v", c.text, c.stored, got.Name, said, err)
		}
	}
}

func TestNodeKeepsItsDataDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("node.yaml", []byte("name: 01\ndata-dir: 01"), 0o600); err != nil {
		t.Fatal(err)
	}

	for _, step := range []struct{ used, want string }{{"other", "01 01 0"}, {"1", "1 1 2"}, {"01", "01 01 0"}} {
		if err := os.MkdirAll(config.RaftDir(step.used), 0o700); err != nil {
			t.Fatal(err)
		}
		identity := fmt.Appendf(nil, `{"format": 1, "name": %q}`, step.used)
		if err := os.WriteFile(filepath.Join(config.RaftDir(step.used), "cluster.json"), identity, 0o600); err != nil {
			t.Fatal(err)
		}

		var c config.Config
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		c.Flags(flags)
		warnings, err := config.Resolve(flags, func(string) (string, bool) { return "", false }, "node.yaml")
		if got := fmt.Sprint(c.DataDir, " ", c.Name, " ", len(warnings)); err != nil || got != step.want {
			t.Errorf("with data in %s: got %s, %v; want %s", step.used, got, err, step.want)
		}
	}
}

// Every error names the file, and no part of Go.
func FuzzResolve(f *testing.F) {
	for text := range configMistakes {
		f.Add(text)
	}
	f.Add("name: 010\nlabel: {a: 'b,c'}\njoin: [a, b]\ncpu: 500m\nopen-api: True")

	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, text string) {
		_, _, err := resolve(t, dir, text, nil)
		if err == nil {
			return
		}

		hasInternals := strings.Contains(err.Error(), "strconv.") && !strings.Contains(text, "strconv.")
		if hasInternals || !strings.Contains(err.Error(), "node.yaml") {
			t.Fatal(err)
		}
	})
}
