package proxy

// IsRetired reports whether Retire has ended the acceptance of requests.
func (p *Proxy) IsRetired() bool { return p.retired.Load() }
