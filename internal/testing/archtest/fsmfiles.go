package archtest

import (
	"path"
	"slices"
	"strings"
)

// fsmTopics are the words with which the names of fsm's files begin.
var fsmTopics = []string{
	"machine", "command", "validate", "level", "kind",
	"cluster", "node", "nodepool", "access", "alert", "backup", "restore",
	"template", "artifact", "secret", "group", "set", "instance", "deploy", "rollout", "run", "cron", "volume", "autoscale",
	"service", "certificate", "session",
	"keyspace", "shard", "reshard", "store",
	"bench", "doc", "export", "fuzz", // as in other packages
}

// checkFSMFileTopics reports each file of package fsm that is not named TOPIC.go or TOPIC_part.go.
func checkFSMFileTopics(c *checker, p *Package) {
	if p.Dir != fsmDir {
		return
	}

	for _, f := range p.Files {
		topic, _, _ := strings.Cut(strings.TrimSuffix(path.Base(f.Path), ".go"), "_")
		if !slices.Contains(fsmTopics, topic) {
			c.report(f, f.AST.Name.Pos(), "%q is no topic; name the file like volume_move.go, or add a topic to internal/testing/archtest/fsmfiles.go", topic)
		}
	}
}
