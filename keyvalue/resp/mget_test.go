package resp_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/keyvalue/store"
)

func TestALargeMGetInOneShard(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		client := newPeer(p.dial("a", p.plain))
		want := "*8 $-1"
		for key := range strings.FieldsSeq("a b c d e f g") {
			value := strings.Repeat(key, store.MaxValue)
			client.do(t, "SET "+key+" "+value, "+OK")
			want += fmt.Sprintf(" $%d %s", len(value), value)
		}

		client.exec(t, "MGET a b c d", "*1 -ERR the values exceed 3145728 bytes in total")
		client.do(t, "MGET"+strings.Repeat(" a", 300), "-ERR the values exceed 256 MiB in total; …")

		for _, commands := range []string{"MGET none a b c d e f g", "MGET none a b c d e f g | SET g later"} {
			client.send(t, commands)
			if got, err := client.receive(); err != nil || got != want {
				t.Errorf("%s: %d of %d bytes: %.100s, %v", commands, len(got), len(want), got, err)
			}
		}
		client.expect(t, "+OK")
	})
}
