package credentials_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/credentials"
	"github.com/pacelinehq/paceline/fsm"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// keyOf returns the key that a node would start with, "" for none.
func keyOf(t *testing.T, c config.Config) (string, error) {
	t.Helper()
	c = c.WithDefaults()
	must(t, c.Normalise())
	keys, err := credentials.ClusterKeys(&c)
	if err != nil || keys == nil {
		return "", err
	}
	return keys.Secret.Text(), nil
}

func TestClusterKey(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("HOME", t.TempDir()) // macOS ignores the other
	file := filepath.Join(t.TempDir(), "cluster.key")
	if made, err := credentials.MakeKeyFile(file); !made || err != nil {
		t.Fatal(made, err)
	}
	text, err := os.ReadFile(file)
	must(t, err)
	given := strings.TrimSpace(string(text))
	old := t.TempDir()
	must(t, os.MkdirAll(filepath.Join(old, "raft"), 0o700))
	must(t, os.WriteFile(filepath.Join(old, "raft", "cluster.json"), []byte(`{"format":1,"name":"n1","cluster":"c"}`), 0o600))
	own, there := t.TempDir(), config.Config{PeerAddr: "0.0.0.0:7701", GossipAddr: "0.0.0.0:7702", Advertise: "10.0.0.1"}
	first, err := keyOf(t, config.Config{DataDir: own})
	if err != nil || first == "" {
		t.Fatalf("a new node on this machine has the key %q, %v", first, err)
	}
	with := func(c config.Config, change func(*config.Config)) config.Config { change(&c); return c }
	for what, c := range map[string]struct {
		cfg  config.Config
		want string
		says string
	}{
		"a file":               {cfg: config.Config{DataDir: t.TempDir(), ClusterKeyFile: file}, want: given},
		"a restart":            {cfg: config.Config{DataDir: own, Insecure: true}, want: first},
		"a second node here":   {cfg: config.Config{DataDir: t.TempDir(), Join: []string{"127.0.0.1:7702"}}, want: first},
		"insecure":             {cfg: config.Config{DataDir: t.TempDir(), Insecure: true}},
		"an old node here":     {cfg: config.Config{DataDir: old}},
		"an old node, exposed": {cfg: with(there, func(c *config.Config) { c.DataDir, c.Join = old, []string{"10.0.0.2:7702"} }), says: "is missing"},
		"joining elsewhere":    {cfg: with(there, func(c *config.Config) { c.DataDir, c.Join = t.TempDir(), []string{"10.0.0.2:7702"} }), says: "is missing"},
		"a missing file":       {cfg: config.Config{DataDir: t.TempDir(), ClusterKeyFile: file + "x"}, says: "does not exist"},
	} {
		got, err := keyOf(t, c.cfg)
		if got != c.want || (err == nil) != (c.says == "") || (err != nil && !strings.Contains(err.Error(), c.says)) {
			t.Errorf("%s: the key is %q, %v", what, got, err)
		}
	}
	alone, err := keyOf(t, with(there, func(c *config.Config) { c.DataDir = t.TempDir() }))
	if err != nil || alone == "" || alone == first {
		t.Errorf("a node that others reach, and that joins nobody, has the key %q, %v", alone, err)
	}
}

func TestKeyFileThatIsNoSecret(t *testing.T) {
	good := peer.NewSecret().Text()
	for what, c := range map[string]struct {
		text string
		mode os.FileMode
		ok   bool
	}{
		"good":             {good, 0o600, true},
		"mounted":          {good, 0o440, true},
		"read by all":      {good, 0o644, false},
		"written by some":  {good, 0o620, false},
		"cut off":          {good[:20], 0o600, false},
		"empty":            {"", 0o600, false},
		"of another world": {"-----BEGIN PRIVATE KEY-----", 0o600, false},
	} {
		file := filepath.Join(t.TempDir(), "cluster.key")
		must(t, os.WriteFile(file, []byte(c.text), c.mode))
		must(t, os.Chmod(file, c.mode))
		_, err := keyOf(t, config.Config{DataDir: t.TempDir(), ClusterKeyFile: file})
		if (err == nil) != c.ok || (err != nil && (fsm.KindOf(err) != fsm.Invalid || (c.text != "" && strings.Contains(err.Error(), c.text)))) {
			t.Errorf("%s: %v", what, err)
		}
	}
}
