// Package release lists Paceline's releases and gets their sources and binaries from git
// history, for the tests that compare the present code with them. No binary links it.
//
// Sources and binaries are cached in paceline/releases below [os.UserCacheDir]. Each is made
// under a temporary name and then renamed, so any number of goroutines and processes may ask
// at once, and none sees a partial result. The cache may be deleted at any time between tests.
package release

import (
	_ "embed"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

//go:embed releases.txt
var listed string

// Release is a line of releases.txt.
type Release struct {
	Commit  string // the full hash
	Level   int    // the newest feature level that it knows
	Version string // such as 0.3.0
}

// Name is the short hash, by which test data refers to the release.
func (r Release) Name() string { return r.Commit[:7] }

// List returns all releases, oldest first.
func List() []Release {
	list, err := parse(listed)
	if err != nil {
		panic(err) // the file is compiled in, and TestList reads it
	}
	return list
}

// Latest returns the newest release.
func Latest() Release {
	list := List()
	return list[len(list)-1]
}

// Find returns the release with a version number, or with a hash of at least seven digits.
func Find(name string) (Release, error) {
	for _, r := range List() {
		isHash := strings.HasPrefix(name, r.Name()) && strings.HasPrefix(r.Commit, name)
		if isHash || name == r.Version {
			return r, nil
		}
	}
	return Release{}, fmt.Errorf("internal/testing/release/releases.txt has no release %q", name)
}

var releaseLine = regexp.MustCompile(`^([0-9a-f]{40}) +([1-9][0-9]*) +([0-9]+\.[0-9]+\.[0-9]+)$`)

func parse(text string) ([]Release, error) {
	var list []Release
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}

		fields := releaseLine.FindStringSubmatch(line)
		if fields == nil {
			return nil, fmt.Errorf("releases.txt:%d: want a full commit hash, a feature level and a version, got %q", i+1, line)
		}
		level, err := strconv.Atoi(fields[2])
		if err != nil {
			return nil, fmt.Errorf("releases.txt:%d: %w", i+1, err)
		}
		if len(list) > 0 && level < list[len(list)-1].Level {
			return nil, fmt.Errorf("releases.txt:%d: the feature level falls; list the oldest release first", i+1)
		}

		list = append(list, Release{Commit: fields[1], Level: level, Version: fields[3]})
	}
	return list, nil
}
