package deploy

import (
	"path"
	"regexp"
	"strconv"
	"strings"
)

// DatabaseVolumes returns the volumes of well-known images of databases, for a Compose service whose image no node has
// yet, and to tell a database from a cache.
func DatabaseVolumes(image string) []string {
	switch strings.TrimPrefix(strings.TrimPrefix(RepositoryOf(image), "docker.io/"), "library/") {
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

// RepositoryOf returns the name of an image without its tag and digest.
func RepositoryOf(image string) string {
	image, _, _ = strings.Cut(image, "@")
	dir, last := path.Split(image)
	last, _, _ = strings.Cut(last, ":")
	return dir + last
}
