package resp_test

import "testing"

func TestHelloAuthenticatesAndResetForgets(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		a := newPeer(p.dial("a", p.cluster))
		a.do(t, "HELLO 3 | HELLO 3 AUTH default wrong | GET k", "-NOAUTH HELLO …", "-WRONGPASS …", "-NOAUTH …")
		a.do(t, "HELLO 3 AUTH carts "+token+" | CLIENT INFO", "%7 …", "=… user=carts resp=3…")
		a.do(t, "CLUSTER SHARDS", "*1 %2 $5 slots *2 :0 :16383 $5 nodes *1 %7 …")
		a.do(t, "RESET | GET k | AUTH "+token+" | CLIENT INFO", "+RESET", "-NOAUTH …", "+OK", "$… user=default resp=2…")
	})
}
