package handbook_test

import (
	"os"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/cmd/handbook"
)

// The searches of a new user have their answer among the first three hits. To fix one, add its words to docs/README.md.
func TestCommonSearchesFindTheirAnswer(t *testing.T) {
	manual := handbook.New(os.DirFS("../../docs"))

	for query, want := range map[string]string{
		"custom domain":     "https",
		"dns failover":      "https#point-dns-at-the-nodes",
		"github actions":    "first-month#deploy-from-ci",
		"ship logs to loki": "first-month#logs",
		"one machine":       "install#create-a-cluster",
		"uninstall":         "cluster#remove-or-replace-a-node",
		"sso":               "security",
	} {
		var topics []string
		for _, hit := range manual.Search(query) {
			topics = append(topics, hit.Topic)
		}
		if !slices.Contains(topics[:min(len(topics), 3)], want) {
			t.Errorf("%s: %s is not among the first three of %q", query, want, topics)
		}
	}
}
