package proxy

import (
	"context"
	"fmt"

	"github.com/pacelinehq/paceline/durablekeys"
)

// SendOwnBody sends an alarm whose body has a given size.
func (p *Proxy) SendOwnBody(ctx context.Context, group string, size int) (int, error) {
	t, err := p.ownTarget(group)
	if err != nil {
		return 0, err
	}

	r := &ownRequest{ctx: ctx, shard: shardState{key: "a", delivery: &durablekeys.Delivery{Alarm: 1}}, run: (*exchange).deliver}
	r.head = fmt.Appendf(nil, "POST / HTTP/1.1\r\nHost: web\r\nContent-Length: %d\r\n\r\n", size)
	r.body = make([]byte, size)
	return p.sendOwn(t, r)
}
