package resp_test

import "testing"

func TestRenameAndCopyStayInOneShard(t *testing.T) {
	inManyShards(t, func(t *testing.T, p *ports) {
		newPeer(p.dial("a", p.plain)).do(t, "SET a 1 | RENAME a b | COPY a b | COPY a {a}b DB 1 | MGET a b {a}b",
			"+OK", "-CROSSSLOT…", "-CROSSSLOT…", "-ERR COPY to another database is not supported", "*3 $1 1 $-1 $-1")
	})
}
