//go:build linux

package e2e_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

const (
	installModule  = "github.com/pacelinehq/paceline"
	installVersion = "v0.0.1-test"
	// distName is the name of the archive and the package, without an extension.
	distName = "paceline_" + installVersion + "_linux_" + runtime.GOARCH
)

// TestInstall runs the demo outside the checkout, after each way to install Paceline.
func TestInstall(t *testing.T) {
	full(t)
	needs(t, "unshare", "ip", "git", "make", "tar", "sha256sum")

	const demo = "paceline demo"

	dist := makeDist(t)
	runIn(t, dist, nil, "sha256sum", "--check", "SHA256SUMS")
	installed := goInstall(t)

	// The demos mostly wait, so they run together, but only after everything is built.
	t.Run("package", func(t *testing.T) {
		d := newDebian(t, "bookworm")
		d.add(filepath.Join(dist, distName+".deb"), "paceline.deb")

		t.Parallel()
		d.inContainer("package.sh", installVersion, demo)
	})

	t.Run("archive", func(t *testing.T) {
		dir := t.TempDir()
		runIn(t, dir, nil, "tar", "--strip-components=1", "-xzf", filepath.Join(dist, distName+".tar.gz"))
		checkArchive(t, dir)

		t.Parallel()
		runInstalled(t, dir, demo)
	})

	t.Run("go install", func(t *testing.T) {
		t.Parallel()
		runInstalled(t, installed, demo)
	})
}

// makeDist builds the archive and the package for this computer, and returns their directory.
func makeDist(t *testing.T) string {
	t.Helper()
	dist := t.TempDir()
	runIn(t, "..", nil, "make", "dist", "DIST="+dist, "PLATFORMS=linux/"+runtime.GOARCH, "VERSION="+installVersion)
	return dist
}

// checkArchive looks for what an unpacked archive has besides the binary.
func checkArchive(t *testing.T, dir string) {
	t.Helper()
	for _, file := range []string{"LICENSE", "docs/install.md", "deploy/prometheus/alerts.yml", "systemd/paceline.service", "completions/paceline.bash"} {
		_, err := os.Stat(filepath.Join(dir, file))
		must(t, err)
	}

	licenses, err := os.ReadFile(filepath.Join(dir, "THIRD_PARTY_LICENSES"))
	must(t, err)

	for line := range strings.Lines(runIn(t, dir, nil, "go", "version", "-m", "paceline")) {
		f := strings.Fields(line)
		if len(f) > 2 && f[0] == "dep" && !strings.Contains(string(licenses), "= "+f[1]+" "+f[2]+": ") {
			t.Errorf("the license of %s is missing", f[1])
		}
	}
}

// goInstall tags the working tree in a new repository, installs from there without a network, and
// returns the directory of the binary. The build cache is shared; the module cache is not, since
// the next run has other files under the same tag.
func goInstall(t *testing.T) string {
	t.Helper()
	repo, bin := t.TempDir(), t.TempDir()
	source, err := filepath.Abs("..")
	must(t, err)

	git := []string{"GIT_DIR=" + repo, "GIT_WORK_TREE=" + source, "GIT_CONFIG_GLOBAL=/dev/null"}
	runIn(t, repo, git[2:], "git", "init", "--quiet", "--bare")
	runIn(t, source, git, "git", "add", "--all")
	runIn(t, source, git, "git", "-c", "user.name=Test", "-c", "user.email=test@example.invalid", "commit", "--quiet", "-m", "Test")
	runIn(t, source, git, "git", "tag", installVersion)

	// Outside its module, Go also reads the go.mod files of dependencies that no package needs.
	runIn(t, source, nil, "go", "mod", "graph")
	modules := strings.TrimSpace(runIn(t, source, nil, "go", "env", "GOMODCACHE"))
	flags := strings.TrimSpace(runIn(t, source, nil, "go", "env", "GOFLAGS"))

	runIn(t, bin, []string{
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://" + repo + ".insteadOf", "GIT_CONFIG_VALUE_0=https://" + installModule,
		"GOPROXY=file://" + modules + "/cache/download", "GOPRIVATE=" + installModule, "GOSUMDB=off",
		"GOMODCACHE=" + t.TempDir(), "GOBIN=" + bin, "GOFLAGS=" + flags + " -modcacherw -tags=nomsgpack",
	}, "unshare", "--net", "go", "install", installModule+"/cmd/paceline@"+installVersion)

	return bin
}

// runInstalled checks the version of the binary in a directory, and runs a command with it in
// namespaces of its own, from an empty home directory.
func runInstalled(t *testing.T, bin, command string) {
	t.Helper()
	home := t.TempDir()

	out := runIn(t, home, nil, "env", "-i", "HOME="+home, "PATH="+bin+":/usr/sbin:/usr/bin:/sbin:/bin",
		"unshare", "--net", "--pid", "--fork", "--mount-proc", "--kill-child",
		"bash", "-ec", "ip link set lo up; paceline version; "+command+"; true")
	if !strings.Contains(out, installVersion) {
		t.Errorf("the version is not %s", installVersion)
	}

	t.Log(out)
}

// runIn runs a command in a directory with additional variables, and returns its output.
func runIn(t *testing.T, dir string, env []string, argv ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)

	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v:\n%s", strings.Join(argv, " "), err, out)
	}

	return string(out)
}
