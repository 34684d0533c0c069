package compose

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// imageVolumes returns the paths at which Docker Compose keeps a service's files although its file does not say so.
// A running group gets no further ones: it would be restarted on an empty volume.
func (t *translation) imageVolumes(s *service) (targets []string) {
	if s.group.MaxSize > 1 || s.group.EveryNode {
		return nil
	}
	if t.facts.Groups[s.group.Name] == nil && !s.isTask {
		targets = t.declaredVolumes(s)
	}
	for _, v := range t.runningTemplate(s).Volumes {
		if v.Owner == "" && v.Name == anonymousName(s, v.Path) {
			targets = append(targets, v.Path)
		}
	}
	return targets
}

// declaredVolumes returns the paths that a service's image declares as VOLUME, as far as they are known.
func (t *translation) declaredVolumes(s *service) (targets []string) {
	// The user's copy of a database's image may be older than the registry's.
	if targets = databaseVolumes(s.template.Image); targets != nil {
		return targets
	}

	declared, isKnown := t.facts.ImageVolumes[cmp.Or(s.template.Artifact, s.Image)]
	for _, target := range declared {
		targets = append(targets, path.Clean(target))
	}

	hasVolume := slices.ContainsFunc(s.Volumes, func(v types.ServiceVolumeConfig) bool { return v.Type == types.VolumeTypeVolume })
	if !isKnown && !hasVolume && s.template.Artifact == "" {
		t.note(t.at(s, "image"), "if this image declares a VOLUME that is not mounted, its files are lost with each container; mount it, or `docker pull` the image before the first apply")
	}
	return targets
}

// databaseVolumes returns the volumes of well-known images of databases, whose data must not depend on what the user has pulled.
func databaseVolumes(image string) []string {
	switch strings.TrimPrefix(strings.TrimPrefix(repositoryOf(image), "docker.io/"), "library/") {
	case "postgres", "postgis/postgis", "pgvector/pgvector", "timescale/timescaledb":
		return []string{postgresVolume(image)}
	case "mysql", "mariadb":
		return []string{"/var/lib/mysql"}
	case "mongo":
		return []string{"/data/db", "/data/configdb"}
	case "redis", "valkey/valkey":
		return []string{"/data"}
	case "rabbitmq":
		return []string{"/var/lib/rabbitmq"}
	}
	return nil
}

// postgresVolume reads the version from a tag such as 17-alpine or 2.17-pg16. One without a version is the newest.
func postgresVolume(image string) string {
	const firstWithoutData = 18 // the version that moved the volume up

	name, _, _ := strings.Cut(image, "@")
	matches := regexp.MustCompile(`(?::|pg)(\d+)`).FindAllStringSubmatch(name, -1)
	if len(matches) > 0 {
		if major, err := strconv.Atoi(matches[len(matches)-1][1]); err == nil && major < firstWithoutData {
			return "/var/lib/postgresql/data"
		}
	}
	return "/var/lib/postgresql"
}

// holdsDatabase reports whether a mount has the files of a well-known database.
func (m mount) holdsDatabase() bool {
	return slices.ContainsFunc(databaseVolumes(m.service.template.Image), func(dir string) bool { return m.target == dir || m.target == dir+"/data" })
}
