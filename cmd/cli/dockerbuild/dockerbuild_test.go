package dockerbuild_test

import (
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli/dockerbuild"
)

// fakeDocker makes a script the only docker command.
func fakeDocker(t *testing.T, script string) {
	if runtime.GOOS == "windows" {
		t.Skip("the stand-in is a shell script")
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "docker"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
}

func TestALocalImageIsRecognizedInBothStores(t *testing.T) {
	for text, want := range map[string]bool{
		`{"Id":"sha256:c"}`: false,
		`{"Id":"sha256:c","RepoDigests":["web@sha256:a"]}`:                           true,
		`{"Id":"sha256:a","RepoDigests":["web@sha256:a"]}`:                           true, // the engine cannot tell
		`{"Id":"sha256:a","RepoDigests":["web@sha256:a"],"Identity":{"Build":[{}]}}`: false,
		`{"Id":"sha256:a","RepoDigests":["web@sha256:a"],"Identity":{"Pull":[{}]}}`:  true,
	} {
		fakeDocker(t, "#!/bin/sh\necho '["+text+"]'\n")
		if image, _, err := dockerbuild.Inspect(t.Context(), "web"); err != nil || image.HasDigest != want {
			t.Errorf("%s: got %+v, %v", text, image, err)
		}
	}
}

// standIn is a docker command that notes its builds in the file $BUILDS. Its engine knows only the image $KNOWN, and
// only from build number $KEPT on. With $CLASSIC, it has no metadata.
const standIn = `#!/bin/sh
case $1 in
build)
	for word; do
		case $word in
		--iidfile=*) echo sha256:config >"${word#*=}" ;;
		--metadata-file=*)
			[ -z "$CLASSIC" ] || { echo "unknown flag" >&2; exit 125; }
			echo '{"containerimage.digest":"sha256:manifest"}' >"${word#*=}"
			;;
		esac
	done
	echo "$*" >>"$BUILDS"
	;;
image)
	builds=0
	while read -r _; do builds=$((builds + 1)); done <"$BUILDS"
	[ "$4" = "$KNOWN" ] && [ $builds -ge "$KEPT" ] || { echo "No such image: $4" >&2; exit 1; }
	echo "[{\"Id\":\"$4\"}]"
	;;
save) [ "$4" = "$KNOWN" ] ;;
esac
`

func TestTheBuiltImageIsFound(t *testing.T) {
	for name, c := range map[string]struct {
		known, classic string
		builds         int
	}{
		"the classic store":                     {"sha256:config", "", 1},
		"the classic builder":                   {"sha256:config", "yes", 1},
		"the classic builder, image removed":    {"sha256:config", "yes", 2},
		"containerd, old buildx":                {"sha256:manifest", "", 2},
		"containerd, old buildx, image removed": {"sha256:manifest", "", 3},
	} {
		t.Run(name, func(t *testing.T) {
			log := useStandIn(t, c.known, c.classic, c.builds)

			var progress strings.Builder
			built, err := dockerbuild.Build(t.Context(), dockerbuild.Options{Context: ".", NoCache: true, Progress: &progress})
			if err != nil {
				t.Fatal(err)
			}
			defer built.Close()

			builds, err := os.ReadFile(log)
			if err != nil {
				t.Fatal(err)
			}
			if built.ID != c.known || progress.Len() > 0 {
				t.Errorf("the image is %s, want %s; the user saw %q", built.ID, c.known, &progress)
			}
			if strings.Count(string(builds), "\n") != c.builds || strings.Count(string(builds), "--no-cache") != 1 {
				t.Errorf("want %d builds, and only the first without the cache:\n%s", c.builds, builds)
			}
		})
	}
}

func TestABuilderThatLoadsNoImageIsNamed(t *testing.T) {
	useStandIn(t, "sha256:other", "", 1)

	_, err := dockerbuild.Build(t.Context(), dockerbuild.Options{Context: "."})
	if err == nil || !strings.Contains(err.Error(), "has not loaded the image") {
		t.Errorf("got %v", err)
	}
}

// useStandIn installs standIn, and returns the file in which it notes its builds.
func useStandIn(t *testing.T, known, classic string, kept int) string {
	fakeDocker(t, standIn)

	log := filepath.Join(t.TempDir(), "builds")
	t.Setenv("BUILDS", log)
	t.Setenv("KNOWN", known)
	t.Setenv("CLASSIC", classic)
	t.Setenv("KEPT", strconv.Itoa(kept))
	return log
}
