package resp_test

import "testing"

func TestABitmapIsAsLargeAsAValue(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		newPeer(p.dial("a", p.plain)).do(t, "SETBIT k 8388607 1 | SETBIT k 8388608 1 | STRLEN k", ":0", "-ERR string exceeds…", ":1048576")
	})
}
