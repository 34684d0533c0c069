package proxy

// SkipContactPause lets the pause between two rounds of the search for a first instance pass.
func (p *Proxy) SkipContactPause() {
	p.contact.mu.Lock()
	defer p.contact.mu.Unlock()
	p.contact.next -= probeAgain
}
