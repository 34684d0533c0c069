package dockerbuild_test

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/pacelinehq/paceline/internal/cli/dockerbuild"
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

// losingDocker stands in for a docker command whose first image is gone before it is saved.
const losingDocker = `#!/bin/sh
case $1 in
build) echo sha256:a >"${2#--iidfile=}"; echo >>"$0.builds" ;;
image) echo '[{"Id":"sha256:a"}]' ;;
save) { read -r _ && read -r _; } <"$0.builds" ;;
esac
`

func TestAnImageThatANodeRemovesMeanwhileIsBuiltAgain(t *testing.T) {
	fakeDocker(t, losingDocker)

	built, err := dockerbuild.Build(t.Context(), dockerbuild.Options{Context: "."})
	if err != nil {
		t.Fatal(err)
	}
	built.Close()
}
