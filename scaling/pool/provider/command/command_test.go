//go:build linux

package command_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"go.uber.org/goleak"
	"go.yaml.in/yaml/v4"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/pool/provider"
	"github.com/pacelinehq/paceline/scaling/pool/provider/command"
	"github.com/pacelinehq/paceline/scaling/pool/provider/providertest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	secret = "plj1-0123456789abcdefghijklmnop"
	// awkward is text that a shell or YAML would like to interpret.
	awkward = "a b' \"$(echo x)\" `echo y` *\nruncmd: [z] # \u2028\x7f"
)

func request() provider.Request {
	return provider.Request{
		Cluster: "C1", ID: "workers-m", Zone: "fsn1", Version: "v1.2.3",
		Invitation: secret + "@127.0.0.1:7701", Join: []string{"127.0.0.1:7701", "127.0.0.2:7701"},
		Pool: &fsm.NodePool{
			Name: "workers", Resources: fsm.Resources{CPU: 1.5, MemoryMiB: 2048},
			Params: map[string]string{"type": "cx23", "network": "private", "ssh-key": awkward},
			Labels: map[string]string{"note": awkward},
		},
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// script returns a provider that runs shell commands in a new directory.
func script(t *testing.T, body string) (p *command.Provider, dir string) {
	dir = t.TempDir()
	path := filepath.Join(dir, "script")
	must(t, os.WriteFile(path, fmt.Appendf(nil, "#!/bin/sh\ncd '%s'\n%s\n", dir, body), 0o700))
	return &command.Provider{Path: path, DownloadURL: "https://example.invalid/{version}/"}, dir
}

func read(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	must(t, err)
	return string(text)
}

func TestList(t *testing.T) {
	for body, want := range map[string]string{
		`echo end`:                               "[]",
		`printf 'a p C1\r\n\n b\tq  C1 \nend'`:   "[{a p} {b q}]",
		`echo warning >&2; echo a p C1;echo end`: "[{a p}]",
		`true`:                                   "incomplete",
		`echo a p C1`:                            "incomplete",
		`printf 'a p C1\nb p'`:                   "line 2 of the list is not MACHINE POOL CLUSTER",
		`echo '<html>'; echo end`:                "line 1 of the list is not MACHINE POOL CLUSTER",
		`echo rate limit exceeded; echo end`:     "not a machine of cluster C1",
		`echo a p C2; echo end`:                  "not a machine of cluster C1",
		`echo ../a p C1; echo end`:               "is not MACHINE POOL CLUSTER",
		`echo end; echo a p C1`:                  `follows "end"`,
		`echo end; echo denied >&2; exit 3`:      "list failed: exit status 3: denied",
		`echo end; kill -KILL $$`:                "list failed: signal: killed",
		`yes a p C1 | head -n 200000; echo end`:  "more than 1048576 bytes",
	} {
		p, _ := script(t, body)
		machines, err := p.List(t.Context(), "C1")

		got := fmt.Sprint(machines)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) || (err != nil && machines != nil) {
			t.Errorf("%s: got %v, %v; want %s", body, machines, err, want)
		}
	}
}

func TestCreateGetsTheRequest(t *testing.T) {
	t.Setenv("CLOUD_TOKEN", "inherited")
	t.Setenv("PACELINE_JOIN", secret)
	p, dir := script(t, `echo "$@" >args; env -0 >env; cat >document`)
	must(t, p.Create(t.Context(), request()))

	env := read(t, dir, "env")
	for _, want := range []string{
		"CLOUD_TOKEN=inherited", "PACELINE_CLUSTER=C1", "PACELINE_MACHINE=workers-m", "PACELINE_POOL=workers", "PACELINE_ZONE=fsn1", "PACELINE_CPU=1.5",
		"PACELINE_MEMORY=2048", "PACELINE_VERSION=v1.2.3", "PACELINE_DOWNLOAD_URL=https://example.invalid/v1.2.3", "PACELINE_PARAM_SSH_KEY=" + awkward,
	} {
		if !slices.Contains(strings.Split(env, "\x00"), want) {
			t.Errorf("the environment lacks %q", want)
		}
	}
	if strings.Contains(env, secret) || read(t, dir, "args") != "create\n" {
		t.Error("an invitation is in the environment, or there are more arguments")
	}

	var document struct {
		Files  []struct{ Path, Permissions, Content string } `yaml:"write_files"`
		Runcmd [][]string
	}
	must(t, yaml.Unmarshal([]byte(read(t, dir, "document")), &document))
	config, err := p.AgentConfig(request())
	must(t, err)

	if got := document.Files[0]; got.Content != config || got.Permissions != "0600" {
		t.Errorf("the configuration is %+v", got)
	}
	if document.Files[1].Content != read(t, "install.sh") {
		t.Errorf("the script is %s", document.Files[1].Content)
	}
	want := []string{document.Files[1].Path, "v1.2.3", "https://example.invalid/v1.2.3", ""}
	if len(document.Runcmd) != 1 || !slices.Equal(document.Runcmd[0], want) {
		t.Errorf("the commands are %q", document.Runcmd)
	}
}

func TestErrorsAreShortAndSafe(t *testing.T) {
	p, _ := script(t, `yes noise | head -n 100000 >&2; grep join: >&2; printf '\033[2J\377no capacity\n' >&2; exit 1`)
	text := p.Create(t.Context(), request()).Error()

	if len(text) > 500 || strings.ContainsAny(text, "\n\x1b") || !strings.HasSuffix(text, "no capacity") {
		t.Errorf("got %q", text)
	}
	if strings.Contains(text, secret[5:]) || !strings.Contains(text, "[secret]@127.0.0.2") {
		t.Errorf("the invitation is not masked in %q", text)
	}
}

func TestBadRequestsRunNothing(t *testing.T) {
	p, dir := script(t, `touch ran; echo end`)
	labelled := request()
	labelled.Pool.Labels["a=b"] = "c"

	_, listErr := p.List(t.Context(), "")
	for i, err := range []error{
		listErr, p.Delete(t.Context(), "", "a"), p.Delete(t.Context(), "C1", ""), p.Delete(t.Context(), "C1", "--all"), p.Create(t.Context(), labelled),
	} {
		if err == nil {
			t.Errorf("call %d succeeded", i)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "ran")); err == nil {
		t.Error("the script ran")
	}
}

// A child of the script holds a FIFO open, whose reader gets to the end only when that child is dead.
func TestChildrenEndWithTheCall(t *testing.T) {
	for ending, want := range map[string]error{"wait": context.Canceled, "exit 0": nil} {
		p, dir := script(t, "exec 3>fifo; sleep 3600 & echo started >&3; "+ending)
		must(t, syscall.Mkfifo(filepath.Join(dir, "fifo"), 0o600))

		ctx, cancel := context.WithCancel(t.Context())
		result := make(chan error)
		go func() { result <- p.Delete(ctx, "C1", "a") }()

		fifo, err := os.Open(filepath.Join(dir, "fifo"))
		must(t, err)
		_, err = fifo.Read(make([]byte, 1))
		must(t, err)

		if want != nil {
			cancel()
		}
		if err := <-result; !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", ending, err, want)
		}

		_, err = io.ReadAll(fifo)
		must(t, errors.Join(err, fifo.Close()))
		cancel()
	}
}

// hcloud returns the example script, with one text replaced, and the directory of the mock that it runs.
func hcloud(t *testing.T, old, planted string) (p *command.Provider, cloud string) {
	example := read(t, "../../../../deploy/pool/hcloud.sh")
	if !strings.Contains(example, old) {
		t.Fatalf("the example lacks %q", old)
	}
	p, cloud = script(t, strings.Replace(example, old, planted, 1))

	// Without the mock, a real hcloud on the path would run.
	must(t, os.WriteFile(filepath.Join(cloud, "hcloud"), []byte(read(t, "testdata/hcloud")), 0o700))
	t.Setenv("PATH", cloud+":/usr/bin:/bin")
	t.Setenv("MOCK_CLOUD", cloud)
	return p, cloud
}

func TestHcloudExample(t *testing.T) {
	p, cloud := hcloud(t, "", "")
	must(t, providertest.Check(t.Context(), p, request()))

	servers, err := filepath.Glob(filepath.Join(cloud, "*.args"))
	must(t, err)
	if args := read(t, servers[0]); !strings.Contains(args, "--location\nfsn1\n--ssh-key\n"+awkward+"\n--label") {
		t.Errorf("the arguments are %q", args)
	}
	if data := read(t, strings.TrimSuffix(servers[0], "args")+"data"); !strings.HasPrefix(data, "#cloud-config\n") {
		t.Errorf("the user data is %q", data)
	}

	must(t, os.WriteFile(filepath.Join(cloud, "down"), nil, 0o600))
	_, listErr := p.List(t.Context(), "C1")
	for _, err := range []error{listErr, p.Create(t.Context(), request()), p.Delete(t.Context(), "C1", "a")} {
		if err == nil || !strings.Contains(err.Error(), "service unavailable") {
			t.Errorf("while the cloud is down: %v", err)
		}
	}
}

func TestConformanceFindsPlantedBugs(t *testing.T) {
	for _, bug := range []struct{ old, planted, want string }{
		{"paceline-cluster=$PACELINE_CLUSTER,", "", "after deleting machines that the cluster does not have"},
		{`labels --selector "paceline-cluster=$PACELINE_CLUSTER"`, `labels --selector ""`, "not a machine of cluster"},
		{`hcloud server delete "$id"`, ":", "after deleting one"},
		{"for id in $ids", `for id in "$ids"`, "never existed"},
		{`label["paceline-pool"]`, `"other"`, "after creation"},
	} {
		p, _ := hcloud(t, bug.old, bug.planted)
		err := providertest.Check(t.Context(), p, request())
		if err == nil || !strings.Contains(err.Error(), bug.want) {
			t.Errorf("with %s in place of %s: %v", bug.planted, bug.old, err)
		}
	}
}
