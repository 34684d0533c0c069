package resp_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/keyvalue/store"
)

func TestKeysOfALargeShard(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		conn := p.dial("a", p.plain)
		var want []string
		for n := range 1000 { // 4 MB, which no single response of a shard can hold
			want = append(want, fmt.Sprintf("%04000d", n))
		}
		for keys := range slices.Chunk(want, 100) {
			exchange(t, p, "MSET "+strings.Join(keys, " 1 ")+" 1", "+OK")
		}

		for command, want := range map[string][]string{"KEYS *": want, "SCAN 0": append([]string{"0"}, want...), "KEYS *999": want[999:]} {
			out, err := ask(conn, command+"\r\n", 1)
			var got []string
			for word := range strings.FieldsSeq(out) {
				if strings.HasPrefix(word, `"`) {
					got = append(got, strings.Trim(word, `"`))
				}
			}
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("%s: %d of %d strings: %.100s, %v", command, len(got), len(want), out, err)
			}
		}
	})
}

func TestListsOfKeysHaveALimit(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		page := redcon.AppendBulk(redcon.AppendArray(nil, 1), make([]byte, 1<<20))
		endless := &store.Answer{Text: redcon.AppendBulkString(page, "next")}
		p.faults.fault = func(store.Command) *store.Answer { return endless }

		const refusal = "-ERR the matching keys take more than 256 MiB; …"
		newPeer(p.dial("a", p.plain)).do(t, "KEYS * | SCAN 0", refusal, refusal)
	})
}
