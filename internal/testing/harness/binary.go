package harness

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// BinaryEnv is the variable that names the binary under test.
const BinaryEnv = "PACELINE_BIN"

const mainPackage = "cmd/paceline"

// Binary returns the absolute path of the binary under test. Unless [BinaryEnv] names one, it is built into dir.
func Binary(dir string) (string, error) {
	if given := os.Getenv(BinaryEnv); given != "" {
		return filepath.Abs(given)
	}

	binary, err := filepath.Abs(filepath.Join(dir, "paceline"))
	if err != nil {
		return "", err
	}
	return binary, Build(binary, mainPackage)
}

// Build compiles a package, named from the root of the repository, into the absolute path out.
// It uses the flags of a release: with any others, Go would compile the standard library once more.
func Build(out, pkg string) error {
	root, err := RepositoryRoot()
	if err != nil {
		return err
	}

	cmd := exec.Command("go", "build", "-trimpath", "-tags", "nomsgpack", "-ldflags", "-s -w", "-o", out, "./"+pkg)
	cmd.Dir = root
	cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0")

	text, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("cannot build %s: %w\n%s", pkg, err, text)
	}
	return nil
}

// RepositoryRoot looks for the repository around the working directory.
func RepositoryRoot() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}

	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, mainPackage)); err == nil {
			return dir, nil
		}
	}
	return "", errors.New("the working directory is outside the repository")
}

// Environment returns the variables of this process, without the user's settings of Paceline.
func Environment() []string {
	return slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "PACELINE_") })
}
