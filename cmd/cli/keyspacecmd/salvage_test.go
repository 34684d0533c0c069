package keyspacecmd_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/keyspacecmd"
	"github.com/pacelinehq/paceline/cmd/cli/output"
)

func TestSalvageReport(t *testing.T) {
	losses := []client.SalvageLoss{{Keyspace: "orders", LostShards: []int{7}, MissingChanges: 4, ShardsInDoubt: []int{0, 1, 2, 5, 8, 9}}}
	stores := []client.DamagedStore{{Node: "n1", HasLoss: true}, {Node: "n2", Advice: "it is salvaging its data"}}

	for name, tt := range map[string]struct {
		report client.Salvage
		want   []string
	}{
		"no damage": {client.Salvage{}, []string{"no store is damaged"}},
		"a preview": {
			client.Salvage{Stores: stores, Losses: losses, Silent: []string{"n3"}},
			[]string{"orders 4 7 0-2,5,8-9", "node n2: it is salvaging its data", "Start or upgrade node n3 first", "Nothing was changed"},
		},
		"an acceptance": {client.Salvage{Accepted: true, Stores: stores, Losses: losses}, []string{"deleted keys may be back", "The loss is accepted"}},
	} {
		var text strings.Builder
		out := output.New(&text, &text, func(string) string { return "" }, time.Now)
		if err := keyspacecmd.ShowSalvage(out, &text, &tt.report); err != nil {
			t.Fatal(err)
		}

		got := strings.Join(strings.Fields(text.String()), " ")
		for _, want := range tt.want {
			if !strings.Contains(got, want) {
				t.Errorf("%s: %q lacks %q", name, got, want)
			}
		}
	}
}
