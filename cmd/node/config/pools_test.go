package config_test

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/pool/provider"
	"github.com/pacelinehq/paceline/scaling/pool/provider/command"
)

func TestPoolNodesReadTheirConfiguration(t *testing.T) {
	leader := config.Config{
		AllowArtifacts: true, Allow: []string{"/opt/a,b", `/opt/"c"`}, PortBase: 8800, Profile: "wan", TokenFile: "/etc/tokens",
		Pools: config.Pools{Command: "/bin/true"},
	}.WithDefaults()
	pool := &fsm.NodePool{
		Resources: fsm.Resources{CPU: 1.5, MemoryMiB: 2048},
		Labels:    map[string]string{"no": "010", "a: b": "x\nname: y # \"z\",w=${HOME}", "é": "\u2028\x7f🙂", "empty": "", "<<": "~"},
	}

	text, err := leader.PoolProvider().(*command.Provider).AgentConfig(provider.Request{
		Pool: pool, ID: "010", Zone: "no", Invitation: "plj1-x@[::1]:8801", Join: []string{"[::1]:8801", "127.0.0.2:8801"},
	})
	file := filepath.Join(t.TempDir(), "agent.yaml")
	if err != nil || os.WriteFile(file, []byte(text), 0o600) != nil {
		t.Fatal("cannot write the configuration", err)
	}

	var got config.Config
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	got.Flags(flags)
	if _, err := config.Resolve(flags, func(string) (string, bool) { return "", false }, file); err != nil {
		t.Fatalf("%v in\n%s", err, text)
	}

	for what, isRight := range map[string]bool{
		"identity":     got.Name == "010" && got.Zone == "no" && got.NonVoter,
		"labels":       maps.Equal(got.Labels, pool.Labels),
		"size":         got.CPU == 1.5 && got.MemoryMiB == 2048,
		"join":         slices.Equal(got.Join, []string{"plj1-x@[::1]:8801", "plj1-x@127.0.0.2:8801"}),
		"shared flags": got.AllowArtifacts && slices.Equal(got.Allow, leader.Allow) && got.PortBase == 8800 && got.Profile == "wan",
		"other flags":  got.TokenFile == "" && got.PoolProvider() == nil,
	} {
		if !isRight {
			t.Errorf("%s: got %+v from\n%s", what, got, text)
		}
	}
}

func TestPoolFlags(t *testing.T) {
	writable := filepath.Join(t.TempDir(), "script")
	if os.WriteFile(writable, nil, 0o700) != nil || os.Chmod(writable, 0o777) != nil {
		t.Fatal("cannot write the script")
	}

	for pools, want := range map[config.Pools]string{
		{Command: "/not/there/yet"}:                    "",
		{Command: "hcloud.sh"}:                         "must be the absolute path",
		{Command: writable}:                            "world-writable",
		{DownloadURL: "https://example.com/{version}"}: "",
		{DownloadURL: "http://10.0.0.1:8000"}:          "",
		{DownloadURL: "http://example.com"}:            "--pool-download-url must be",
		{DownloadURL: "https://example.com/?a=b"}:      "--pool-download-url must be",
		{DownloadURL: "/srv/dist"}:                     "--pool-download-url must be",
	} {
		c := config.Config{Name: "n1", Pools: pools}.WithDefaults()
		err := c.Normalise()
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%+v: got %v, want %q", pools, err, want)
		}
	}
}
