package proxy

// Held returns how many requests to a service wait for their shard's owner.
func (p *Proxy) Held(group string) int64 { return p.plans.targets()[group].held.Load() }
